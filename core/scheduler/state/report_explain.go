package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/wire"
)

// This file explains in words why a task is in its state, and what it is waiting for.

const (
	// An explanation is limited to maxExplanationLines lines, and to maxExplainedInputs
	// missing dependencies and maxExplainedPrograms competing programs per task.
	maxExplanationLines  = 20
	maxExplainedInputs   = 3
	maxExplainedPrograms = 3

	// maxExplanationLine is the number of bytes kept per line, which may quote an error message.
	maxExplanationLine = 8000

	// maxExplainedWorkers is the number of absent workers that are named, and
	// maxExplainedHolders the number of workers that hold a result.
	maxExplainedWorkers = 5
	maxExplainedHolders = 20
)

// Explain returns a human-readable explanation of why a task is not running, or of its
// outcome. The task is explained first, followed by the dependencies it is waiting for.
func (m *Machine) Explain(k wire.Key) []string {
	x := explainer{m: m, seen: map[*task]bool{}}
	x.abandoned(func(_ *worker, r abandonedRun) bool {
		return r.Key.String() == k.String() || r.Key.Prefix() == k.String()
	})

	t := m.tasks.Get(k)
	if t == nil {
		x.unknown(k)
		return x.lines
	}

	x.task(t)
	return x.lines
}

// ExplainPrefix explains one example task in each state for the named task prefix.
func (m *Machine) ExplainPrefix(name string) []string {
	x := explainer{m: m, seen: map[*task]bool{}}
	x.rejectedGraph(name)
	x.function(name)
	return x.lines
}

// explainer builds one explanation. Its methods are named after the case that they describe.
type explainer struct {
	m     *Machine
	seen  map[*task]bool // tasks that have been explained
	lines []string
}

func (x *explainer) addLine(format string, a ...any) {
	x.lines = append(x.lines, textutil.Shorten(fmt.Sprintf(format, a...), maxExplanationLine))
}

// sinceText formats t along with the time elapsed since then.
func (x *explainer) sinceText(t clock.Time) string {
	return fmt.Sprintf("(since %s, for %v)", x.m.clock.Wall(t).UTC().Format(time.RFC3339), x.m.event.now.Sub(t).Round(time.Millisecond))
}

// enteredText describes when t entered its current state. It returns "" if the transition
// is no longer in the log.
func (x *explainer) enteredText(t *task) string {
	story := x.m.Story(t.key)
	if n := len(story); n > 0 && story[n-1].To == t.state {
		return " " + x.sinceText(x.m.clock.At(story[n-1].Time))
	}
	return ""
}

func (x *explainer) unknown(k wire.Key) {
	if x.failed(k) {
		return
	}

	story := x.m.Story(k)
	if n := len(story); n > 0 {
		last := story[n-1]
		x.addLine("%v is forgotten %s after %s: no client holds a future for it, "+
			"or a dependency was lost and cannot be recomputed; submit it again",
			k, x.sinceText(x.m.clock.At(last.Time)), last.Stimulus)
		return
	}

	wasRejected := x.rejectedKey(k) || x.rejectedGraph(k.Prefix()) || x.rejectedGraph(k.String())
	if x.function(history.PrefixName(k.String())) || wasRejected || len(x.lines) > 0 {
		return
	}

	x.addLine("%v is unknown: it was never submitted, or it was forgotten and is no longer in the transition log%s",
		k, x.similarKey(k))
}

// maxComparedKeys bounds the search for a similar key.
const maxComparedKeys = 20_000

// similarKey suggests a known task prefix or key if k looks like a typo.
func (x *explainer) similarKey(k wire.Key) string {
	var names []string
	for name, p := range x.m.tasks.prefixes {
		if p.counts.Total() > 0 && len(names) < maxComparedKeys/2 {
			names = append(names, name)
		}
	}

	for other := range x.m.tasks.All() {
		if len(other.key) > 2*textutil.MaxWord {
			continue
		}
		names = append(names, other.key.String())
		if len(names) == maxComparedKeys {
			break
		}
	}

	slices.Sort(names)
	return textutil.DidYouMean(k.String(), names)
}

