package batch

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// The attempts of a batch that has its own jobs are Slurm jobs. A driver outside the machine asks it for [JobBatch]es,
// calls Slurm, and reports back. Two rules keep a task from running twice, and from counting as done without proof:
//
//   - A job is submitted on hold, and released only once the journal has it. Any other job never runs.
//   - An attempt ends only when Slurm says so, or no longer knows it. In that case, only a user can run the task again.

const (
	// maxJobs limits the jobs of a list that are in Slurm at a time, unless the batch has its own limit.
	maxJobs = 1000

	// maxNextJobs keeps a long list from delaying other batches and cancellations.
	maxNextJobs = 50
)

// job is a Slurm job or array with active attempts.
type job struct {
	record.BatchJob
	isReleased bool
	active     int    // number of attempts
	reason     string // why its pending tasks may never start, as of the latest report
}

// A JobBatch is what the driver needs to know about a batch. It shares nothing that the machine modifies.
type JobBatch struct {
	record.Batch
	Environment  []byte
	Items        *ItemList
	MeanDuration time.Duration // of the tasks that are done
	Problem      JobProblem    // as last reported

	Jobs     []Job
	Next     []record.BatchJob // to submit; only Tasks and Limit are set
	IsPaused bool              // Next is empty even if tasks are waiting
}

// A Job is a Slurm job or array that the journal has, or is about to have.
type Job struct {
	record.BatchJob
	IsReleased bool
	Active     []JobTask
}

// A JobTask is an attempt that has not ended.
type JobTask struct {
	Index    int
	Name     string // in Slurm, such as 12 or 12_3
	Stopping bool   // it must be cancelled

	// These describe the attempt before it, if there was one.
	LastAttempt int
	LastLogs    [2]string
}

// A JobReport is what Slurm says about an attempt.
type JobReport struct {
	Index  int
	Reason string // why it may never start, if it is pending

	Host     string
	Started  time.Time // zero if it is pending, or never ran
	Duration time.Duration
	Logs     [2]string

	HasEnded       bool
	Status, Detail string // as in wire.Outcome
	ExitCode       int
	IsFinal        bool // --retries does not apply to this failure
}

// A JobProblem is why the driver cannot serve a batch now. The zero value means that it can.
type JobProblem struct {
	Text      string
	IsRefusal bool // a user's own sbatch would have failed too, and submitted nothing
}

// watchJobs makes JobBatches return b at least once more.
func (m *Machine) watchJobs(b *batch) {
	if b.hasOwnJobs && !slices.Contains(m.withJobs, b) {
		m.withJobs = append(m.withJobs, b)
	}
}

// UsesSlurm reports whether the driver may have work.
func (m *Machine) UsesSlurm() bool { return len(m.withJobs) > 0 }

// HasJobs reports whether Slurm has tasks of any batch.
func (m *Machine) HasJobs() bool {
	return slices.ContainsFunc(m.withJobs, func(b *batch) bool { return len(b.jobs) > 0 })
}

// JobBatches returns the batches that have their own jobs, apart from those that [Machine.JobsAreOver] was called for.
func (m *Machine) JobBatches(mayStart bool) (all []JobBatch) {
	m.withJobs = slices.DeleteFunc(m.withJobs, func(b *batch) bool { return m.batches[b.Number] != b || !b.hasOwnJobs })
	for _, b := range m.withJobs {
		view := JobBatch{Batch: b.Batch, Environment: b.environment, Items: b.items, Problem: b.jobProblem, Jobs: b.describeJobs()}
		if b.done > 0 {
			view.MeanDuration = time.Duration(b.seconds / float64(b.done) * float64(time.Second))
		}

		view.IsPaused = !mayStart || b.unsynced > 0 || b.held
		if !view.IsPaused && b.unstarted() > 0 {
			view.Next = b.nextJobs()
		}
		all = append(all, view)
	}
	return all
}

// ChangedJobBatch returns what a retry would make of a batch that then has its own jobs, or nil if it changes none of them.
func (m *Machine) ChangedJobBatch(r *RetryRequest) *JobBatch {
	b, err := m.find(r.Batch)
	if err != nil || b.items.Count == 0 {
		return nil
	}

	view := &JobBatch{Batch: b.Batch, Environment: b.environment, Items: b.items}
	view.Options = *cmp.Or(r.Options, &b.Options)
	if r.Definition != nil {
		view.Spec = r.Definition.Spec
	}
	if r.ReplaceEnvironment {
		view.Environment = r.Environment
	}

	if !HasOwnJobs(view.Spec) || (r.Definition == nil && !r.ReplaceEnvironment && sameJobOptions(&view.Options, &b.Options)) {
		return nil
	}
	return view
}

