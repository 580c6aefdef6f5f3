package batches

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/batches/define"
	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

func retryCommand(p *operate.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "retry [ADDRESS] BATCH",
		Short: "Run a batch's failed and cancelled tasks again",
		Long: "Queue the failed and cancelled tasks of a batch again. Tasks that succeeded do not run again.\n" +
			"The flags change the batch's settings; those that you omit keep their values.",
		Example: "  gdask retry scans\n  gdask retry scans --memory 8GiB --wait",
	}

	c := newCommand(p, cmd, false)
	wait := cmd.Flags().Bool("wait", false, "wait for the batch, as gdask wait does")
	apply := define.AddOptionFlags(cmd.Flags())
	c.setBatchHandler(cmd, 1, 1, 1, "one batch", resume, func(ctx context.Context, args []string) error {
		b, err := c.get(ctx, args[0])
		if err != nil {
			return err
		}
		if err := apply(&b.Options); err != nil {
			return usagef("%w", err)
		}

		r, err := c.session.Batches.Retry(ctx, batch.RetryRequest{Batch: number(b), Options: &b.Options})
		if err != nil {
			return err
		}
		c.warn(&r)

		message := title(b) + " has no failed or cancelled tasks"
		if r.Changed > 0 {
			message = title(b) + ": " + tasks(r.Changed) + " queued again"
		}

		switch {
		case *wait:
			c.notef("%s", message)
			return c.awaitOne(ctx, &r.Batch, nil)
		case c.json:
			return operate.WriteJSON(c.Out, newChangeJSON(&r))
		}

		_, err = textutil.SafeFprintf(c.Out, "%s\n", message)
		c.reportBlocked(&r.Batch)
		return err
	})

	return cmd
}

func (c *command) warn(r *batch.Submitted) {
	if r.Warning != "" {
		c.notef("warning: %s", r.Warning)
	}
}
