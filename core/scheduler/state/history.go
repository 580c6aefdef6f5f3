package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// History returns the recorded history. It is owned by the machine and must not be modified.
func (m *Machine) History() *history.History { return m.records.history }

// TakeHistoryRecords returns the journal records for what has changed in the history since
// the previous call.
func (m *Machine) TakeHistoryRecords() []record.Record { return m.records.history.TakeRecords() }

// recoverHistory continues the history in the journal. tasks are the recovered tasks.
func (m *Machine) recoverHistory(s *record.State, tasks []*task) {
	h := m.records.history
	found := h.Restore(s, m.event.now)
	if len(tasks) > 0 {
		h.Resume(m.event.now)
	}
	totals := h.Totals()
	for _, name := range slices.Sorted(maps.Keys(totals)) {
		succeeded := totals[name].Count - totals[name].Failed
		if l := &m.tasks.listed; name == history.Others {
			l.others.finished, l.merged = l.others.finished+succeeded, true
			continue
		}
		p := m.prefixNamed(name)
		m.tasks.list(p)
		p.finished += succeeded
	}
	m.recoverFailures(tasks, found)
}

// recoverFailures lists the recovered tasks that had failed. The history is saved later
// than the tasks, so only the failures after its last one remain to be counted.
func (m *Machine) recoverFailures(tasks []*task, hadHistory bool) {
	var failed []*task
	for _, t := range tasks {
		if t.state == Erred && t.cause().Key == t.key {
			failed = append(failed, t)
		}
	}
	slices.SortStableFunc(failed, func(a, b *task) int { return a.cause().Failed.At.Compare(b.cause().Failed.At) })
	counted := m.records.history.LastFailure()
	for _, t := range failed {
		f := t.cause().Failed
		isNew := !hadHistory || f.At.After(counted)
		if f.At.IsZero() { // converted from a state file
			f.At = m.records.history.Start()
		}
		m.records.failures.Add(f)
		if isNew {
			m.addFailure(t, f, false)
		}
	}
}

// addRun records a task run reported by a worker. cause is nil if the run succeeded.
func (m *Machine) addRun(t *task, w *worker, phases []wire.StartStop, nbytes int64, cause *failure.Cause) {
	r := history.Run{Key: t.key, Kind: t.prefix.name, Phases: phases, Bytes: clampBytes(nbytes), Failed: cause != nil}
	r.Pinned = t.restrictions != nil && len(t.restrictions.workers) > 0
	if t.lane != nil {
		r.Client = t.lane.share.client
	}
	for i := range min(len(t.dependencies), maxComparedInputs) {
		r.InputBytes += max(t.dependencies[i].task.nbytes, 0)
	}
	if t.prefix.runs++; r.Failed {
		t.prefix.failedRuns++
	}
	w.growth.Ran(t.prefix.name)
	if len(phases) > 1 {
		r.Fetched = t.fetchedKind(phases)
	}
	m.records.history.AddRun(m.event.now, w.history, &r)
	if t.rare != nil && t.rare.graph != nil {
		m.traceRun(t, w, &r, cause)
	}
}

// maxComparedInputs is the maximum number of inputs that are examined for each run.
const maxComparedInputs = 64

// fetchedKind returns the task prefix of the largest input fetched from another worker.
// The input has to be inferred because workers report only the source of each transfer.
func (t *task) fetchedKind(phases []wire.StartStop) string {
	kind, largest := history.Others, int64(-1)
	for i := range min(len(t.dependencies), maxComparedInputs) {
		d := t.dependencies[i].task
		for j := 0; d.nbytes > largest && j < d.whoHas.len(); j++ {
			holder := d.whoHas.at(j).address
			if slices.ContainsFunc(phases, func(p wire.StartStop) bool { return p.Source == holder }) {
				kind, largest = d.prefix.name, d.nbytes
			}
		}
	}
	return kind
}

// runningFor returns how many seconds w has been running t according to its last
// heartbeat, or 0 if the heartbeat did not list t.
func (m *Machine) runningFor(t *task, w *worker) float64 {
	for _, r := range w.executing {
		if r.Key == t.key && r.Seconds >= 0 && r.Seconds < maxSeconds {
			return r.Seconds + m.event.now.Sub(w.lastHeartbeat).Seconds()
		}
	}
	return 0
}

