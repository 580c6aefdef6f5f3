package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// batchProgram stands in for the program of a batch's tasks. It keeps their restrictions apart
// from those of other tasks, since they need workers that report outcomes, and never fail for
// lack of one.
const batchProgram = "(batch)"

// BatchProgramPrefix precedes the name or number of a batch wherever it is listed as a program.
const BatchProgramPrefix = "batch "

func (l *restrictions) isBatch() bool { return l.program == batchProgram }

// item returns nil unless t belongs to a batch.
func (t *task) item() *wire.BatchItem {
	if t.rare == nil {
		return nil
	}
	return t.rare.item
}

// pipelineScale returns how many times Config.PipelineDuration applies to t. The shortest
// commands take a millisecond, and workers can report them in groups only if more are waiting.
func (t *task) pipelineScale() float64 {
	if t.item() != nil {
		return 20
	}
	return 1
}

// nextAttempt returns the item for the task's current or next run, counting the runs lost with workers.
func (x *rareFields) nextAttempt() *wire.BatchItem {
	item := *x.item
	item.Attempt = x.retried + len(x.deaths) + 1
	return &item
}

// AddBatchTasks adds tasks of a batch, which has its own journal. The client wants them
// until it releases them.
type AddBatchTasks struct {
	Client, Program string
	Tasks           []wire.TaskDef
	Items           []*wire.BatchItem // one for each task
	Retried         []bool            // for each task, whether the batch retries it if it fails
	Batch           string            // its name or number
	Limit           int               // its --limit
	Backlog         int               // further tasks that could run now, for adaptive scaling

	// Running marks tasks that a worker is about to list in its registration. It is valid
	// only while the machine is recovering.
	Running bool
}

func (e AddBatchTasks) apply(m *Machine) {
	m.event.stimulus = "add-batch-tasks"
	c := m.getOrAddClient(e.Client)
	c.program = e.Program
	c.journal = nil
	c.backlog = e.Backlog

	s := m.shareOf(e.Client)
	generation := m.nextGeneration(nil, 0)
	m.placement.alignUsage(s)

	for i := range slices.Backward(e.Tasks) {
		d := &e.Tasks[i]
		if m.tasks.Get(d.Key) != nil {
			m.sendCancelled(c, d.Key, "duplicate", "another task has this key")
			continue
		}

		t := m.newTask(d.Key)
		m.defineTask(t, d, batchProgram, generation, s)
		t.rareFields().item = e.Items[i]
		t.rare.retried = e.Items[i].Attempt - 1
		t.rare.batch = e.Batch
		t.rare.batchRetries = i < len(e.Retried) && e.Retried[i]
		t.prefix.batchLimit = e.Limit
		c.addWant(t)

		if e.Running && m.recovery != nil {
			t.set(flagRecovering)
			m.recovery.tasks = append(m.recovery.tasks, t)
		} else {
			m.transitions.recommend(t, Waiting)
		}
	}

	m.records.history.AddWork(m.event.now) // not a graph, or the diagnosis would blame a slow client
}

// countBacklogs adds the backlog of each batch to the restrictions of its tasks.
func (m *Machine) countBacklogs() {
	for _, l := range m.placement.restrictions {
		l.backlog = 0
	}

	for _, c := range m.clients.byID {
		if n := len(c.wantsWhat); c.backlog > 0 && n > 0 {
			c.wantsWhat[n-1].restrictions.backlog += c.backlog
		}
	}
}

// Backlog returns the number of tasks that batches have yet to add.
func (m *Machine) Backlog() (n int) {
	for _, c := range m.clients.byID {
		n += c.backlog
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

// BatchRun is a batch's task that is running.
type BatchRun struct {
	Task    wire.BatchTask
	Attempt int
	Worker  string    // its name
	Started time.Time // zero until a heartbeat has listed the run
	Seconds float64
}

// BatchRuns returns the running tasks of all batches. Workers do not report when a task starts,
// so these are the tasks in their last heartbeat, and then the oldest that fit into their threads.
func (m *Machine) BatchRuns() (runs []BatchRun) {
	for _, w := range m.workers.list {
		if !slices.ContainsFunc(w.processing, func(t *task) bool { return t.item() != nil }) {
			continue
		}

		seen := make(map[wire.Key]bool, len(w.executing))
		for _, r := range w.executing {
			seen[r.Key] = true
		}

		tasks := slices.Clone(w.processing)
		threads := float64(w.nthreads)
		memory := float64(w.registration.MemoryLimit)

		slices.SortFunc(tasks, func(a, b *task) int {
			if seen[a.key] == seen[b.key] {
				return cmp.Compare(a.runID, b.runID)
			}
			if seen[a.key] {
				return -1
			}
			return 1
		})

		for _, t := range tasks {
			needs := t.restrictions.resources
			if !t.is(flagSeceded) {
				threads -= max(needs[wire.ThreadsResource], 1)
				memory -= needs[wire.MemoryResource]
			}

			if threads < 0 || (memory < 0 && w.registration.MemoryLimit > 0) {
				break
			}

			if item := t.item(); item != nil {
				r := BatchRun{
					Task:    item.Task,
					Attempt: t.rare.nextAttempt().Attempt,
					Worker:  w.registration.Name,
					Seconds: m.runningFor(t, w),
				}
				if r.Seconds > 0 {
					r.Started = m.event.now.Add(-time.Duration(r.Seconds * float64(time.Second)))
				}
				runs = append(runs, r)
			}
		}
	}

	return runs
}

// UnrunnableReason explains why no worker can run a batch's task. It returns "" if one can, or soon will.
func (m *Machine) UnrunnableReason(k wire.Key) string {
	t := m.tasks.Get(k)
	if t == nil || (t.state != NoWorker && t.state != Queued) {
		return ""
	}

	now, later := m.placement.placeable(t.restrictions)
	if text, found := m.workers.explainPools(t); found && !now {
		return text
	}
	if now || later {
		return ""
	}
	return "its tasks need " + t.restrictions.needs() + ", but " + m.workers.explainUnrunnable(t.restrictions)
}
