package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// This file adds the tasks of batches and reports their runs. Package batch decides which tasks to add, and when to
// retry them.

// batchProgram stands in for the program of a batch's tasks. It keeps their restrictions apart
// from those of other tasks, since they need workers that report outcomes, and never fail for
// lack of one. The name of the batch's pool group follows it.
const batchProgram = "(batch)"

// BatchProgramPrefix precedes the name or number of a batch wherever it is listed as a program.
const BatchProgramPrefix = "batch "

func (rs *restrictions) isBatch() bool { return strings.HasPrefix(rs.program, batchProgram) }

// item returns nil unless t belongs to a batch.
func (t *task) item() *wire.BatchItem {
	if t.rare == nil {
		return nil
	}
	return t.rare.item
}

// nextAttempt returns the item for the task's current or next run, counting the runs lost with workers.
func (r *rareFields) nextAttempt() *wire.BatchItem {
	item := *r.item
	item.Attempt = r.earlierAttempts() + 1
	return &item
}

// AddBatchTasks adds tasks of a batch, which has its own journal. The client wants them
// until it releases them.
type AddBatchTasks struct {
	Client, Program string
	Tasks           []wire.TaskDef
	Items           []*wire.BatchItem // one for each task
	Retried         []bool            // for each task, whether the batch retries it if it fails
	FailedAt        []Location        // for each task, where it has just failed, if it is a retry
	Batch           string            // its name or number
	Limit           int               // its --limit
	Group           string            // pool group whose workers run them
	Lineage         string            // as in UpdateGraph
	Backlog         int               // further tasks that could run now, for adaptive scaling

	// Interruptions describes the tasks whose earlier attempts were interrupted, by their index in the batch.
	Interruptions map[int]record.BatchInterruptions

	// Running marks tasks that a worker is about to list in its registration. It is valid
	// only while the machine is recovering.
	Running bool
}

func (e AddBatchTasks) apply(m *Machine) {
	m.event.stimulus = "add-batch-tasks"
	c := m.getOrAddClient(e.Client)
	c.program = e.Program
	c.journal = nil
	c.batchBacklog = e.Backlog

	program := batchProgram + e.Group
	s := m.shareOf(e.Client)
	priority := m.nextGraphPriority(nil, 0)
	m.placement.alignUsage(s)

	// Recommendations are handled last in, first out.
	for i := range slices.Backward(e.Tasks) {
		d := &e.Tasks[i]
		if m.tasks.Get(d.Key) != nil {
			m.sendCancelled(c, d.Key, "duplicate", "another task has this key")
			continue
		}

		t := m.newTask(d.Key)
		m.defineTask(t, d, graphPrograms{executable: program}, priority, s)
		t.rareFields().item = e.Items[i]
		t.rare.retried = e.Items[i].Attempt - 1
		t.rare.batch = e.Batch
		t.rare.lineage = e.Lineage
		t.rare.batchRetries = i < len(e.Retried) && e.Retried[i]
		t.prefix.batchLimit = e.Limit
		t.rare.batchClient = c
		c.addWant(t)

		if i < len(e.FailedAt) && e.FailedAt[i].Worker != "" {
			m.avoidLocation(t, e.FailedAt[i])
		}
		if n, ok := e.Interruptions[e.Items[i].Task.Index]; ok {
			t.followInterruptions(n)
		}

		if e.Running && m.recovery != nil {
			t.set(flagRecovering)
			m.recovery.tasks = append(m.recovery.tasks, t)
		} else {
			m.transitions.recommend(t, Waiting)
		}
	}

	m.records.history.AddWork(m.event.wall) // not a graph, or the diagnosis would blame a slow client
}

// followInterruptions puts t at the front of its batch, where it is likely to get a new job's
// whole time, and keeps it from killing other tasks.
func (t *task) followInterruptions(n record.BatchInterruptions) {
	for _, other := range t.rare.batchClient.wantsWhat {
		t.priority[1] = min(t.priority[1], other.priority[1])
	}

	if n.Alone {
		t.makeSuspect().TooSmall = n.TooSmall
	}
}

// countBatchBacklogs adds the backlog of each batch to the restrictions of its tasks.
func (m *Machine) countBatchBacklogs() {
	for _, rs := range m.placement.restrictions {
		rs.batchBacklog = 0
	}

	for _, c := range m.clients.byID {
		if n := len(c.wantsWhat); c.batchBacklog > 0 && n > 0 {
			c.wantsWhat[n-1].restrictions.batchBacklog += c.batchBacklog
		}
	}
}

