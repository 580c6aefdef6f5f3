// Package slurmjobs runs the batches whose tasks are Slurm jobs. The batch machine decides what to submit and keeps the
// record; see core/scheduler/batch/slurmjobs.go for the rules. This package makes the calls.
//
// Each step observes the jobs, submits new ones on hold, and then cancels or releases what the record says. A crash
// between any two calls is harmless, because the next driver derives the remaining ones from the record and from squeue.
package slurmjobs

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/requests/batches"
)

const (
	commandTimeout = time.Minute

	// maxListingDelay is how long a new job may be missing from squeue, whose output some sites cache.
	maxListingDelay = 2 * time.Minute
)

// commands are the calls of Slurm. Tests substitute a model.
type commands struct {
	Submit     func(s *slurm.Script, ctx context.Context, tag string) (id, cluster string, err error)
	List       func(s slurm.Site, ctx context.Context, since time.Time) ([]slurm.Job, error)
	Recall     func(s slurm.Site, ctx context.Context, ids []string) []slurm.Job
	Retention  func(s slurm.Site, ctx context.Context) time.Duration
	SetComment func(s slurm.Site, ctx context.Context, id, comment string) error
	Release    func(s slurm.Site, ctx context.Context, jobs string) error
	Cancel     func(s slurm.Site, ctx context.Context, jobs string) error
}

// A Driver serves the batches of one scheduler. It is not safe for concurrent use.
type Driver struct {
	host  batches.JobHost
	slurm commands
	now   func() time.Time

	queues  map[string]*queue      // by slurm.Site.Key
	batches map[string]*batchState // by ID, for those that the machine has returned last
}

// batchState is what the driver remembers about a batch. A restart may lose all of it.
type batchState struct {
	definition string   // identifies what the next two fields were computed from
	environ    []string // the submitter's
	clusters   string   // that its next job goes to

	failedAt  time.Time            // when a call for it last failed; the next one waits for a later listing
	problem   batch.JobProblem     // from that call
	unlisted  map[string]time.Time // when this driver submitted each job that no listing has had yet, by ID
	cancelled map[string]bool      // the names that it has cancelled since the latest listing
}

// New returns a driver that calls the real Slurm.
func New(host batches.JobHost) *Driver {
	return &Driver{
		host: host,
		slurm: commands{
			Submit: (*slurm.Script).Submit, List: slurm.Site.List, Recall: slurm.Site.Recall, Retention: slurm.Site.Retention,
			SetComment: slurm.Site.SetComment, Release: slurm.Site.Release, Cancel: slurm.Site.Cancel,
		},
		now:     time.Now,
		queues:  map[string]*queue{},
		batches: map[string]*batchState{},
	}
}

// Step does what is due, and reports whether more is due immediately.
func (d *Driver) Step(ctx context.Context) (hasMore bool) {
	all, err := d.host.Batches(ctx)
	if err != nil {
		return false
	}

	maps.DeleteFunc(d.batches, func(id string, _ *batchState) bool {
		return !slices.ContainsFunc(all, func(b batch.JobBatch) bool { return b.ID == id })
	})

	// All listings come before any change, so that each has the jobs that the machine has just returned.
	d.refreshQueues(ctx, all)

	hasChanged := false
	for i := range all {
		hasChanged = d.observe(ctx, &all[i]) || hasChanged
		hasMore = d.submit(ctx, &all[i]) || hasMore
	}

	// A user may have cancelled tasks meanwhile, which must not be released.
	if hasMore || hasChanged {
		if all, err = d.host.Batches(ctx); err != nil {
			return false
		}
	}

	for i := range all {
		d.control(ctx, &all[i])
		d.reportProblem(ctx, &all[i])
	}
	return hasMore
}

func (d *Driver) stateOf(b *batch.JobBatch) *batchState {
	s := d.batches[b.ID]
	if s == nil {
		s = &batchState{unlisted: map[string]time.Time{}, cancelled: map[string]bool{}}
		d.batches[b.ID] = s
	}

	if definition := digest([]any{b.Batch.Environment, b.Identity, b.Scripts, b.Options.Request}); definition != s.definition {
		s.definition = definition
		s.environ = environ(b)
		s.clusters = ""
		if b.Items.Count == 0 {
			return s
		}
		if script, err := Script(b, 1, 0); err == nil { // submit reports the error
			s.clusters = script.Clusters()
		}
	}
	return s
}

func (d *Driver) refreshQueues(ctx context.Context, all []batch.JobBatch) {
	for _, q := range d.queues {
		q.isInUse = false
		q.isFresh = false
	}

	for i := range all {
		b := &all[i]
		d.queueOf(b, d.stateOf(b).clusters)
		for _, j := range b.Jobs {
			d.queueOf(b, j.Cluster)
		}
	}

	for _, q := range d.queues {
		if q.isInUse {
			d.refresh(ctx, q)
		}
	}
}

