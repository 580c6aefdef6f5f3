package batches

import (
	"context"
	"math"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

func cancelCommand(p *operate.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cancel [ADDRESS] BATCH...",
		Short: "Cancel the unfinished tasks of batches",
		Long: "Cancel the queued and running tasks of batches. A running command and its children receive SIGTERM,\n" +
			"and SIGKILL 10 seconds later. Finished tasks keep their output, and `gdask retry` runs the rest.",
		Example: "  gdask cancel scans\n  gdask cancel 4 5 6",
	}

	c := newCommand(p, cmd, false)
	c.setBatchHandler(cmd, 1, math.MaxInt, math.MaxInt, "at least one batch", resume, func(ctx context.Context, args []string) error {
		all, err := c.session.Batches.Cancel(ctx, args)
		if err != nil {
			return err
		}

		var changes []changeJSON
		var lines []byte
		for _, r := range all {
			c.warn(&r)
			changes = append(changes, newChangeJSON(&r))
			if r.Changed > 0 {
				lines = append(lines, textutil.SafeSprintf("%s: %s cancelled\n", title(&r.Batch), tasks(r.Changed))...)
			} else {
				lines = append(lines, textutil.SafeSprintf("%s has no unfinished tasks\n", title(&r.Batch))...)
			}
		}

		if c.json {
			return operate.WriteJSON(c.Out, changes)
		}

		_, err = c.Out.Write(lines)
		return err
	})

	return cmd
}