func sameJobOptions(a, b *Options) bool {
	options := func(o *Options) []any {
		return []any{o.Threads, o.Memory, o.TimeLimit, o.Limit, o.Request.GPUs, o.Request.Partition, o.Request.Account, o.Request.Sbatch}
	}
	return reflect.DeepEqual(options(a), options(b))
}

// JobsAreOver reports that Slurm has no unrecorded job of a batch. It needs no attention until it changes.
func (m *Machine) JobsAreOver(id string) {
	m.withJobs = slices.DeleteFunc(m.withJobs, func(b *batch) bool { return b.ID == id && len(b.jobs) == 0 && b.unstarted() == 0 })
}

func (b *batch) isArray() bool { return len(b.items.Ranges) > 0 }

func (b *batch) jobName(j *job, index int) string {
	if b.isArray() {
		return j.ID + "_" + b.items.Row(index)[0]
	}
	return j.ID
}

func (b *batch) describeJobs() []Job {
	tasks := map[*job][]JobTask{}
	for _, index := range slices.Sorted(maps.Keys(b.active)) {
		a, t := b.active[index], b.task(index)
		tasks[a.job] = append(tasks[a.job], JobTask{
			Index:       index,
			Name:        b.jobName(a.job, index),
			Stopping:    a.stopping,
			LastAttempt: int(t.attempts),
			LastLogs:    b.workers.get(t.worker).logs,
		})
	}

	jobs := make([]Job, len(b.jobs))
	for i, j := range b.jobs {
		jobs[i] = Job{BatchJob: j.BatchJob, IsReleased: j.isReleased, Active: tasks[j]}
	}
	return jobs
}

// nextJobs returns one array for all waiting tasks, or else a job for each of the first ones.
func (b *batch) nextJobs() (next []record.BatchJob) {
	if b.isArray() {
		// Slurm applies a limit to one array, so the arrays divide the batch's. A new one waits for a share that is worth having.
		limit := b.Options.Limit
		for _, j := range b.jobs {
			limit -= min(j.active, cmp.Or(j.Limit, j.active))
		}
		if b.Options.Limit > 0 && limit < min(b.Options.Limit, b.unstarted()) {
			return nil
		}
		return []record.BatchJob{{Tasks: b.waitingTasks(b.unstarted()), Limit: max(limit, 0)}}
	}

	room := min(cmp.Or(b.Options.Limit, maxJobs)-len(b.active), b.unstarted(), maxNextJobs)
	if len(b.tasks)+len(b.jobs) == 0 { // if sbatch refuses the first job, it is spared the others
		room = min(room, 1)
	}

	for _, s := range b.waitingTasks(room) {
		for index := s.First; index <= s.Last; index++ {
			next = append(next, record.BatchJob{Tasks: []Span{{First: index, Last: index}}})
		}
	}
	return next
}

// waitingTasks returns the first tasks that are ready for an attempt. There must be that many. They stay ready.
func (b *batch) waitingTasks(count int) (tasks spanSet) {
	for _, index := range b.retryQueue {
		b.requeue(index)
	}
	b.retryQueue = nil

	for range count {
		tasks = tasks.add(b.nextIndex())
	}
	if len(tasks) > 0 {
		b.next = tasks[0].First
	}
	return tasks
}

// AddJob records a job that sbatch has accepted for one of JobBatch.Next. If it returns false, the batch is gone.
func (m *Machine) AddJob(now time.Time, id string, j record.BatchJob) bool {
	b := m.byID[id]
	if b == nil || !b.hasOwnJobs {
		return false
	}

	m.record(b, &record.BatchEvent{Time: now, Job: &j})
	return true
}

// ReleaseJob records that gdask no longer holds a job, so that it leaves a later hold by the user alone.
func (m *Machine) ReleaseJob(now time.Time, id, job string) {
	if b := m.byID[id]; b != nil {
		m.record(b, &record.BatchEvent{Time: now, Released: job})
	}
}

// applyToJobs is the part of apply that starts and ends the attempts of jobs.
func (m *Machine) applyToJobs(b *batch, e *record.BatchEvent) {
	if e.Job != nil {
		j := &job{BatchJob: *e.Job, active: CountTasks(e.Job.Tasks)}
		b.jobs = append(b.jobs, j)
		b.appendsLogs = j.Appends
		if b.isArray() || b.items.Count == 1 {
			b.latestJob = j.ID
		}

		for index := range spanSet(j.Tasks).all {
			number := b.addAttempt(index, b.serial(index), false)
			b.active[index] = attempt{serial: b.serial(index), number: number, job: j}
		}
		m.stopCancelled(b) // a user may have cancelled them while sbatch was running
	}
	if len(b.jobs) == 0 {
		return
	}

	for _, j := range b.jobs {
		j.isReleased = j.isReleased || j.ID == e.Released
	}
	for index := range spanSet(e.Withdrawn).all {
		m.release(b, index)
		b.requeue(index)
	}
	for i := range e.Attempts {
		m.release(b, e.Attempts[i].Index)
		b.requeue(e.Attempts[i].Index)
	}
}