// fail notes the error of a call, and reports whether there was one.
func (d *Driver) fail(b *batch.JobBatch, err error, isRefusal bool) bool {
	if err == nil {
		return false
	}

	s := d.stateOf(b)
	s.failedAt = d.now()
	s.problem = batch.JobProblem{Text: err.Error(), IsRefusal: isRefusal}
	if errors.Is(err, slurm.ErrNoID) { // the next listing has the job
		s.problem = batch.JobProblem{}
	}
	return true
}

// mayCall reports whether the driver knows what has become of all earlier calls for a batch.
func (d *Driver) mayCall(b *batch.JobBatch, q *queue) bool {
	return q.err == nil && q.listedAt.After(d.stateOf(b).failedAt)
}

func (d *Driver) reportProblem(ctx context.Context, b *batch.JobBatch) {
	s := d.stateOf(b)
	q := d.queueOf(b, s.clusters)
	if !s.problem.IsRefusal && q.listedAt.After(s.failedAt) { // a refusal stands until sbatch accepts a job
		s.problem = batch.JobProblem{}
	}

	problem := s.problem
	if q.err != nil {
		problem = batch.JobProblem{Text: q.err.Error(), IsRefusal: slurm.IsRefusal(q.err) && len(b.Jobs) == 0}
	}
	if problem != b.Problem {
		_ = d.host.Update(ctx, func(m *batch.Machine, _ time.Time) { m.SetJobProblem(b.ID, problem) }) // fails only during shutdown
	}
}

// submit submits the batch's next jobs, and reports whether Slurm has accepted any.
func (d *Driver) submit(ctx context.Context, b *batch.JobBatch) (hasSubmitted bool) {
	s := d.stateOf(b)
	q := d.queueOf(b, s.clusters)
	if b.IsPaused || !d.mayCall(b, q) {
		return false
	}

	// An earlier call may have submitted a job that the record lacks.
	isRecorded := func(listed *slurm.Job) bool {
		return slices.ContainsFunc(b.Jobs, func(j batch.Job) bool { return j.ID == listed.ID })
	}
	var strays []*slurm.Job
	q.tagged = slices.DeleteFunc(q.tagged, func(listed *slurm.Job) bool {
		isOwn := strings.HasPrefix(listed.Tag, tagPrefix(b))
		if isOwn && !isRecorded(listed) {
			strays = append(strays, listed)
		}
		return isOwn
	})

	for _, j := range b.Next {
		if !d.submitJob(ctx, b, j, &strays) {
			break
		}
		hasSubmitted = true
	}

	for _, stray := range strays {
		d.fail(b, d.call(ctx, d.slurm.Cancel, d.queueOf(b, stray.Cluster), stray.ID), false)
	}
	if len(b.Next)+len(b.Jobs) == 0 && d.mayCall(b, q) {
		_ = d.host.Update(ctx, func(m *batch.Machine, _ time.Time) { m.JobsAreOver(b.ID) }) // fails only during shutdown
	}
	return hasSubmitted
}

// submitJob submits and records one job, or takes it from strays. It reports whether it has succeeded.
func (d *Driver) submitJob(ctx context.Context, b *batch.JobBatch, j record.BatchJob, strays *[]*slurm.Job) bool {
	s := d.stateOf(b)
	script, err := Script(b, j.Tasks[0].First, j.Limit)
	isRefusal := err != nil
	if err == nil {
		makeLogDirectories(b, script)
		j.ID, j.Cluster, err = d.adoptOrSubmit(ctx, script, tagOf(b, script), strays)
		isRefusal = slurm.IsRefusal(err)
	}

	q := d.queueOf(b, s.clusters)
	q.actedAt = d.now()
	if d.fail(b, err, isRefusal) {
		if isRefusal && !slurm.IsTemporary(err) {
			_ = d.host.Update(ctx, func(m *batch.Machine, now time.Time) { m.RefuseJob(now, b.ID, j.Tasks, err.Error()) })
		} else if !isRefusal {
			q.expectChange(d.now(), 0)
		}
		return false
	}

	s.problem = batch.JobProblem{}
	s.unlisted[j.ID] = d.now()
	q = d.queueOf(b, j.Cluster)
	q.expectChange(d.now(), b.MeanDuration)
	describeJob(&j, b, script)

	isRecorded := false
	err = d.host.Update(ctx, func(m *batch.Machine, now time.Time) { isRecorded = m.AddJob(now, b.ID, j) })
	if err == nil && !isRecorded {
		d.fail(b, d.call(ctx, d.slurm.Cancel, q, j.ID), false)
	}
	return isRecorded
}

func (d *Driver) adoptOrSubmit(ctx context.Context, script *slurm.Script, tag string, strays *[]*slurm.Job) (id, cluster string, err error) {
	if i := slices.IndexFunc(*strays, func(j *slurm.Job) bool { return j.Tag == tag }); i >= 0 {
		j := (*strays)[i]
		*strays = slices.Delete(*strays, i, i+1)
		return j.ID, j.Cluster, nil
	}

	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	return d.slurm.Submit(script, ctx, tag)
}
