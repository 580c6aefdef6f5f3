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
		Use: "certificates", Short: "Print new certificates for the scheduler, the workers and the clients of one cluster as JSON", Hidden: true,
		Long: "Print new certificates for the scheduler, the workers and the clients of one cluster as JSON, with\n" +
			"their private keys. They are valid for 30 days. The output is secret: who has it can use the cluster.",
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