func (b *batch) leaveJob(j *job) {
	j.active--
	if j.active == 0 {
		b.jobs = slices.DeleteFunc(b.jobs, func(other *job) bool { return other == j })
	}
}

// ReportJob records what Slurm says about the tasks of one of JobBatch.Jobs, in the order of their indexes.
func (m *Machine) ReportJob(now time.Time, id, job string, reports []JobReport) {
	b := m.byID[id]
	if b == nil {
		return
	}

	reason := ""
	var withdrawn spanSet
	for _, r := range reports {
		a := b.active[r.Index]
		if a.job == nil || a.job.ID != job {
			continue
		}

		reason = cmp.Or(reason, r.Reason)
		a.job.reason = reason
		a.run = nil
		if !r.Started.IsZero() {
			a.run = &r
		}
		b.active[r.Index] = a

		switch {
		case !r.HasEnded:
		case a.stopping && r.Started.IsZero() && r.Status != "":
			withdrawn = withdrawn.add(r.Index)
		default:
			m.finishJobTask(now, b, b.jobName(a.job, r.Index), &r)
		}
	}

	if withdrawn != nil {
		m.record(b, &record.BatchEvent{Time: now, Withdrawn: withdrawn})
	}
}

func (m *Machine) finishJobTask(now time.Time, b *batch, name string, r *JobReport) {
	current, isActive := b.active[r.Index]
	if !isActive {
		current.serial = b.serial(r.Index)
	}

	o := &wire.Outcome{Status: r.Status, Detail: r.Detail, ExitCode: r.ExitCode, Host: r.Host, Job: name}
	o.Task = wire.BatchTask{Index: r.Index, Serial: current.serial}
	if !r.Started.IsZero() {
		o.Start = float64(r.Started.Unix())
		o.Stop = o.Start + r.Duration.Seconds()
	}

	a := b.newAttempt("", o)
	a.Stdout = r.Logs[0]
	a.Stderr = r.Logs[1]
	switch {
	case r.Status == "":
		a.State = done
	case current.stopping:
	case r.IsFinal:
		a.State = failed
	default:
		b.countFailure(&a, 0)
	}
	m.recordAttempt(now, b, a)
}

// RefuseJob fails the tasks of one of JobBatch.Next, because sbatch will never accept it.
func (m *Machine) RefuseJob(now time.Time, id string, tasks []Span, reason string) {
	b := m.byID[id]
	if b == nil {
		return
	}

	for index := range spanSet(tasks).all {
		if _, isActive := b.active[index]; !isActive && b.isUnfinished(index) {
			m.finishJobTask(now, b, "", &JobReport{Index: index, Status: "not submitted", Detail: reason, ExitCode: 1, IsFinal: true})
		}
	}
}

// SetJobProblem replaces a batch's problem.
func (m *Machine) SetJobProblem(id string, p JobProblem) {
	if b := m.byID[id]; b != nil {
		b.jobProblem = p
	}
}

// JobProblem returns the problem of a batch.
func (m *Machine) JobProblem(number int64) JobProblem {
	if b := m.batches[number]; b != nil {
		return b.jobProblem
	}
	return JobProblem{}
}

// ForgetIfUnused deletes a batch of which Slurm has accepted nothing, and reports whether it did.
func (m *Machine) ForgetIfUnused(number int64) bool {
	b := m.batches[number]
	hasRun := func(l location) bool { return l.job != "" }
	if b == nil || len(b.jobs)+len(b.awaitedBy) > 0 || slices.ContainsFunc(b.workers.values, hasRun) {
		return false
	}

	b.cancelled = "sbatch refused it" // takes it off the machine's lists
	m.update(b)
	m.forget(b)
	return true
}

// jobRuns returns the attempts that are running or stopping, as of the latest report.
func (b *batch) jobRuns() map[int]state.BatchRun {
	runs := map[int]state.BatchRun{}
	for index, a := range b.active {
		if a.run == nil && !a.stopping {
			continue
		}

		run := state.BatchRun{Attempt: a.number, Job: b.jobName(a.job, index), Stopping: a.stopping}
		if a.run != nil {
			run.Host = a.run.Host
			run.Started = a.run.Started
			run.Seconds = a.run.Duration.Seconds()
		}
		runs[index] = run
	}
	return runs
}

// jobReason returns status.Batch.Reason.
func (b *batch) jobReason() string {
	if b.settled {
		return ""
	}

	reason := b.jobProblem.Text
	for _, j := range b.jobs {
		reason = cmp.Or(reason, j.reason)
	}
	return reason
}
