package operate

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

func (p *Program) workersCommand() *cobra.Command {
	var q Query
	cmd := q.command(p, &cobra.Command{
		Use:   "workers [ADDRESS]",
		Short: "List a cluster's workers",
		Long:  "List a cluster's workers, including those that were requested but have not joined yet.",
	}, 0, 0, "", func(ctx context.Context, a gdask.Admin, _ []string) error {
		workers, err := listWorkers(ctx, a)
		if err != nil {
			return err
		}

		// Scripts expect a line of standard output for each worker.
		if plugins := pluginsText(configurationOf(ctx, a)); plugins != "" && !q.json {
			_, _ = textutil.SafeFprintf(p.Err, "Plugins: %s\n", plugins)
		}
		return q.print(workers, truncate(workerTable(workers), widthOf(p.Out)))
	})
	q.addJSON(cmd)
	return cmd
}

func listWorkers(ctx context.Context, a gdask.Admin) ([]workerView, error) {
	s, err := a.Status(ctx)
	if err != nil {
		return nil, err
	}
	pools, err := a.Pools(ctx)
	return newWorkerViews(s, pools), err
}
