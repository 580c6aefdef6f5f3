// Package operate has the commands that look after a running cluster, such as `gdask status` and `gdask scale`.
package operate

import (
	"context"
	"encoding/json"
	"io"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/security"
)

// Program is what the commands need of the program that they belong to.
type Program struct {
	Out    io.Writer // for what the user asked for
	Err    io.Writer // for messages
	Getenv func(name string) string
	// Security returns the certificates and the token of the configuration for a command with these flags.
	Security func(flags *pflag.FlagSet) (security.Options, error)
}

// Commands returns all commands of this package.
func (p *Program) Commands() []*cobra.Command {
	return []*cobra.Command{
		p.statusCommand(), p.topCommand(), p.workersCommand(), p.historyCommand(), p.errorsCommand(),
		p.logsCommand(), p.scaleCommand(), p.adaptCommand(),
		p.retireCommand(), p.restartCommand(), p.stopCommand(), p.explainCommand(), p.profileCommand(), p.dumpCommand(), p.reportCommand(),
	}
}

// WriteJSON writes one indented value.
func WriteJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// print writes a text, or with --json the value that the text describes.
func (q *Query) print(v any, text string) error {
	if q.json {
		return WriteJSON(q.program.Out, v)
	}
	_, err := io.WriteString(q.program.Out, text)
	return err
}

// command completes a command that asks a cluster and takes from least to most arguments besides its address, which errors call
// names.
func (q *Query) command(p *Program, c *cobra.Command, least, most int, names string, run func(context.Context, gdask.Admin, []string) error) *cobra.Command {
	q.AddTo(p, c)
	c.Args, c.ValidArgsFunction = q.Arguments(least, most, names), completeCluster
	c.RunE = func(cmd *cobra.Command, args []string) error { return q.Ask(cmd.Context(), args, run) }
	return c
}