// Backlog returns the number of tasks that batches have yet to add.
func (m *Machine) Backlog() (n int) {
	for _, c := range m.clients.byID {
		n += c.batchBacklog
	}
	return n
}

// BatchOf returns the name or number of a task's batch, or "" if it has none.
func (m *Machine) BatchOf(k wire.Key) string {
	if t := m.tasks.Get(k); t != nil && t.rare != nil {
		return t.rare.batch
	}
	return ""
}

// BatchLimit returns the --limit of the batch with a task prefix, or 0 if there is none.
func (m *Machine) BatchLimit(prefix string) int {
	if p := m.tasks.prefixes[prefix]; p != nil {
		return p.batchLimit
	}
	return 0
}

// Threads returns the total number of worker threads.
func (m *Machine) Threads() int { return m.workers.threads }

// TaskStarted reports that a batch's task is running.
type TaskStarted struct {
	Worker string
	*wire.TaskStarted
}

func (e TaskStarted) apply(m *Machine) {
	w := m.reportingWorker(e.Worker)
	if w == nil {
		return
	}

	if t := m.assignedTask(w, e.Key, e.RunID); t != nil {
		t.markStarted(m.event.wall)
	} else if r := m.stops.runs[e.Key]; r != nil && r.worker == w {
		// The task was stopped while this report was in transit, and its batch must learn that it did start.
		r.Started = m.event.wall
	}
}

// markStarted records when a batch's task started, unless an earlier time is known.
func (t *task) markStarted(at time.Time) {
	if t.item() != nil && (!t.hasStarted() || at.Before(t.rare.started)) {
		t.rare.started = at
	}
}

func (t *task) hasStarted() bool { return t.rare != nil && !t.rare.started.IsZero() }

func (t *task) isUnstartedItem() bool { return t.item() != nil && !t.hasStarted() }

// BatchRun is a run of a batch's task.
type BatchRun struct {
	Task      wire.BatchTask
	Attempt   int
	Worker    string // its name
	Host, Job string
	Started   time.Time
	Seconds   float64
	Stopping  bool // it was cancelled or lost its worker, and may not be over
}

func (r *BatchRun) setWorker(w *worker) {
	r.Worker = w.registration.Name
	r.Host = cmp.Or(w.registration.Hostname, w.registration.Host)
	r.Job = w.registration.Job
}

// batchRun describes a processing task.
func (m *Machine) batchRun(t *task) BatchRun {
	r := BatchRun{Task: t.item().Task, Attempt: t.rare.nextAttempt().Attempt, Started: t.rare.started}
	r.setWorker(t.processingOn)
	if t.hasStarted() {
		r.Seconds = m.event.wall.Sub(r.Started).Seconds()
	}
	return r
}

// BatchRuns returns the unfinished runs that workers have reported, as a start or in a heartbeat.
func (m *Machine) BatchRuns() (runs []BatchRun) {
	for _, w := range m.workers.list {
		for _, t := range w.processing {
			if t.hasStarted() {
				runs = append(runs, m.batchRun(t))
			}
		}
	}

	for _, r := range m.stops.sorted() {
		if run := r.BatchRun; !run.Started.IsZero() {
			run.Stopping = true
			runs = append(runs, run)
		}
	}
	return runs
}

// BatchWorker returns the address of the worker that may be running a batch's task, or "".
func (m *Machine) BatchWorker(k wire.Key) string {
	if r := m.stops.runs[k]; r != nil {
		return r.worker.address
	}
	return m.CurrentRun(k).Worker
}

// CountStopping returns the number of batch tasks for which a [BatchEnd] is still to come.
func (m *Machine) CountStopping() int { return len(m.stops.runs) + len(m.stops.ends) }

// UnrunnableReason explains why no worker can run a batch's task. It returns "" if one can, or soon will.
func (m *Machine) UnrunnableReason(k wire.Key) string {
	t := m.tasks.Get(k)
	if t == nil || (t.state != NoWorker && t.state != Queued) {
		return ""
	}

	if problem := m.workers.groupProblems[t.restrictions.group]; problem != "" {
		return problem
	}

	now, later := m.placement.placeable(t.restrictions)
	if text, found := m.workers.explainPools(t); found && !now {
		return text
	}
	if now || later {
		return ""
	}
	return "its tasks need " + t.restrictions.describeRequirements() + ", but " + m.workers.explainUnrunnable(t.restrictions)
}
