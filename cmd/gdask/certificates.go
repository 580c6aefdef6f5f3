package main

import (
	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/sdk/security"
)

// certificatesCommand is for programs that start cluster components themselves, such as
// the Python package. Users generate certificates with --security instead.
func (a *app) certificatesCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "certificates",
		Short:  "Generate scheduler, worker and client certificates for a cluster as JSON",
		Hidden: true,
		Long: "Generate scheduler, worker and client certificates for a cluster and print them as JSON, including\n" +
			"the private keys. Keep the output secret: it grants access to the cluster.",
		Args: arguments(0, 0, ""),
		RunE: func(*cobra.Command, []string) error {
			o, err := security.Temporary()
			if err != nil {
				return err
			}
			return operate.WriteJSON(a.out, o)
		},
	}
}