// forgetExecuting removes t from the worker's executing list, so that a completed run is
// not mistaken for an active one if t is assigned to the same worker again.
func (w *worker) forgetExecuting(t *task) {
	if i := slices.IndexFunc(w.executing, func(r KeyDuration) bool { return r.Key == t.key }); i >= 0 {
		w.executing = slices.Concat(w.executing[:i], w.executing[i+1:]) // copy: the old slice may be shared
	}
}

// addAbandonedRun accounts for the time spent on a run that will never be reported.
func (m *Machine) addAbandonedRun(t *task, w *worker) {
	if took := m.runningFor(t, w); took > 0 {
		m.records.history.AddTime(m.event.now, t.prefix.name, took)
		w.forgetExecuting(t)
	}
}

// addKilledRun records a run that was cut short because its process died.
func (m *Machine) addKilledRun(t *task, w *worker, cause *failure.Cause) {
	now := float64(m.event.now.UnixMicro()) / 1e6
	m.addRun(t, w, []wire.StartStop{{Action: "compute", Start: now - m.runningFor(t, w), Stop: now}}, 0, cause)
	w.forgetExecuting(t)
}

// addFailure records a failed attempt and its cause.
func (m *Machine) addFailure(t *task, f *failure.Task, retried bool) {
	x := t.rareFields()
	a := status.Attempt{Number: x.retried + len(x.deaths), Retried: retried}
	switch {
	case len(f.Deaths) > 0:
		last := f.Deaths[len(f.Deaths)-1]
		a.Worker, a.Address = last.Name, last.Address
	case len(f.ErredOn) > 0:
		a.Address = f.ErredOn[len(f.ErredOn)-1]
		a.Worker = a.Address
		if w := m.workers.byAddress[a.Address]; w != nil {
			a.Worker = w.registration.Name
		}
		fallthrough
	default:
		a.Number++
	}
	if c := m.clients.byID[f.Client]; c != nil {
		a.Program = c.program
	}
	if x.batch != "" {
		a.Program, a.Retried = BatchProgramPrefix+x.batch, retried || x.batchRetries
	}
	m.records.history.AddFailure(t.prefix.name, f, a)
}

// programDeath deduplicates program host deaths, which a worker reports once for each
// task that the process had started.
type programDeath struct {
	program string
	at      time.Time
	tasks   []wire.Key
}

func (d *programDeath) isAnother(task wire.Key, program string, now time.Time) bool {
	const reportTime = 200 * time.Millisecond
	another := program != d.program || now.Sub(d.at) > reportTime || slices.Contains(d.tasks, task)
	if another {
		*d = programDeath{program: program, at: now}
	}
	d.tasks = append(d.tasks, wire.Key(strings.Clone(string(task))))
	return another
}

// programDied records that the program host running t on w died. failed indicates that
// the task will not be retried.
func (m *Machine) programDied(t *task, w *worker, d *failure.Death, failed bool) {
	name := "a program"
	if d.ProgramName != "" {
		name = "program " + d.ProgramName
	}
	if w.lastProgramDeath.isAnother(t.key, d.ProgramName, m.event.now) {
		text := fmt.Sprintf("%s died on worker %s while running %v: %s", name, w.registration.Name, t.prefix.name, d.Summary())
		m.records.history.SetCause(m.addWorkerEvent(w, status.ProgramDied, text), d.Kind())
	}
	cause := &failure.Cause{Key: t.key, ExceptionText: "task process died: " + d.Summary(), Deaths: []*failure.Death{d}}
	m.addKilledRun(t, w, cause)
	if !failed {
		m.addFailure(t, failure.NewTask(cause, m.event.now, submitterOf(t), nil), true)
	}
}

// sampleLoad adds a sample of the current thread usage to the history.
func (m *Machine) sampleLoad() {
	counts := &m.tasks.counts
	l := history.Load{Threads: m.workers.threads, Running: counts[Processing], Ready: counts[Queued], Waiting: counts[Waiting]}
	l.Recovering = m.CountRecovering() > 0
	if l.Running == 0 { // otherwise an unrunnable task would mask why the others are slow
		l.Ready += counts[NoWorker]
	}
	for _, w := range m.workers.list {
		used := min(w.usedSlots(), w.nthreads)
		if !w.running() {
			used = min(used, len(w.executing))
		}
		l.Reserved += float64(used) * min(float64(w.extraSlots)/float64(max(w.usedSlots(), 1)), 1)
		l.Free += w.nthreads - used
		l.Ready += w.usedSlots() - used
	}
	m.records.history.Sample(m.event.now, l)
}

