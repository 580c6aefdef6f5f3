package batches

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/scheduler/batch"
	commands "github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

func listCommand(p *operate.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "batches [ADDRESS] [BATCH...]",
		Short: "List batches, or the tasks of one batch",
		Long: "List all batches, or those given by number or name. For one batch, also list its tasks.\n\n" +
			"With --json, the result is always an array of batches. Each has the `exit_code` of `gdask wait`,\n" +
			"or null while that would still wait. The tasks of one batch are in its `task_list`.",
		Example: "  gdask batches\n  gdask batches scans --failed\n  gdask batches --json --no-tasks 4 5 6",
	}

	c := newCommand(p, cmd, false)
	c.readsAll = true
	c.addKeepOutdated()
	failed := cmd.Flags().Bool("failed", false, "list only the failed tasks of the batch")
	noTasks := cmd.Flags().Bool("no-tasks", false, "do not list tasks, even for one batch")
	c.setBatchHandler(cmd, 0, math.MaxInt, math.MaxInt, "", read, func(ctx context.Context, args []string) error {
		withTasks := len(args) == 1 && !*noTasks
		if *failed && !withTasks {
			return usagef("--failed requires exactly one batch, and cannot be used with --no-tasks")
		}

		all, err := c.session.Batches.List(ctx, batch.ListRequest{Batches: args})
		if err != nil {
			return err
		}

		var r *batch.TasksRequest
		if withTasks {
			r = &batch.TasksRequest{Batch: number(&all[0]), Failed: *failed}
		}

		if c.json {
			return c.listJSON(ctx, all, r)
		}
		return c.listTables(ctx, all, r)
	})

	return cmd
}

// listJSON prints batches. If r is set, there is one batch, and r selects its tasks.
func (c *command) listJSON(ctx context.Context, all []batch.Summary, r *batch.TasksRequest) error {
	results := make([]resultJSON, len(all))
	for i := range all {
		var err error
		if results[i], err = c.result(ctx, &all[i], all[i].Tasks == 1); err != nil {
			return err
		}
		results[i].Failures = nil // only needed for the exit code
	}

	if r == nil {
		return operate.WriteJSON(c.Out, results)
	}

	// Leave the batch's object open, so that its tasks can be streamed into it.
	object, err := json.Marshal(results[0])
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(c.Out, "[%s,\"task_list\":\n", object[:len(object)-1]); err != nil {
		return err
	}

	list := array{w: c.Out}
	if _, err := c.eachTask(ctx, *r, func(t *batch.Task) error { return list.add(newTaskJSON(t)) }); err != nil {
		return err
	}
	if err := list.close(); err != nil {
		return err
	}

	_, err = io.WriteString(c.Out, "}]\n")
	return err
}

// tableRows is the number of tasks per table, which bounds the memory for aligning columns.
const tableRows = 10_000

func (c *command) listTables(ctx context.Context, all []batch.Summary, r *batch.TasksRequest) error {
	if len(all) == 0 {
		c.notef("no batches; `gdask submit` creates one")
		return nil
	}

	rows := [][]string{{"BATCH", "NAME", "STATE", "DONE", "FAILED", "RUNNING", "LEFT", "JOB ID"}}
	for _, b := range all {
		c.acceptOutdated(&b)
		state := stateOf(&b)
		switch b.State {
		case status.BatchWaiting:
			state = "waits for " + strings.Join(b.After, ", ")
		case status.BatchBlocked:
			state = "blocked by " + strings.Join(b.After, ", ")
		}
		if b.Stopping > 0 {
			state += fmt.Sprintf(" (%d stopping)", b.Stopping)
		}

		rows = append(rows, []string{
			number(&b), b.Name, state, fmt.Sprintf("%d/%d", b.Done, b.Tasks),
			strconv.Itoa(b.Failed), strconv.Itoa(b.Running), timeLeft(&b), b.JobID,
		})
	}

	if !slices.ContainsFunc(all, func(b batch.Summary) bool { return b.JobID != "" }) {
		for i, row := range rows {
			rows[i] = row[:len(row)-1]
		}
	}

	if _, err := io.WriteString(c.Out, operate.Table(rows)); err != nil {
		return err
	}

	for _, b := range all {
		if b.Reason != "" && (r != nil || !b.Settled()) {
			c.notef("%s: %s", title(&b), b.Reason)
		}
	}

	if r == nil {
		return nil
	}

	if _, err := io.WriteString(c.Out, "\n"+details(&all[0])); err != nil {
		return err
	}

	rows = [][]string{{"TASK", "STATE", "ATTEMPTS", "TIME", "WORKER", "NODE", "JOB", "PEAK MEMORY", "ITEM", "FAILURE"}}

	flush := func() (err error) {
		if len(rows) > 1 {
			_, err = io.WriteString(c.Out, "\n"+operate.Table(rows))
		}
		rows = rows[:1]
		return err
	}

	_, err := c.eachTask(ctx, *r, func(t *batch.Task) error {
		rows = append(rows, taskRow(t))
		if len(rows) > tableRows {
			return flush()
		}
		return nil
	})
	if err != nil {
		return err
	}

	return flush()
}

func details(b *batch.Summary) string {
	rows := [][]string{
		{"command:", b.Command},
		{"directory:", b.TaskDirectory},
		{"workers:", b.Options.Request.Description},
	}
	return operate.Table(slices.DeleteFunc(rows, func(row []string) bool { return row[1] == "" }))
}

func taskRow(t *batch.Task) []string {
	var took, memory string
	if t.Duration > 0 {
		took = units.FormatSeconds(t.Duration.Seconds())
	}
	if t.PeakMemory > 0 {
		memory = units.FormatBytes(t.PeakMemory)
	}
	if t.PeakMemory > 0 && t.PeakMemory < commands.MinExactMemory {
		memory = "<= " + memory
	}

	return []string{
		strconv.Itoa(t.Index), t.State, strconv.Itoa(t.Attempts), took, t.Worker, t.Host, t.Job, memory,
		strings.Join(t.Fields, ", "), cmp.Or(failure(t.Status, t.Detail), t.Warning),
	}
}

func timeLeft(b *batch.Summary) string {
	if b.SecondsLeft <= 0 {
		return ""
	}
	return units.FormatDuration(time.Duration(math.Ceil(b.SecondsLeft)) * time.Second)
}
