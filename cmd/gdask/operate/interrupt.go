package operate

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/units"
)

func (p *Program) interruptCommand() *cobra.Command {
	var q Query
	var onlyCancelled bool
	cmd := q.command(p, &cobra.Command{
		Use:   "interrupt [ADDRESS] [KEY]...",
		Short: "Stop running tasks",
		Long: "Cancel tasks and their dependents for all clients, and stop those that are running. Pass a function\n" +
			"name as KEY to stop all of its unfinished tasks. If a task still runs after scheduler.interrupt-grace,\n" +
			"its worker is replaced. For batches, use `gdask cancel`.",
		Example: "  gdask interrupt train\n  gdask interrupt --cancelled",
	}, 0, math.MaxInt, "task keys and function names", func(ctx context.Context, a gdask.Admin, names []string) error {
		interrupt, kind := a.Interrupt, "unfinished task"
		if onlyCancelled {
			interrupt, kind = a.InterruptCancelled, "cancelled task that is still running"
		} else if len(names) == 0 {
			return errors.New("no tasks to interrupt; pass keys or function names, or --cancelled")
		}

		tasks := make([]any, len(names))
		for i, name := range names {
			tasks[i] = name
		}

		keys, err := interrupt(ctx, tasks...)
		if err != nil {
			return err
		}
		if len(keys) == 0 && len(names) > 0 {
			return fmt.Errorf("no %s matches %q; `gdask status` lists the functions", kind, names)
		}
		return q.print(map[string][]string{"keys": keys}, fmt.Sprintf("interrupted %s\n", units.Count(len(keys), "task")))
	})

	cmd.Flags().BoolVar(&onlyCancelled, "cancelled", false, "stop only tasks that were cancelled or timed out; without KEY, all of those")
	q.addJSON(cmd)
	return cmd
}
