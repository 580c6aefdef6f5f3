package batch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// Read-only users see everything that this file returns. It must not include a batch's command,
// items, environment or output, and a failure's detail is part of the output.

// Counts holds what the scheduler's own task counts lack for a task prefix.
type Counts struct {
	Queued  int // tasks outside the window
	Waiting int // tasks that wait for other batches
	Failed  int // failed tasks of unsettled batches
	Done    int // 0 unless the prefix belongs to one batch
}

// Counts returns the counts of the batches that need workers, by task prefix.
func (m *Machine) Counts() map[string]Counts {
	all := map[string]Counts{}
	for _, b := range m.batches {
		if b.hasOwnJobs || (b.items.Count == 1 && (b.settled || len(b.active) > 0)) {
			continue
		}

		c := all[b.prefix]
		if !b.isSingle() { // otherwise other batches may share the prefix
			c.Done = b.done
		}

		switch {
		case b.settled:
		case len(b.awaits) > 0:
			c.Waiting += b.unfinished()
		default:
			c.Queued += b.unstarted() + len(b.delayed)
			c.Failed += b.failed
		}

		all[b.prefix] = c
	}

	return all
}

// JobProgress adds up the unfinished batches that have their own jobs, and returns when the first was submitted.
func (m *Machine) JobProgress() (p status.Progress, since time.Time) {
	for _, b := range m.withJobs {
		if b.settled {
			continue
		}

		p.Tasks += b.done + b.failed + b.unfinished()
		p.Done += b.done
		p.Erred += b.failed
		for _, a := range b.active {
			if a.run != nil && !a.stopping {
				p.Running++
			}
		}
		if since.IsZero() || b.Submitted.Before(since) {
			since = b.Submitted
		}
	}
	return p, since
}

// Problems reports the batches that are blocked.
func (m *Machine) Problems() []status.Reason {
	var first *batch
	n := 0
	for _, b := range m.batches {
		if b.state(0) != status.BatchBlocked {
			continue
		}
		n++
		if first == nil || b.Number < first.Number {
			first = b
		}
	}

	if first == nil {
		return nil
	}

	r := status.NewReason("blocked-batch", status.Problem, "%v is blocked by failed or cancelled tasks in %v",
		first.title(), first.blocker().title())
	if n > 1 {
		r = r.And(" (%v batches are blocked in total)", n)
	}

	return []status.Reason{r.WithAdvice(fmt.Sprintf("Run `gdask retry %s` or `gdask cancel %s`.",
		first.blocker().reference(), first.reference()))}
}

// blocker returns the batch that must be retried before the blocked batch b can run.
func (b *batch) blocker() *batch {
	for b.state(0) == status.BatchBlocked {
		b = b.awaits[slices.IndexFunc(b.awaits, func(p *batch) bool { return p.settled })]
	}
	return b
}

func (b *batch) title() string {
	return fmt.Sprintf("batch %d (%s)", b.Number, cmp.Or(b.Name, b.Label))
}

// Explain explains the batch or the batch's task that k refers to, and returns nil if there is
// none. A batch is found by its number, name or task prefix, or else by its label.
func (m *Machine) Explain(s *state.Machine, k wire.Key) []string {
	if b, index, _ := m.parseKey(k); b != nil {
		return b.explainTask(s, index)
	}

	name, _ := k.Str()
	if _, isTask := s.State(k); isTask || name == "" {
		return nil
	}

	number, _ := strconv.ParseInt(name, 10, 64) // 0 if it is not a number
	found := cmp.Or(m.batches[number], m.byName[name])
	if found == nil {
		for _, b := range m.batches {
			if (b.prefix == name || b.Label == name) && (found == nil || b.Number > found.Number) {
				found = b
			}
		}
	}

	if found == nil {
		return nil
	}

	lines := found.explain(s)
	shared := func(p state.PrefixInfo) bool {
		return p.Name == name && (name != found.prefix || p.Counts.Total() > len(found.active))
	}
	if slices.ContainsFunc(s.Prefixes(), shared) { // with a function or with other batches
		lines = append(lines, s.ExplainPrefix(name)...)
	}
	return lines
}

