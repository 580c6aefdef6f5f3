package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// This file feeds runs, heartbeats and load samples to package history, and restores the history after a restart.

// History returns the recorded history. It is owned by the machine and must not be modified.
func (m *Machine) History() *history.History { return m.records.history }

// TakeHistoryRecords returns the journal records for what has changed in the history since
// the previous call.
func (m *Machine) TakeHistoryRecords() []record.Record { return m.records.history.TakeRecords() }

// recoverHistory continues the history in the journal. tasks are the recovered tasks.
func (m *Machine) recoverHistory(s *record.State, tasks []*task) {
	h := m.records.history
	found := h.Restore(s, m.event.wall)
	if len(tasks) > 0 {
		h.Resume(m.event.wall)
	}

	totals := h.Totals()
	for _, name := range slices.Sorted(maps.Keys(totals)) {
		succeeded := totals[name].Count - totals[name].Failed
		listed := &m.tasks.listed
		if name == history.Others {
			listed.others.finished = listed.others.finished + succeeded
			listed.merged = true
			continue
		}

		p := m.getOrAddPrefix(name)
		m.tasks.listPrefix(p)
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

		if isNew {
			m.addFailure(t, f, false)
		} else {
			m.records.history.RestoreFailedTask(f)
		}
	}
}

// addRun adds what is known about t to a run that w reported, and records it. cause is nil if the run succeeded.
func (m *Machine) addRun(t *task, w *worker, r *history.Run, cause *failure.Cause) {
	r.Key = t.key
	r.Prefix = t.prefix.name
	r.Failed = cause != nil
	r.Pinned = t.restrictions != nil && len(t.restrictions.workers) > 0

	if t.lane != nil {
		r.Client = t.lane.share.client
	}

	for i := range min(len(t.dependencies), maxComparedInputs) {
		r.InputBytes += max(t.dependencies[i].task.nbytes, 0)
	}

	t.prefix.runs++
	if r.Failed {
		t.prefix.failedRuns++
	}

	w.growth.Ran(t.prefix.name)
	if len(r.Phases) > 1 {
		r.Fetched = t.fetchedPrefix(r.Phases, &m.workers)
	}

	m.records.history.AddRun(m.event.wall, w.history, r)
	if t.rare != nil && t.rare.graph != nil {
		m.traceRun(t, w, r, cause)
	}
}

// maxComparedInputs is the maximum number of inputs that are examined for each run.
const maxComparedInputs = 64

