package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
)

func (a *app) tokenCommand() *cobra.Command {
	var q operate.Query
	var readOnly bool
	cmd := &cobra.Command{
		Use:   "token [ADDRESS]",
		Short: "Print a cluster's token or its read-only token",
		Long: "Print the token of a running cluster. Keep it secret: it lets anyone run code on the cluster.\n" +
			"The read-only token shows the status, history, errors, logs and dashboard, and can change nothing.\n" +
			"It is derived from the token, and remains valid until that changes.",
		Example: "  gdask token --read-only\n  GDASK_TOKEN=gdask-read-only-... gdask status tcp://10.0.0.1:8786",
		Args:    func(cmd *cobra.Command, args []string) error { return q.Arguments(0, 0, "")(cmd, args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			address, o, err := q.Find(cmd.Context(), args)
			if err != nil {
				return err
			}

			token, err := tokenOf(address, o)
			if err == nil && readOnly {
				token = security.ReadOnlyToken(token)
				err = a.verifyToken(cmd.Context(), address, o, token)
			} else if security.IsReadOnlyToken(token) {
				err = &security.ReadOnlyError{Operation: "printing the full token"}
			}
			if err != nil {
				return err
			}

			_, err = fmt.Fprintln(a.out, token)
			return err
		},
	}

	q.AddTo(a.operator(), cmd)
	cmd.Flags().BoolVar(&readOnly, "read-only", false, "print the read-only token")
	return cmd
}

// tokenOf returns the token of the scheduler at address. The user's own schedulers publish
// theirs, unless nobody has needed the token file yet.
func tokenOf(address string, o security.Options) (string, error) {
	published := schedulerfile.Find(address)
	switch {
	case published == nil || o.Access().ReadOnly():
		return o.ReadToken()
	case published.Security.Token != "":
		return published.Security.Token, nil
	}
	return o.ReadOrCreateToken()
}

// verifyToken connects with a read-only token, so that a wrong one is never handed out.
func (a *app) verifyToken(ctx context.Context, address string, o security.Options, token string) error {
	o.Token = token
	o.TokenFile = ""
	c, err := gdask.NewClient(ctx, address, gdask.ClientOptions{
		NotDefault: true,
		Security:   o.ForClients(),
		Transports: a.operator().Transports(address),
	})
	if err != nil {
		return err
	}
	return c.Close()
}
