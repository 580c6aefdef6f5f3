package operate

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
)

func (p *Program) stopCommand() *cobra.Command {
	q := Query{stops: true}
	cmd := q.command(p, &cobra.Command{
		Use:   "stop [ADDRESS]",
		Short: "Shut down a cluster and all its workers",
		Long: "Shut down the scheduler and all its workers immediately. Results are lost and all futures fail.\n" +
			"To restart only the scheduler, stop it with a signal instead, for example with Ctrl-C or systemd.\n" +
			"Its workers then keep their results and wait for the next scheduler.",
		Example: "  gdask stop mycluster\n  gdask stop tcp://127.0.0.1:8786",
	}, 0, 0, "", func(ctx context.Context, a gdask.Admin, _ []string) error {
		s, err := a.Status(ctx)
		if err != nil {
			return err
		}
		if err := a.Shutdown(ctx); err != nil {
			return err
		}

		result := struct {
			Name    string `json:"name"` // empty for a standalone scheduler
			Address string `json:"address"`
			Workers int    `json:"workers"`
		}{Name: s.Name, Address: s.Address, Workers: len(s.Workers)}

		name := strings.TrimSpace(s.Name + " " + s.Address)
		text := textutil.SafeSprintf("stopped %s with %s\n", name, units.Count(len(s.Workers), "worker"))
		return q.print(result, text)
	})

	q.addJSON(cmd)
	return cmd
}