func (x *explainer) task(t *task) {
	if x.seen[t] || len(x.lines) >= maxExplanationLines {
		return
	}

	x.seen[t] = true
	defer x.admissionNote(t)

	switch t.state {
	case Released:
		if t.is(flagRecovering) && x.m.recovery != nil {
			x.recovering(t)
			return
		}
		x.addLine("%v is released%s: no client holds a future for it, and no pending task depends on it",
			t.key, x.enteredText(t))
	case Waiting:
		x.waiting(t)
	case NoWorker:
		x.noWorker(t)
	case Queued:
		x.queued(t)
	case Processing:
		x.processing(t)
	case Memory:
		x.addLine("%v is in memory%s on %s", t.key, x.enteredText(t), listFirst(t.addresses(), maxExplainedHolders))
	case Erred:
		x.erred(t)
	}
}

// listFirst joins up to limit names, and counts the others.
func listFirst(names []string, limit int) string {
	text := strings.Join(names[:min(len(names), limit)], ", ")
	if n := len(names) - limit; n > 0 {
		text += fmt.Sprintf(" and %d more", n)
	}
	return text
}

func (x *explainer) recovering(t *task) {
	absent := x.m.AbsentWorkers()
	if r := x.m.recovery; r != nil && r.held && len(absent) == 0 {
		x.addLine("%v was recovered after a scheduler restart, and is waiting for %s", t.key, cmp.Or(r.holdReason, "its uploads to be installed"))
		return
	}

	x.addLine("%v was recovered after a scheduler restart and is waiting for %s to reconnect (%s), "+
		"in case it already ran there; the wait ends in at most %v",
		t.key, units.Count(len(absent), "worker"), listFirst(absent, maxExplainedWorkers),
		max(x.m.workers.awaitedUntil.Sub(x.m.event.now), time.Second).Round(time.Second))
}

func (x *explainer) waiting(t *task) {
	if t.isBackingOff() {
		left := max(t.rare.backoff.due.Sub(x.m.event.now), time.Second).Round(time.Second)
		x.addLine("%v failed, and will be retried in %v", t.key, left)
		return
	}
	if r := x.m.earlier.byKey[t.key]; t.waitingOn == 0 && r != nil {
		x.addLine("%v is waiting for its earlier run on worker %s to end", t.key, r.worker.registration.Name)
		return
	}
	if f := x.m.earlier.blocking(t); t.waitingOn == 0 && f != nil {
		x.addLine("%v is waiting for the %s tasks that its client has abandoned, such as %v", t.key, f.name, f.tasks[0].key)
		return
	}

	var missing []*task
	var names []string
	for i := range t.dependencies {
		if d := t.dependencies[i].task; d.state != Memory {
			missing = append(missing, d)
			if len(names) < maxExplainedInputs {
				names = append(names, d.key.Short())
			}
		}
	}

	more := ""
	if n := len(missing) - len(names); n > 0 {
		more = fmt.Sprintf(" and %d more", n)
	}
	x.addLine("%v is waiting%s for %d of its %d dependencies: %s%s",
		t.key, x.enteredText(t), len(missing), len(t.dependencies), strings.Join(names, ", "), more)

	for _, d := range missing[:len(names)] {
		x.task(d)
	}
}

func (x *explainer) noWorker(t *task) {
	x.addLine("no worker can run %v %s: it requires %s, but %s",
		t.key, x.sinceText(t.rare.unrunnableSince), t.restrictions.describeRequirements(), x.m.explainUnrunnable(t.restrictions))
	x.stoppedWorkers(t)

	for _, p := range x.m.workers.pools {
		if p.mayRun(t.restrictions) {
			x.addLine("another worker%s could run %v; see the latest scaling decisions for why none was started",
				p.describe(), t.key)
		}
	}

	if _, later := x.m.placement.placeable(t.restrictions); x.m.placement.failsUnsatisfiable(t.restrictions, later) {
		x.addLine("%v will fail unless a worker that can run it connects", t.key)
	}
}

// stoppedWorkers lists the workers that could run t if they were in the running state.
func (x *explainer) stoppedWorkers(t *task) {
	for _, w := range x.m.workers.list {
		if !w.acceptsTasks() && t.restrictions.allows(w) && len(x.lines) < maxExplanationLines {
			x.addLine("worker %s could run %v, but is %s", w.address, t.key, w.describeLifecycle())
		}
	}
}