func (b *batch) explain(s *state.Machine) (lines []string) {
	add := func(format string, a ...any) { lines = append(lines, fmt.Sprintf(format, a...)) }
	runs := runsOf(s, b)[b.Number]
	r := b.status(s, runs)
	add("%s: %s, with %d of %s done, %d failed and %d running",
		b.title(), r.State, r.Done, units.Count(r.Tasks, "task"), r.Failed, r.Running)
	if b.Options.AdmissionNote != "" {
		add("it was submitted with other settings: %s", b.Options.AdmissionNote)
	}

	switch limit := b.Options.Limit; {
	case r.Cancelled > 0 && b.unfinished() == 0:
		add("%s did not finish: %s; to continue, run `gdask retry %s`",
			units.Count(r.Cancelled, "task"), r.Reason, b.reference())
	case r.State == status.BatchBlocked:
		add("it must run after %s, which has failed or cancelled tasks (--after); run `gdask retry %s`",
			b.blocker().title(), b.blocker().reference())
	case r.State == status.BatchWaiting:
		add("it is waiting for batch %s to succeed (--after)", strings.Join(r.After, " and batch "))
	case r.Stopping > 0:
		add("it is waiting for %s to stop", units.Count(r.Stopping, "interrupted run"))
	case b.unfinished() == len(runs):
	case b.hasOwnJobs:
		add("its tasks are Slurm jobs, which squeue lists: %s", cmp.Or(r.Reason, units.Count(len(b.active)-len(runs), "task")+" pending"))
	case b.recovered && s.Recovering():
		add("the scheduler restarted, and starts no more of its tasks until the workers have reconnected, " +
			"which takes at most 30 seconds")
	case r.Reason != "":
		add("no worker can run it: %s", r.Reason)
	case limit > 0 && len(runs) >= limit:
		add("it may run only %s at a time (--limit)", units.Count(limit, "task"))
	case len(b.active) == len(runs) && len(b.delayed) > 0:
		add("its failed tasks are retried after a delay of at most %v", maxRetryDelay)
	case len(b.active) == len(runs):
		add("its next tasks start once the scheduler has written its changes to disk")
	default:
		indexes := slices.Sorted(maps.Keys(b.active))
		firstWaiting := slices.IndexFunc(indexes, func(i int) bool {
			_, running := runs[i]
			return !running
		})
		next := indexes[firstWaiting]
		add("it is waiting for free workers, with %s still to start", units.Count(b.unfinished()-len(runs), "task"))
		lines = append(lines, s.Explain(b.activeKey(next))...)
	}

	if r.Failed > 0 {
		add("to see why tasks failed, run `gdask output %s --failed`", b.reference())
	}

	return lines
}

func (b *batch) explainTask(s *state.Machine, index int) []string {
	t := b.describe(index, nil)
	name := fmt.Sprintf("task %d of %s", index, b.title())
	attempt := fmt.Sprintf("attempt %d, on worker %s", t.Attempts, cmp.Or(t.Worker, "unknown"))
	if b.hasOwnJobs {
		attempt = fmt.Sprintf("attempt %d, as Slurm job %s", t.Attempts, t.Job)
	}
	output := fmt.Sprintf("to see its output, run `gdask output %s %d`", b.reference(), index)
	ending := t.Status
	if t.Status == "error" && t.Detail != "" { // an exception, and not the command's own output
		ending = secrets.RedactText(t.Detail)
	}

	var lines []string
	switch _, active := b.active[index]; {
	case t.State == Done:
		return []string{fmt.Sprintf("%s succeeded in %s (%s)", name, units.FormatSeconds(t.Duration.Seconds()), attempt), output}
	case t.State == Failed:
		return []string{fmt.Sprintf("%s failed: %s (%s)", name, ending, attempt), output}
	case t.State == Dropped:
		return []string{name + " was dropped, because its item was missing when the batch was submitted again", output}
	case t.State == Cancelled:
		lines = append([]string{name + " was cancelled"}, b.explain(s)...)
	case active && b.hasOwnJobs:
		lines = []string{name + " is Slurm job " + t.Job}
	case active:
		lines = append([]string{name + " has not finished"}, s.Explain(b.activeKey(index))...)
	default:
		lines = append([]string{name + " is waiting for its turn"}, b.explain(s)...)
	}

	if t.Status != "" {
		lines[0] += fmt.Sprintf("; its last run ended with: %s (%s)", ending, attempt)
	}
	return lines
}

// NewestKey returns the key of the last task in a batch's window, or "" if the window is empty.
func (m *Machine) NewestKey(number int64) wire.Key {
	b := m.batches[number]
	if b == nil || len(b.active) == 0 || b.hasOwnJobs {
		return ""
	}

	newest := slices.Max(slices.Collect(maps.Keys(b.active)))
	return b.activeKey(newest)
}

// OutputArguments returns the arguments of `gdask output` for a failed attempt, or "" if it
// does not belong to a batch.
func OutputArguments(a status.Attempt) string {
	reference, ok := strings.CutPrefix(a.Program, state.BatchProgramPrefix)
	if !ok || !IsClient(a.Client) {
		return ""
	}
	index, _, _ := strings.Cut(a.Key[strings.LastIndexByte(a.Key, '-')+1:], ".")
	return reference + " " + index
}

// HasPrefix reports whether a batch with the given name or number could have a task prefix.
func HasPrefix(reference, prefix string) bool {
	name, number, _ := strings.Cut(prefix, "#")
	return reference != "" && (number == reference || name == prefixOf(&record.Batch{Name: reference}, 1))
}