// fetchedPrefix returns the task prefix of the largest input fetched from another worker.
// The input has to be inferred because workers report only the source of each transfer.
func (t *task) fetchedPrefix(phases []wire.StartStop, workers *workerIndex) string {
	kind := history.Others
	largest := int64(-1)
	for i := range min(len(t.dependencies), maxComparedInputs) {
		d := t.dependencies[i].task
		for j := 0; d.nbytes > largest && j < len(phases); j++ {
			if source := workers.byAddress[phases[j].Source]; source != nil && d.whoHas.find(source) != nil {
				kind = d.prefix.name
				largest = d.nbytes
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
			return r.Seconds + m.event.wall.Sub(w.lastHeartbeat).Seconds()
		}
	}
	return 0
}

// forgetExecuting removes t from the worker's executing list, so that a completed run is
// not mistaken for an active one if t is assigned to the same worker again.
func (m *Machine) forgetExecuting(t *task, w *worker) {
	if i := slices.IndexFunc(w.executing, func(r KeyDuration) bool { return r.Key == t.key }); i >= 0 {
		w.executing = slices.Concat(w.executing[:i], w.executing[i+1:]) // copy: the old slice may be shared
		m.workers.totals.updateThreads(w)
	}
}

// addAbandonedRun accounts for the time spent on a run that will never be reported.
func (m *Machine) addAbandonedRun(t *task, w *worker) {
	if took := m.runningFor(t, w); took > 0 {
		m.records.history.AddTime(m.event.wall, t.prefix.name, took)
		m.forgetExecuting(t, w)
	}
}

// addKilledRun records a run that was cut short because its process died.
func (m *Machine) addKilledRun(t *task, w *worker, cause *failure.Cause) {
	now := float64(m.event.wall.UnixMicro()) / 1e6
	phases := []wire.StartStop{{Action: "compute", Start: now - m.runningFor(t, w), Stop: now}}
	m.addRun(t, w, &history.Run{Phases: phases}, cause)
	m.forgetExecuting(t, w)
}

// programDeath deduplicates program host deaths, which a worker reports once for each
// task that the process had started.
type programDeath struct {
	program string     // name of the program that died
	at      clock.Time // time of the first report
	tasks   []wire.Key // those reported so far; a repeated key means another death
}

// isDistinct records a report, and reports whether it is about another death than the previous one.
func (d *programDeath) isDistinct(task wire.Key, program string, now clock.Time) bool {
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

	if w.lastProgramDeath.isDistinct(t.key, d.ProgramName, m.event.now) {
		text := fmt.Sprintf("%s died on worker %s while running %v: %s",
			name, w.registration.Name, t.prefix.name, d.Summary())
		m.records.history.SetCause(m.addWorkerEvent(w, status.ProgramDied, text), d.Kind())
	}

	cause := &failure.Cause{Key: t.key, ExceptionText: "task process died: " + d.Summary(), Deaths: []*failure.Death{d}}
	m.addKilledRun(t, w, cause)
	if !failed {
		m.addFailure(t, failure.NewTask(cause, m.event.wall, submitterOf(t), nil), true)
	}
}

// sampleLoad adds a sample of the current thread usage to the history.
func (m *Machine) sampleLoad() {
	counts := &m.tasks.counts
	load := history.Load{
		Threads: m.workers.threads,
		Running: counts[Processing],
		Ready:   counts[Queued],
		Waiting: counts[Waiting],
	}
	load.Recovering = m.CountRecovering() > 0

	if load.Running == 0 { // otherwise an unrunnable task would mask why the others are slow
		load.Ready += counts[NoWorker]
	}

	use := m.workers.totals.threads
	load.Free = load.Threads - use.used
	load.Ready += use.ready
	load.Reserved = float64(use.reserved) / reservedScale

	m.records.history.Sample(m.event.wall, load)
}

// addHeartbeat adds the worker's activity since its previous heartbeat to the history.
func (m *Machine) addHeartbeat(w *worker, e *Heartbeat) {
	if len(w.processing) > 0 {
		m.records.history.AddCPU(w.history, e.Metrics.CPU/100*m.event.wall.Sub(w.lastHeartbeat).Seconds())
	}

	for _, r := range e.Executing {
		if t := m.tasks.Get(r.Key); t != nil {
			m.records.history.Running(m.event.wall, t.prefix.name)
			w.growth.Ran(t.prefix.name)
		}
	}
}

// RunningTask is an unfinished task that a worker was executing at its last heartbeat.
type RunningTask struct {
	Key                     wire.Key
	Prefix, Worker, Address string
	Seconds                 float64
	seceded                 bool
}

// Running returns the tasks that are running at time now, in unspecified order. The result
// must not be modified: one status needs it several times, so it is shared until the next event.
func (m *Machine) Running(now time.Time) []RunningTask {
	c := &m.records.running
	if c.tasks == nil || c.event != m.event.count || !c.at.Equal(now) {
		*c = runningCache{tasks: m.findRunning(now), event: m.event.count, at: now}
	}
	return c.tasks
}

// runningCache holds the result of Machine.Running for one event and time.
type runningCache struct {
	tasks []RunningTask
	event uint64
	at    time.Time
}

func (m *Machine) findRunning(now time.Time) []RunningTask {
	running := make([]RunningTask, 0, max(m.workers.totals.threads.used, 0))
	for _, w := range m.workers.list {
		for _, r := range w.executing {
			if t := m.tasks.Get(r.Key); t != nil && t.processingOn == w && r.Seconds >= 0 && r.Seconds < maxSeconds {
				elapsed := r.Seconds + max(now.Sub(w.lastHeartbeat).Seconds(), 0)
				running = append(running, RunningTask{t.key, t.prefix.name, w.registration.Name, w.address, elapsed, t.is(flagSeceded)})
			}
		}
	}
	return running
}

// Timeline returns the thread activity between since and now, including tasks that are
// still running.
func (m *Machine) Timeline(since, now time.Time) []history.Step {
	steps := m.records.history.Steps(since)
	if len(steps) == 0 {
		return nil
	}

	// Tasks that started in the same second cover the same steps, so they are spread together.
	type cohort struct {
		prefix string
		second int64
	}
	type total struct{ tasks, seconds float64 }

	var cohorts []cohort
	totals := map[cohort]*total{}
	end := float64(now.UnixMicro()) / 1e6
	for _, r := range m.Running(now) {
		if r.seceded { // it uses none of the threads
			continue
		}

		start := max(end-r.Seconds, float64(steps[0].Start))
		c := cohort{r.Prefix, int64(start)}
		t := totals[c]
		if t == nil {
			t = new(total)
			totals[c] = t
			cohorts = append(cohorts, c)
		}
		t.tasks++
		t.seconds += end - start
	}

	for _, c := range cohorts {
		t := totals[c]
		mean := t.seconds / t.tasks
		history.Spread(steps, end-mean, mean, func(s *history.Step, seconds float64) {
			s.Of(c.prefix).Compute += t.tasks * seconds
		})
	}
	return steps
}

// StartReport marks the start of a report, separating earlier runs from the runs that
// the report covers.
type StartReport struct{}

func (StartReport) apply(m *Machine) { m.records.history.Cut() }

// CountRecovering returns the number of recovered tasks that are waiting for workers to reconnect.
func (m *Machine) CountRecovering() int {
	if m.recovery == nil {
		return 0
	}
	return len(m.recovery.tasks)
}