func (x *explainer) queued(t *task) {
	if x.m.placement.awaitsSwitch(t.restrictions) {
		x.addLine("%v is queued%s: %s", t.key, x.enteredText(t), x.m.explainUnrunnable(t.restrictions))
		return
	}

	before := 0
	t.restrictions.queue.each(func(other *task) {
		if other.priority[0] < t.priority[0] || (other.lane == t.lane && comparePriority(other, t) < 0) {
			before++
		}
	})

	var allowed []*worker
	var reservedFor *task
	withoutResources := 0
	for _, w := range x.m.workers.list {
		if w.acceptsTasks() && t.restrictions.prefers(w) {
			allowed = append(allowed, w)
			if w.usedSlots() < w.openSlots() && !t.restrictions.hasResourcesLeft(w) {
				withoutResources++
			} else if r := w.reservedFor; r != nil && !w.accepts(t) {
				reservedFor = r
			}
		}
	}

	after := ""
	if before > 0 {
		after = " behind " + units.Count(before, "task") + " with the same restrictions"
	}

	x.addLine("%v is queued%s%s: its dependencies are in memory, but all eligible workers are busy (%d)",
		t.key, x.enteredText(t), after, len(allowed))
	x.programs(t, allowed)
	x.abandoned(func(w *worker, r abandonedRun) bool { return r.Key != t.key && t.restrictions.prefers(w) })

	if withoutResources > 0 {
		x.addLine("%d of these workers could take %v, but the resources it requires are in use by other tasks: %s",
			withoutResources, t.key, t.restrictions.describeRequirements())
	}
	if r := reservedFor; r != nil {
		x.addLine("worker %s is making room for %v, which needs %s",
			r.restrictions.reserved.address, r.key, r.restrictions.describeRequirements())
	}
	x.stoppedWorkers(t)
}

// programs says whose tasks occupy the workers that t is waiting for, unless they all belong to
// its own program.
func (x *explainer) programs(t *task, workers []*worker) {
	taskShare := t.lane.share
	assigned := map[*share]int{}
	urgent := map[*share]int{}
	for _, w := range workers {
		for _, other := range w.processing {
			if other == t || other.is(flagSeceded) {
				continue
			}
			assigned[other.lane.share]++
			if other.priority[0] < t.priority[0] {
				urgent[other.lane.share]++
			}
		}
	}

	others := slices.DeleteFunc(slices.Collect(maps.Keys(assigned)), func(s *share) bool { return s == taskShare })
	if len(others) == 0 {
		return
	}

	slices.SortFunc(others, func(a, b *share) int {
		return cmp.Or(cmp.Compare(assigned[b], assigned[a]), cmp.Compare(a.client, b.client))
	})

	describe := func(s *share) string {
		text := fmt.Sprintf("%s (weight %g), which has %s running or waiting there",
			s.name(), s.weight, units.Count(assigned[s], "task"))
		if urgent[s] > 0 {
			text += fmt.Sprintf(" (%d with a higher priority)", urgent[s])
		}

		queued := s.queued()
		if c := x.m.clients.byID[s.client]; c != nil {
			queued += c.batchBacklog
		}
		return fmt.Sprintf("%s and %d queued", text, queued)
	}

	for _, s := range others[:min(len(others), maxExplainedPrograms)] {
		x.addLine("%v is waiting for threads used by %s", t.key, describe(s))
	}

	if n := len(others) - maxExplainedPrograms; n > 0 {
		x.addLine("%v is also waiting for threads used by %s", t.key, units.Count(n, "other program"))
	}
	x.addLine("%v belongs to %s; at equal priority, programs share threads by weight", t.key, describe(taskShare))
}

