package main

import (
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/security"
)

// envCommand is for programs that cannot discover a cluster's certificates automatically,
// such as Python programs.
func (a *app) envCommand() *cobra.Command {
	var q operate.Query
	cmd := &cobra.Command{
		Use:   "env [ADDRESS]",
		Short: "Print the environment variables for connecting to a cluster",
		Long: "Print shell commands that export a cluster's address, token and certificates, if any. With these\n" +
			"environment variables set, Go programs, gdask and Python's Client() connect to the cluster.\n" +
			"Keep the output secret: it grants access to the cluster.",
		Example: "  eval \"$(gdask env)\"\n  python analysis.py",
		Args:    func(cmd *cobra.Command, args []string) error { return q.Arguments(0, 0, "")(cmd, args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			address, o, err := q.Find(cmd.Context(), args)
			if err != nil {
				return err
			}

			variables := clientVariables(address, o)
			if o.Token != "" {
				variables[security.TokenEnv] = o.Token
			}

			// A shell evaluates the output, so paths must not be escaped for display.
			for _, name := range slices.Sorted(maps.Keys(variables)) {
				value := shellquote.Quote(variables[name])
				_, _ = fmt.Fprintf(textutil.RawWriter(a.out), "export %s=%s\n", name, value)
			}
			return nil
		},
	}

	q.AddTo(a.operator(), cmd)
	return cmd
}