// addHeartbeat adds the worker's activity since its previous heartbeat to the history.
func (m *Machine) addHeartbeat(w *worker, e *Heartbeat) {
	if len(w.processing) > 0 {
		m.records.history.AddCPU(w.history, e.Metrics.CPU/100*m.event.now.Sub(w.lastHeartbeat).Seconds())
	}
	for _, r := range e.Executing {
		if t := m.tasks.Get(r.Key); t != nil {
			m.records.history.Running(m.event.now, t.prefix.name)
			w.growth.Ran(t.prefix.name)
		}
	}
}

// RunningTask is an unfinished task that a worker was executing at its last heartbeat.
type RunningTask struct {
	Key                   wire.Key
	Kind, Worker, Address string
	Seconds               float64
}

// Running returns the tasks that are running at time now, longest-running first.
func (m *Machine) Running(now time.Time) (running []RunningTask) {
	for _, w := range m.workers.list {
		for _, r := range w.executing {
			if t := m.tasks.Get(r.Key); t != nil && t.processingOn == w && r.Seconds >= 0 && r.Seconds < maxSeconds {
				running = append(running, RunningTask{t.key, t.prefix.name, w.registration.Name, w.address, r.Seconds + max(now.Sub(w.lastHeartbeat).Seconds(), 0)})
			}
		}
	}
	slices.SortStableFunc(running, func(a, b RunningTask) int { return cmp.Compare(b.Seconds, a.Seconds) })
	return running
}

// Timeline returns the thread activity between since and now, including tasks that are
// still running.
func (m *Machine) Timeline(since, now time.Time) []history.Step {
	steps := m.records.history.Steps(since)
	if len(steps) == 0 {
		return nil
	}
	first, end := float64(steps[0].Start), float64(now.UnixMicro())/1e6
	for _, r := range m.Running(now) {
		start := max(end-r.Seconds, first)
		history.Spread(steps, start, end-start, func(s *history.Step, seconds float64) { s.Of(r.Kind).Compute += seconds })
	}
	return steps
}

func (m *Machine) addWorkerEvent(w *worker, t status.EventType, text string) *history.Event {
	return m.records.history.AddEvent(status.Event{Time: m.event.now, Type: t, Worker: w.registration.Name, Address: w.address, Text: text})
}

func (m *Machine) addJoinEvent(w *worker) {
	text := fmt.Sprintf("worker %s joined with %s", w.registration.Name, units.Count(w.nthreads, "thread"))
	if limit := w.registration.MemoryLimit; limit > 0 {
		text += " and " + digits.Bytes(limit)
	}
	m.addWorkerEvent(w, status.WorkerJoined, text)
}

// addStatusEvent records a pause or resume event. It must be called before the worker's
// status changes.
func (m *Machine) addStatusEvent(w *worker, next string) {
	switch {
	case next == statusPaused:
		why := "memory usage is " + digits.Bytes(w.memory().Process)
		if w.silentPython {
			why = "a task is holding the GIL"
		}
		m.addWorkerEvent(w, status.WorkerPaused, fmt.Sprintf("worker %s paused: %s", w.registration.Name, why))
	case w.status == statusPaused && next == statusRunning:
		m.addWorkerEvent(w, status.WorkerResumed, fmt.Sprintf("worker %s resumed", w.registration.Name))
	}
}

// addEndEvent records that a worker left or was lost. correctEndEvent adds the cause
// later if the supervisor reports one.
func (m *Machine) addEndEvent(w *worker, expected bool) {
	if expected && !w.death.TakenAway() {
		m.addWorkerEvent(w, status.WorkerLeft, fmt.Sprintf("worker %s left: %s", w.registration.Name, cmp.Or(w.death.Disconnected, "it shut down")))
		return
	}
	w.death.tasks = w.kindsOfTasks()
	w.death.event = m.addWorkerEvent(w, status.WorkerLost, "")
	m.correctEndEvent(w, false)
}

