// Package operate implements the commands that manage a running cluster, such as `gdask
// status` and `gdask scale`.
package operate

import (
	"context"
	"encoding/json"
	"io"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/security"
)

// Program holds what the commands need from the enclosing program.
type Program struct {
	Out    io.Writer // command output
	Err    io.Writer // diagnostics
	Getenv func(name string) string

	// Security returns the configured certificates and token for a command with the given flags.
	Security func(flags *pflag.FlagSet) (security.Options, error)

	// Sources returns the environment and the configuration files.
	Sources func() config.Sources

	// Settings returns the configuration that Security has loaded.
	Settings func() *settings.Settings
}

// Commands returns all commands in this package.
func (p *Program) Commands() []*cobra.Command {
	return []*cobra.Command{
		p.statusCommand(), p.topCommand(), p.workersCommand(), p.historyCommand(), p.errorsCommand(), p.logsCommand(),
		p.scaleCommand(), p.adaptCommand(), p.retireCommand(), p.reloadCommand(), p.restartCommand(), p.stopCommand(),
		p.explainCommand(), p.interruptCommand(), p.profileCommand(), p.dumpCommand(), p.reportCommand(), p.uploadsCommand(),
	}
}

// WriteJSON writes v as indented JSON.
func WriteJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// print writes text, or v if --json is set.
func (q *Query) print(v any, text string) error {
	if q.json {
		return WriteJSON(q.program.Out, v)
	}
	_, err := io.WriteString(q.program.Out, text)
	return err
}

// command sets up c to query a cluster. It accepts between minArgs and maxArgs arguments in
// addition to the address; names describes them in error messages.
func (q *Query) command(
	p *Program, c *cobra.Command, minArgs, maxArgs int, names string, run func(context.Context, gdask.Admin, []string) error,
) *cobra.Command {
	q.AddTo(p, c)
	c.Args = q.Arguments(minArgs, maxArgs, names)
	c.ValidArgsFunction = completeCluster
	c.RunE = func(cmd *cobra.Command, args []string) error { return q.Run(cmd.Context(), args, run) }
	return c
}
