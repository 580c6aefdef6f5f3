package batches

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/status"
)

// A poll returns as soon as the batches are settled, so these only delay progress and output.
const (
	shortPoll = 200 * time.Millisecond
	longPoll  = 2 * time.Second
)

func waitCommand(p *operate.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "wait [ADDRESS] BATCH...",
		Short: "Wait for batches and summarize their failures",
		Long: "Wait until batches have finished, then print their failures grouped by cause. Ctrl-C only stops\n" +
			"waiting. If the background cluster is not running, as after a reboot, it starts again.\n\n" +
			"The exit code is 0 if all tasks succeeded. It is 6 if some failed or were cancelled, or if a batch\n" +
			"cannot start because its --after batch did not succeed. For one batch of one task, it is that\n" +
			"task's exit code.",
		Example: "  gdask wait scans\n  gdask wait 4 5 6 --timeout 1h",
	}

	c := newCommand(p, cmd, false)
	c.readsAll = true
	c.addKeepOutdated()
	c.setBatchHandler(cmd, 1, math.MaxInt, math.MaxInt, "at least one batch", resume, func(ctx context.Context, args []string) (err error) {
		if c.watched, err = c.find(ctx, args); err != nil {
			return err
		}

		for i := range c.watched {
			c.warnOfEarlierJob(&c.watched[i])
		}

		results, err := c.await(ctx, nil)
		if err != nil {
			return err
		}

		if c.json {
			if err := operate.WriteJSON(c.Out, results); err != nil {
				return err
			}
		}
		return exitCodeOf(results)
	})

	return cmd
}

// awaitOne implements --wait. p prints the tasks' output, unless it is nil.
func (c *command) awaitOne(ctx context.Context, b *batch.Summary, p *printer) error {
	c.watched = []batch.Summary{*b}
	results, err := c.await(ctx, p)
	if err != nil {
		return err
	}

	if c.json {
		if err := operate.WriteJSON(c.Out, results[0]); err != nil {
			return err
		}
	}

	if p != nil && lostOnlyOutput(&results[0]) {
		return ExitCode(operate.ExitFailed)
	}
	if err := exitCodeOf(results); err != nil {
		return err
	}
	if p != nil && p.incomplete {
		return ExitCode(operate.ExitFailed)
	}
	return nil
}

func exitCodeOf(results []resultJSON) error {
	switch {
	case !slices.ContainsFunc(results, func(r resultJSON) bool { return *r.ExitCode != 0 }):
		return nil
	case len(results) == 1:
		return ExitCode(*results[0].ExitCode)
	}
	return ExitCode(operate.ExitTasksFailed)
}

// await waits for c.watched and returns their results. Without --json, it also prints them.
func (c *command) await(ctx context.Context, p *printer) (results []resultJSON, err error) {
	out := c.Out
	if p != nil {
		out = c.Err
		err = c.watch(ctx, p.screen, p)
	} else {
		err = c.watch(ctx, newScreen(c.Program), nil)
	}
	if err != nil {
		return nil, err
	}

	for _, b := range c.watched {
		r, err := c.result(ctx, &b, true)
		if err != nil {
			return nil, err
		}
		results = append(results, r)
		c.noteCaveats(&b)

		if c.json || (p != nil && b.Tasks <= 1 && b.State == status.BatchDone) {
			continue
		}
		if _, err := io.WriteString(out, c.summary(&b, r.Failures)); err != nil {
			return nil, err
		}
	}

	return results, nil
}

// watch updates c.watched until all are settled. Meanwhile it shows their progress, and
// lets p print output unless it is nil.
func (c *command) watch(ctx context.Context, s *screen, p *printer) error {
	defer s.finish()

	request := batch.ListRequest{}
	noted := make([]string, len(c.watched))
	for _, b := range c.watched {
		request.Batches = append(request.Batches, number(&b))
	}

	for {
		request.Wait = min(max(2*request.Wait, shortPoll), longPoll)
		if s.hasBar {
			request.Wait = shortPoll
		}

		if p != nil {
			before := s.written
			if err := c.printInOrder(ctx, p); err != nil {
				return err
			}
			if s.written > before {
				request.Wait = shortPoll
			}
		}

		allPrinted := p != nil && !p.exact && p.done()
		isUnsettled := func(b batch.Summary) bool { return !b.Settled() }
		if allPrinted || !slices.ContainsFunc(c.watched, isUnsettled) {
			break
		}

		for i, b := range c.watched {
			if !b.Settled() {
				c.noteWarning(s.notef, &b)
			}
			if o := blockedReason(&b); o != "" && o != noted[i] && !b.Settled() {
				s.notef("%s", o)
				noted[i] = o
			}
		}

		s.showProgress(c.watched)
		current, err := c.session.Batches.List(ctx, request)
		if err != nil {
			return err
		}
		if p != nil && current[0].ID != c.watched[0].ID {
			return fmt.Errorf("%s was started over while its output was being printed", title(&current[0]))
		}
		c.watched = current
	}

	if p != nil {
		p.noteMissing()
	}

	return nil
}

// printInOrder prints output up to the first unfinished task.
func (c *command) printInOrder(ctx context.Context, p *printer) error {
	for {
		if err := p.printFinished(ctx, &c.watched[0]); err != nil || !p.done() || len(c.unprinted) == 0 {
			return err
		}

		p.request.From = c.unprinted[0].First
		p.request.To = c.unprinted[0].Last
		c.unprinted = c.unprinted[1:]
	}
}

