package operate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

func (p *Program) errorsCommand() *cobra.Command {
	var q Query
	var last time.Duration
	var all bool
	cmd := q.command(p, &cobra.Command{
		Use:   "errors [ADDRESS]",
		Short: "Show task failures, grouped by error",
		Long: "Show task failures since the scheduler started, including tasks that were retried and tasks whose\n" +
			"program has exited. Failures of the same function are grouped if their messages differ only in\n" +
			"numbers other than exit codes, and the most recent few are listed.",
	}, 0, 0, "", func(ctx context.Context, a gdask.Admin, _ []string) error {
		e, err := a.Errors(ctx, last)
		if err != nil {
			return err
		}
		return q.print(e, errorsText(e.Groups, all, q.flags.Args()...))
	})

	q.addJSON(cmd)
	flagvalue.DurationVar(cmd.Flags(), &last, "last", 0,
		"show only errors that occurred within this `duration` (default all)")
	cmd.Flags().BoolVar(&all, "long", false,
		"show full messages, tracebacks, and the last 20 failures per error instead of 3")
	return cmd
}

// errorsText formats the groups. cluster is the command's address argument, if any.
func errorsText(groups []status.ErrorGroup, long bool, cluster ...string) string {
	var parts []string
	for i := range groups {
		g := &groups[i]
		text := textutil.EscapeLine(g.Kind) + ": " + units.Count(int(g.Count), "failure")
		if g.Retried > 0 {
			text += fmt.Sprintf(" (%d retried)", g.Retried)
		}
		text += fmt.Sprintf(", first %s, last %s\n", localTime(g.First), localTime(g.Last))

		attempts := g.Latest[:min(len(g.Latest), 3)]
		lines := g.Latest[0].Message
		if long {
			attempts = g.Latest
			lines = strings.TrimSpace(g.Error + "\n" + g.Traceback)
		}
		text += "  " + textutil.EscapeLines(lines, logs.Continued) + "\n"

		rows := [][]string{{"  TIME", "TASK", "ATTEMPT", "WORKER", "PROGRAM"}}
		for j := range attempts {
			a := &attempts[j]
			rows = append(rows, []string{
				"  " + a.Time.Local().Format(time.TimeOnly),
				a.Key,
				fmt.Sprint(a.Number),
				cmp.Or(a.Worker, "-"),
				cmp.Or(a.Program, a.Client, "-"),
			})
		}

		text += Table(rows)
		if task := batch.OutputArguments(g.Latest[0]); task != "" {
			args := append(slices.Clip(cluster), task)
			text += "  to see its output: gdask output " + textutil.EscapeLine(strings.Join(args, " ")) + "\n"
		}
		parts = append(parts, text)
	}

	return cmp.Or(strings.Join(parts, "\n"), "No tasks have failed.\n")
}