func (x *explainer) processing(t *task) {
	w := t.processingOn
	if t.is(flagSeceded) {
		x.addLine("%v is running on %s%s and has seceded from the thread pool: it may be waiting for other tasks",
			t.key, w.address, x.enteredText(t))
	} else {
		x.addLine("%v is processing on %s%s, which has %s and %s", t.key, w.address, x.enteredText(t),
			units.Count(len(w.processing)-w.seceded-1, "other task"), units.Count(w.nthreads, "thread"))
	}

	if !t.awaitsAbandoned(w) && !x.executing(t, w) && !t.is(flagSeceded) && w.usedSlots() > w.nthreads {
		x.programs(t, []*worker{w})
	}

	x.abandoned(func(on *worker, r abandonedRun) bool { return r.Key != t.key && on == w })
	x.brokenLinks(w)
	if holder := t.silentHolder(); holder != nil && holder != w {
		x.addLine("an input of %v is on %s, where a task has held the GIL for %s",
			t.key, holder.address, holder.metrics.ExtraText(wire.SilentPython))
	}
	if overdue := w.metrics.ExtraText(wire.OverdueFunctions); overdue != "" {
		x.addLine("timed-out functions are still running on %s and may be occupying its threads: %s", w.address, overdue)
	}

	if s := x.m.stealing.inFlight[t]; s != nil {
		to := "" // a retiring worker returns its tasks to the scheduler
		if s.thief != nil {
			to = " so that " + s.thief.address + " can run it"
		}
		x.addLine("worker %s was asked to give up %v%s, but has not responded yet", w.address, t.key, to)
	}

	if !w.acceptsTasks() {
		x.addLine("worker %s is %s, so %v will not run unless it has already started", w.address, w.describeLifecycle(), t.key)
	}
	if silent := x.m.event.now.Sub(w.lastSeen); silent > minSilence {
		x.addLine("worker %s has been unresponsive %s", w.address, x.sinceText(w.lastSeen))
	}
	if t.rare != nil && t.rare.suspect != nil && w.runsAlone() {
		x.addLine("%v runs alone, because it may need all of the worker's memory", t.key)
	}
	if x.m.isCrashSuspect(t, w) {
		x.addLine("%v runs alone, because it may have crashed a process; it waits up to %v for running tasks",
			t.key, seconds(t.isolation().Seconds))
	} else if slices.ContainsFunc(w.processing, func(o *task) bool { return x.m.isCrashSuspect(o, w) }) {
		x.addLine("worker %s first runs the tasks that may have crashed a process, one at a time", w.address)
	}
	if t.suspicious > 0 {
		x.addLine("%s died while processing %v; it fails after more than %d deaths (allowed-failures)",
			units.Count(int(t.suspicious), "worker"), t.key, x.m.config.AllowedFailures)
	}
}

// executing adds what the worker's last heartbeat reported about t, and reports whether t had started.
func (x *explainer) executing(t *task, w *worker) bool {
	for _, r := range w.executing {
		if r.Key == t.key {
			x.addLine("worker %s reported %v ago that it had been executing %v for %v", w.address,
				x.m.event.wall.Sub(w.lastHeartbeat).Round(time.Millisecond), t.key,
				seconds(min(r.Seconds, maxSeconds)).Round(time.Millisecond))
			return true
		}
	}

	if ago := x.m.event.wall.Sub(w.lastHeartbeat); len(w.executing) > 0 && ago < minSilence {
		x.addLine("worker %s reported %v ago that it was executing %s, but not %v", w.address,
			ago.Round(time.Millisecond), units.Count(len(w.executing), "other task"), t.key)
	}
	return false
}

// minSilence is how long a worker must be unresponsive before explanations mention it.
const minSilence = 5 * time.Second

func (x *explainer) erred(t *task) {
	c := t.cause()
	reason, _, _ := strings.Cut(c.ExceptionText, "\n")
	if c.Key != t.key {
		x.addLine("%v erred%s because its dependency %v failed: %s", t.key, x.enteredText(t), c.Key, reason)
		return
	}
	x.addLine("%v erred%s: %s", t.key, x.enteredText(t), reason)
}

// function explains the tasks of the named function, since users often know a function
// name but not a key. It lists the task count per state and explains one example of each.
// If all of the tasks are forgotten, it explains the most recent failure instead. It
// reports whether it found anything to explain.
func (x *explainer) function(name string) bool {
	p := x.m.tasks.prefixes[name]
	if p == nil {
		return false
	}

	if p.counts.Total() == 0 {
		for _, f := range x.m.records.history.FailedTasks() {
			if history.PrefixName(f.Key.Prefix()) == name {
				return x.failed(f.Key)
			}
		}
		return false
	}

	states := []State{Erred, NoWorker, Waiting, Queued, Processing, Released, Memory} // most actionable first
	var counts []string
	for _, s := range states {
		if n := p.counts[s]; n > 0 {
			counts = append(counts, fmt.Sprintf("%d %v", n, s))
		}
	}
	x.addLine("%s tasks: %s. One example per state:", name, strings.Join(counts, ", "))

	examples := x.examplesOf(p)
	for _, s := range states {
		if t := examples[s]; t != nil {
			x.task(t)
		}
	}

	return true
}

// examplesOf returns one task per state. The selection is stable as long as the set of
// tasks does not change.
func (x *explainer) examplesOf(p *prefix) map[State]*task {
	examples := map[State]*task{}
	seen := 0
	for t := range x.m.tasks.All() {
		if t.prefix == p && (examples[t.state] == nil || t.key.String() < examples[t.state].key.String()) {
			examples[t.state] = t
		}
		seen++
		if seen == maxComparedKeys {
			break
		}
	}
	return examples
}