// blockedReason says why a batch's tasks are not running, or returns "".
func blockedReason(b *batch.Summary) string {
	switch after := strings.Join(b.After, ", "); {
	case b.State == status.BatchBlocked:
		return fmt.Sprintf("%s is blocked by failed or cancelled tasks in batch %s; it starts once they are retried and succeed",
			title(b), after)
	case b.State == status.BatchWaiting:
		return fmt.Sprintf("%s waits for batch %s", title(b), after)
	case b.Reason != "":
		return title(b) + ": " + b.Reason
	}
	return ""
}

func (c *command) reportBlocked(b *batch.Summary) {
	if o := blockedReason(b); o != "" {
		c.notef("%s", o)
	}
}

// result returns a batch's exit code if it is settled, and optionally its failures, which a
// batch of one task needs for its exit code.
func (c *command) result(ctx context.Context, b *batch.Summary, withFailures bool) (resultJSON, error) {
	c.acceptOutdated(b)
	r := resultJSON{batchJSON: newBatchJSON(b)}
	found := causes{}
	if !b.Settled() {
		return r, nil
	}

	if withFailures && b.Failed > 0 {
		_, err := c.eachTask(ctx, batch.TasksRequest{Batch: number(b), Failed: true}, func(t *batch.Task) error {
			found.add(t)
			return nil
		})
		if err != nil {
			return r, err
		}
	}

	r.Failures = found.sorted()
	r.ExitCode = new(operate.ExitTasksFailed)

	if stateOf(b) == status.BatchDone {
		*r.ExitCode = operate.ExitOK
	} else if b.Tasks == 1 && len(r.Failures) == 1 {
		*r.ExitCode = cmp.Or(r.Failures[0].ExitCode, operate.ExitFailed)
	}

	return r, nil
}

// stateOf returns "outdated" for a named batch that has succeeded with inputs that have changed since. The scheduler
// calls it done, because each command decides with --keep-outdated whether that matters.
func stateOf(b *batch.Summary) string {
	if b.State == status.BatchDone && b.Named && len(b.Outdated) > 0 {
		return "outdated"
	}
	return b.State
}

func (c *command) addKeepOutdated() {
	c.flagSet.BoolVar(&c.keepOutdated, "keep-outdated", false, "treat a finished batch as done, even if its --after batches have changed since")
}

// acceptOutdated applies --keep-outdated.
func (c *command) acceptOutdated(b *batch.Summary) {
	if c.keepOutdated {
		b.Outdated = nil
	}
}

// summary describes a settled batch.
func (c *command) summary(b *batch.Summary, failures []*cause) string {
	lines := textutil.SafeSprintf("%s: %s\n", title(b), counts(b)) + formatCauses(failures)
	if o := blockedReason(b); o != "" {
		lines += textutil.SafeSprintf("%s\n", o)
	}
	if b.Failed+b.Cancelled > 0 {
		retry := c.suggest("retry", b) + retryFlags(failures)
		if b.RetryCommand != "" {
			retry += " -- " + b.RetryCommand
		}
		lines += textutil.SafeSprintf("to retry %s: %s\n", tasks(b.Failed+b.Cancelled), retry)
	}
	return lines
}

// retryFlags returns the flags without which some tasks would fail again.
func retryFlags(failures []*cause) (flags string) {
	if slices.ContainsFunc(failures, func(c *cause) bool { return c.Status == batch.OutOfMemory }) {
		flags += " --memory SIZE"
	}
	if slices.ContainsFunc(failures, func(c *cause) bool { return c.Status == batch.OutOfTime }) {
		flags += " --time-limit DURATION"
	}
	return flags
}

// noteCaveats says why the results of b may not be what they seem.
func (c *command) noteCaveats(b *batch.Summary) {
	c.noteWarning(c.notef, b)
	if len(b.Outdated) > 0 {
		c.notef("warning: %s started before the latest tasks of batch %d (--after); to run it again: %s --all; "+
			"to accept it as done, add --keep-outdated",
			title(b), b.Outdated[0], c.suggest("retry", b))
	}
}

// noteWarning prints the first of b's warnings while it runs, and the latest once it has settled.
func (c *command) noteWarning(notef func(format string, args ...any), b *batch.Summary) {
	if b.HostProblem != "" && !c.warnedOfHosts {
		notef("warning: %s; for details, run `gdask status`", b.HostProblem)
		c.warnedOfHosts = true
	}
	if noted := c.warned[b.Number]; b.Warning != "" && b.Warning != noted && (noted == "" || b.Settled()) {
		notef("warning: %s; `%s` shows the tasks", b.Warning, c.suggest("batches", b))
		c.warned[b.Number] = b.Warning
	}
}

// counts lists the number of tasks in each state.
func counts(b *batch.Summary) string {
	list := []string{formatThousands(b.Done) + " done"}
	add := func(n int, state string) {
		if n > 0 {
			list = append(list, formatThousands(n)+" "+state)
		}
	}

	add(b.Failed, batch.Failed)
	add(b.Cancelled, batch.Cancelled)
	add(b.Running, batch.Running)
	add(b.Tasks-b.Done-b.Failed-b.Cancelled-b.Running, batch.Queued)
	add(b.Dropped, batch.Dropped)
	add(b.KilledLeftovers, "with leftover processes killed")
	return strings.Join(list, ", ")
}
