package batch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// Scheduler tells what has become of the active tasks. It is nil if no scheduler is running.
type Scheduler interface {
	BatchRuns() []state.BatchRun
	UnrunnableReason(k wire.Key) string
}

func (m *Machine) find(reference string) (*batch, error) {
	b := m.byName[reference]
	if n, err := strconv.ParseInt(reference, 10, 64); err == nil {
		b = m.batches[n]
		if b == nil && n > 0 && n <= m.last {
			err := fmt.Errorf("no batch %d: it was deleted, or finished more than %d days ago", n, MaxAge/(24*time.Hour))
			return nil, knownerrors.Mark(err, knownerrors.ErrBatchNotFound)
		}
	}

	if b == nil {
		err := fmt.Errorf("no batch %.100q%s",
			reference, textutil.DidYouMean(reference, slices.Sorted(maps.Keys(m.byName))))
		return nil, knownerrors.Mark(err, knownerrors.ErrBatchNotFound)
	}
	return b, nil
}

func (m *Machine) findAll(references []string) ([]*batch, error) {
	found := make([]*batch, len(references))
	for i, r := range references {
		var err error
		if found[i], err = m.find(r); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// Settled reports whether all of the given batches have settled. An unknown one has.
func (m *Machine) Settled(batches []string) bool {
	found, _ := m.findAll(batches)
	if len(batches) == 0 {
		found = slices.Collect(maps.Values(m.batches))
	}
	return !slices.ContainsFunc(found, func(b *batch) bool { return !b.settled })
}

// maxStopTime is more than a cancelled command takes to exit.
const maxStopTime = time.Minute

// MayHaveRuns reports whether workers may be running or stopping tasks for an earlier scheduler.
func (m *Machine) MayHaveRuns(now time.Time) bool {
	for _, b := range m.batches {
		wasCancelled := (b.done+b.failed < b.size() || b.droppedCount > 0) && len(b.awaits) == 0
		if !b.hasOwnJobs && (!b.settled || (wasCancelled && now.Sub(b.changed) < maxStopTime)) {
			return true
		}
	}
	return false
}

// List returns the state of the given batches, or of all if there are none.
func (m *Machine) List(s Scheduler, batches []string) ([]Summary, error) {
	found, err := m.findAll(batches)
	if len(batches) == 0 {
		found = m.sorted()
	}
	return m.summarize(s, found), err
}

// Overview returns up to limit batches: the oldest unsettled ones, then the most recent others.
func (m *Machine) Overview(s Scheduler, limit int) []status.Batch {
	rank := func(b *batch) int64 {
		if b.settled {
			return 2*m.last - b.Number + 1
		}
		return b.Number
	}

	var first []*batch
	for _, b := range m.batches {
		i, _ := slices.BinarySearchFunc(first, b, func(x, y *batch) int { return cmp.Compare(rank(x), rank(y)) })
		if i < limit {
			first = slices.Insert(first[:min(len(first), limit-1)], i, b)
		}
	}

	all := []status.Batch{}
	for _, summary := range m.summarize(s, first) {
		all = append(all, summary.Batch)
	}
	return all
}

// runsOf returns the running and stopping attempts of the given batches, by batch and index.
func runsOf(s Scheduler, batches ...*batch) map[int64]map[int]state.BatchRun {
	runs := map[int64]map[int]state.BatchRun{}
	active := map[int64]map[int]attempt{}
	for _, b := range batches {
		if len(b.jobs) > 0 {
			runs[b.Number] = b.jobRuns()
		} else if len(b.active) > 0 {
			active[b.Number] = b.active
		}
	}
	if s == nil || len(active) == 0 {
		return runs
	}

	for _, r := range s.BatchRuns() {
		a, ok := active[r.Task.Batch][r.Task.Index]
		if !ok || a.serial != r.Task.Serial {
			continue
		}

		r.Stopping = r.Stopping || a.stopping
		if runs[r.Task.Batch] == nil {
			runs[r.Task.Batch] = map[int]state.BatchRun{}
		}
		runs[r.Task.Batch][r.Task.Index] = r
	}
	return runs
}

func (m *Machine) summarize(s Scheduler, batches []*batch) []Summary {
	runs := runsOf(s, batches...)
	all := make([]Summary, len(batches))
	for i, b := range batches {
		all[i] = Summary{
			Batch:          b.status(s, runs[b.Number]),
			ID:             b.ID,
			Command:        b.Command,
			Options:        b.Options,
			Identity:       b.Identity,
			Directory:      b.Directory,
			Outdated:       m.changedDependencies(b, map[*batch]bool{}),
			Warning:        b.warning,
			TaskDirectory:  b.TaskDirectory,
			ArrayIndex:     command.SubmittedVariable(b.environment, "SLURM_ARRAY_TASK_ID"),
			JobID:          cmp.Or(b.latestJob, b.JobID),
			SubmittedIn:    b.job,
			Scripts:        b.Scripts,
			JobScript:      b.jobScript,
			HasOwnJobs:     b.hasOwnJobs,
			OverwritesLogs: b.overwritesLogs(),
			RetryCommand:   b.retryCommand(),
		}
	}
	return all
}

func (b *batch) status(s Scheduler, runs map[int]state.BatchRun) status.Batch {
	report := status.Batch{
		Number:      b.Number,
		Name:        cmp.Or(b.Name, b.Label),
		Named:       b.Name != "",
		Runtime:     b.Runtime,
		After:       []string{},
		Prefix:      b.prefix,
		Tasks:       b.size(),
		Dropped:     b.droppedCount,
		Done:        b.done,
		Failed:      b.failed,
		Cancelled:   b.size() - b.done - b.failed - b.unfinished(),
		Running:     len(runs),
		Submitted:   b.Submitted,
		SecondsLeft: b.secondsLeft(runs),

		KilledLeftovers: b.killed,
	}

	for _, p := range b.awaits {
		report.After = append(report.After, p.reference())
	}

	for _, r := range runs {
		if r.Stopping {
			report.Running--
			report.Stopping++
		}
	}

	report.State = b.state(report.Running)
	if b.settled && report.State != status.BatchBlocked {
		report.Finished = b.changed
	}

	if report.Cancelled > 0 && b.unfinished() == 0 {
		report.Reason = cmp.Or(b.cancelled, cancelledByUser)
	} else if b.held && !b.settled {
		report.Reason = "it was submitted in job " + b.job + "; to continue it in this job's environment, submit it again"
	} else if b.hasOwnJobs {
		report.Reason = b.jobReason()
	} else if s != nil && len(runs) == 0 && len(b.active) > 0 {
		newest := slices.Max(slices.Collect(maps.Keys(b.active)))
		report.Reason = s.UnrunnableReason(b.activeKey(newest))
	}

	return report
}

func (b *batch) state(running int) string {
	switch {
	case b.succeeded():
		return status.BatchDone
	case len(b.awaits) > 0 && b.cancelled == "" && b.settled:
		return status.BatchBlocked
	case b.settled && b.failed > 0:
		return status.BatchFailed
	case b.settled:
		return status.BatchCancelled
	case len(b.awaits) > 0:
		return status.BatchWaiting
	case running > 0 || len(b.storing) > 0:
		return status.BatchRunning
	}

	return status.BatchQueued
}

// secondsLeft assumes that the remaining tasks take as long as those that are done, and that
// as many run at a time as now.
func (b *batch) secondsLeft(runs map[int]state.BatchRun) float64 {
	if b.done == 0 || len(runs) == 0 {
		return 0
	}

	mean := b.seconds / float64(b.done)
	work := mean * float64(b.unfinished())
	for _, index := range slices.Sorted(maps.Keys(runs)) {
		work -= min(runs[index].Seconds, mean)
	}
	return max(work, 0) / float64(len(runs))
}

const (
	maxPage    = 5000    // tasks in a page
	maxScanned = 200_000 // tasks examined for a page, so that it does not hold up the loop
)

// Tasks returns a page of a batch's tasks, without their output, and the batch's number.
func (m *Machine) Tasks(s Scheduler, r TasksRequest) (page TasksPage, number int64, err error) {
	b, err := m.find(r.Batch)
	if err != nil {
		return page, 0, err
	}
	if r.From > b.items.Count && r.To != 0 {
		return page, 0, fmt.Errorf("batch %s has no task %d; it has %s, numbered from 1",
			b.reference(), r.From, units.Count(b.items.Count, "task"))
	}

	// A client that waits sees a cancelled task as finished, even while it is stopping.
	var runs map[int]state.BatchRun
	if !r.Finished {
		runs = runsOf(s, b)[b.Number]
	}

	if r.Earlier > 0 {
		page.Tasks = b.describeEarlier(r.From, r.Earlier, runs)
		return page, b.Number, nil
	}

	first := max(r.From, 1)
	last := min(cmp.Or(r.To, b.items.Count), b.items.Count)
	for page.Next = first; page.Next <= last; page.Next++ {
		t := b.task(page.Next)
		isStoring := b.storing[t.offset] && !b.settled
		if r.Finished && (b.isUnfinished(page.Next) || isStoring) {
			break
		}

		page.More = len(page.Tasks) == maxPage || page.Next-first == maxScanned
		if page.More {
			break
		}

		matchesFailed := t.state == failed || !r.Failed
		matchesOutput := !r.Output || t.state != done || t.offset != 0 || b.jobScript != "" || b.earlier[page.Next] != nil
		matchesStored := (t.state == done && t.offset != 0 && !b.storing[t.offset]) || !r.Stored
		isOmitted := (r.Failed || r.Output || r.Stored) && r.From != r.To && b.dropped.contains(page.Next)
		if matchesFailed && matchesOutput && matchesStored && !isOmitted {
			page.Tasks = append(page.Tasks, b.describe(page.Next, runs))
		}
	}

	if r.Output {
		for i := range page.Tasks {
			t := &page.Tasks[i]
			t.Earlier = len(b.earlierAttempts(t.Index, t.State == Running))
			b.addFiles(t)
		}
		m.markReusedLogs(b, page.Tasks)
	}

	return page, b.Number, nil
}

func (b *batch) addFiles(t *Task) {
	if b.hasFiles && !b.hasOwnJobs && (t.Attempts > 0 || t.State == Running) {
		t.Files = b.files(t)
	}
}

// describeEarlier returns one of a task's earlier attempts, or nothing if it has fewer.
func (b *batch) describeEarlier(index, position int, runs map[int]state.BatchRun) []Task {
	run, hasRun := runs[index]
	attempts := b.earlierAttempts(index, hasRun && !run.Stopping)
	if position > len(attempts) {
		return nil
	}

	t := b.describeAttempt(index, attempts[position-1])
	t.State = Failed
	b.addFiles(&t)
	return []Task{t}
}

func (b *batch) describeAttempt(index int, t task) Task {
	c := b.causes.get(t.cause)
	where := b.workers.get(t.worker)
	info := Task{
		Index:      index,
		Fields:     b.items.Row(index),
		State:      [...]string{Queued, Done, Failed}[t.state],
		Attempts:   int(t.attempts),
		Worker:     where.worker,
		Host:       where.host,
		Job:        where.job,
		PeakMemory: int64(t.peakKiB) << 10,
		Warning:    c.warning,
		Duration:   time.Duration(float64(t.seconds) * float64(time.Second)),
		ExitCode:   int(c.exitCode),
		Status:     c.status,
		Detail:     c.detail,
		Offset:     t.offset,
		Spill:      t.spill,
		Files:      where.logs,
	}

	if t.start > 0 {
		info.Started = time.UnixMicro(int64(t.start * 1e6))
	}
	return info
}

func (b *batch) describe(index int, runs map[int]state.BatchRun) Task {
	t := b.task(index)
	info := b.describeAttempt(index, t)
	if a := b.active[index]; a.job != nil {
		info.Job = b.jobName(a.job, index)
		if a.run != nil {
			info.Files = a.run.Logs
		}
	}

	if run, ok := runs[index]; ok {
		info.State = Running
		if run.Stopping {
			info.State = Stopping
		}

		info.Attempts = max(info.Attempts, run.Attempt-1)
		info.Host = run.Host
		info.Job = run.Job
		info.PeakMemory = 0
		info.Worker = run.Worker
		info.Started = run.Started
		info.Duration = time.Duration(run.Seconds * float64(time.Second))
	} else if b.dropped.contains(index) {
		info.State = Dropped
	} else if t.state == pending && !b.isUnfinished(index) {
		info.State = Cancelled
	}

	return info
}

// Items returns the items of the batch with the given name, or nil. They are never modified.
func (m *Machine) Items(name string) *ItemList {
	if b := m.byName[name]; b != nil {
		return b.items
	}
	return nil
}

// Definition returns a batch's command and a part of its items.
func (m *Machine) Definition(r DefinitionRequest) (*Definition, error) {
	b, err := m.find(r.Batch)
	if err != nil {
		return nil, err
	}

	items := b.Items
	rest := items.Rows[min(max(r.Offset, 0), len(items.Rows)):]
	items.Rows = rest[:min(len(rest), partSize)]

	return &Definition{
		Command:       b.Command,
		Runtime:       b.Runtime,
		Spec:          b.Spec,
		Identity:      b.Identity,
		JobID:         b.JobID,
		Items:         items,
		TotalBytes:    len(b.Items.Rows),
		ColumnNames:   b.ColumnNames,
		TaskDirectory: b.TaskDirectory,
	}, nil
}

// Admission is what admission plugins are told about a batch.
type Admission struct {
	Name, Label, Runtime string
	Spec                 []byte
	Tasks                int
	Options              Options
}

// Prefix returns the prefix of the batch's tasks as worker classes see it, without the batch's number.
func (a *Admission) Prefix() string { return prefixOf(&record.Batch{Name: a.Name, Label: a.Label}, 1) }

// Admission returns that for an existing batch.
func (m *Machine) Admission(reference string) (Admission, error) {
	b, err := m.find(reference)
	if err != nil {
		return Admission{}, err
	}
	return Admission{Name: b.Name, Label: b.Label, Runtime: b.Runtime, Spec: b.Spec, Tasks: b.size(), Options: b.Options}, nil
}

// HasID reports whether the SubmitRequest with an ID has created a batch.
func (m *Machine) HasID(id string) bool { return m.byID[id] != nil }

// ActiveKey returns the key of a task's current attempt, or "" if the scheduler has none.
func (m *Machine) ActiveKey(reference string, index int) (wire.Key, error) {
	b, err := m.find(reference)
	if err != nil {
		return "", err
	}
	if _, active := b.active[index]; active {
		return b.activeKey(index), nil
	}
	return "", nil
}