// maxNamedKinds is the maximum number of task prefixes listed in a worker death event.
const maxNamedKinds = 3

// kindsOfTasks lists the prefixes of the assigned tasks that may have caused the worker's death.
func (w *worker) kindsOfTasks() string {
	var kinds []string
	for _, t := range w.processing {
		if len(kinds) < maxNamedKinds && w.death.mayBeCausedBy(t.key) && !slices.Contains(kinds, t.prefix.name) {
			kinds = append(kinds, t.prefix.name)
		}
	}
	return strings.Join(kinds, ", ")
}

// correctEndEvent updates the worker's departure event with the latest information. sure
// indicates that the worker will not reconnect.
func (m *Machine) correctEndEvent(w *worker, sure bool) {
	d, t := w.death, status.WorkerLost
	if d.event == nil {
		return
	}
	what := "was lost"
	switch {
	case d.Reported && d.expected && !d.OutOfMemory && !d.TakenAway():
		m.records.history.Correct(d.event, status.WorkerLeft, fmt.Sprintf("worker %s left: it was stopped", w.registration.Name))
		m.records.history.SetCause(d.event, "")
		return
	case sure || d.Reported || d.Cause != "":
		t, what = status.WorkerDied, "died"
	}
	if d.tasks != "" {
		what += " while processing " + d.tasks
	}
	m.records.history.Correct(d.event, t, fmt.Sprintf("worker %s %s: %s", w.registration.Name, what, d.Summary()))
	m.records.history.SetCause(d.event, d.Kind())
}

// cameBack updates the departure event of a lost worker that has reconnected.
func (m *Machine) cameBack(w *worker) {
	if e := w.death.event; e != nil {
		m.records.history.Correct(e, status.WorkerLeft, fmt.Sprintf("worker %s was temporarily disconnected: %s", w.registration.Name, w.death.Summary()))
		m.records.history.SetCause(e, "")
	}
}

// cancellation tracks the event for a client's recent cancellations, so that a burst is
// reported as one event.
type cancellation struct {
	event *history.Event
	tasks int
}

// cancellationTime is the window in which a client's cancellations are merged into one event.
const cancellationTime = 10 * time.Second

// addCancellation records that a client cancelled n unfinished tasks. example is one of
// them; the event mentions its prefix.
func (m *Machine) addCancellation(c *client, example *task, n int) {
	if c == nil || n == 0 {
		return
	}
	if e := c.cancelled.event; e == nil || m.event.now.Sub(e.Time) > cancellationTime {
		c.cancelled = cancellation{event: m.records.history.AddEvent(status.Event{Time: m.event.now, Type: status.Cancelled, By: cmp.Or(c.program, c.id)})}
	}
	c.cancelled.tasks += n
	m.records.history.Correct(c.cancelled.event, status.Cancelled,
		fmt.Sprintf("cancelled %s (e.g. %s)", units.Count(c.cancelled.tasks, "task"), example.prefix.name))
}

// Changed records an external change to the cluster, such as a new worker count.
type Changed struct {
	Type     status.EventType
	By, Text string
}

func (e Changed) apply(m *Machine) {
	m.records.history.AddEvent(status.Event{Time: m.event.now, Type: e.Type, By: cmp.Or(e.By, "unknown"), Text: e.Text})
}

// ReadingGraph reports that the graph reader started on a graph or, with the same Start, is done with it.
type ReadingGraph struct {
	Start time.Time
	Done  bool
}

func (e ReadingGraph) apply(m *Machine) { m.records.history.SetReading(m.event.now, e.Start, e.Done) }

// Happened records an event that nobody requested. The machine sets its time.
type Happened status.Event

func (e Happened) apply(m *Machine) {
	e.Time = m.event.now
	m.records.history.AddEvent(status.Event(e))
}

// ReportBegins marks the start of a report, separating earlier runs from the runs that
// the report covers.
type ReportBegins struct{}

func (ReportBegins) apply(m *Machine) { m.records.history.Cut() }

// CountRecovering returns the number of recovered tasks that are waiting for workers to reconnect.
func (m *Machine) CountRecovering() int {
	if m.recovery == nil {
		return 0
	}
	return len(m.recovery.tasks)
}
