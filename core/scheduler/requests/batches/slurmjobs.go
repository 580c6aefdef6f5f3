package batches

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/helper/wait"
)

const (
	// stepInterval is how often the driver looks at the batches. It calls Slurm much less often.
	stepInterval = 250 * time.Millisecond

	// stepTimeout is how long a request waits for Slurm. The driver continues after that.
	stepTimeout = 30 * time.Second
)

// JobSubmitter is implemented by clusters, which can reach Slurm.
type JobSubmitter interface {
	// PrepareJobScript reports whether a job script with options o goes to sbatch, and then adds the configuration to o.
	PrepareJobScript(o *batch.Options) (usesSbatch bool, err error)

	// CheckJobScript returns sbatch's reason if it would refuse the batch's first job, and otherwise "".
	CheckJobScript(ctx context.Context, b *batch.JobBatch) string

	// NewJobDriver returns a function that brings Slurm and the batches a step closer. Calls must not overlap.
	NewJobDriver(host JobHost) func(ctx context.Context) (hasMore bool)
}

// JobHost gives a driver access to the batches. Its methods fail once the scheduler is closing.
type JobHost interface {
	Batches(ctx context.Context) ([]batch.JobBatch, error)
	Update(ctx context.Context, change func(m *batch.Machine, now time.Time)) error

	// Sync returns nil once all updates are on disk.
	Sync(ctx context.Context) error
}

type jobHost struct{ *request.Scheduler }

func (h jobHost) Batches(ctx context.Context) (all []batch.JobBatch, err error) {
	err = h.NewCall(ctx).Change(func(l *loop.Loop) { all = l.Session().JobBatches() })
	return all, err
}

func (h jobHost) Update(ctx context.Context, change func(*batch.Machine, time.Time)) error {
	return h.NewCall(ctx).Change(func(l *loop.Loop) { change(l.Session().Batches(), l.Session().Now()) })
}

func (h jobHost) Sync(ctx context.Context) error {
	problem, err := awaitSync(h.NewCall(ctx))
	if problem != "" {
		return errors.New("its jobs stay on hold until they can be saved: " + problem)
	}
	return err
}

// startDriver starts the goroutine that serves the batches with their own jobs, unless it is running.
func (b *Batches) startDriver() {
	if b.hasDriver.CompareAndSwap(false, true) {
		b.scheduler.Background.Go(func() { b.drive(b.scheduler.Lifetime) })
	}
}

func (b *Batches) drive(ctx context.Context) {
	var step func(context.Context) bool
	var waiters []chan struct{}
	for delay := time.Duration(0); ; {
		select {
		case <-ctx.Done():
			return
		case waiter := <-b.stepRequests:
			waiters = append(waiters, waiter)
		case <-time.After(delay):
		}

		if submitter, ok := b.scheduler.Pools().(JobSubmitter); ok && step == nil { // a cluster starts its scheduler first
			step = submitter.NewJobDriver(jobHost{b.scheduler})
		}

		if step != nil && step(ctx) {
			delay = 0
			continue
		}

		for _, waiter := range waiters {
			close(waiter)
		}
		waiters = nil
		delay = stepInterval
	}
}

// updateJobs waits until the driver has acted on the changes so far, or for stepTimeout.
func (b *Batches) updateJobs(ctx context.Context) {
	if !b.hasDriver.Load() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()

	done := make(chan struct{})
	select {
	case b.stepRequests <- done:
	case <-ctx.Done():
	}

	select {
	case <-done:
	case <-ctx.Done():
	}
}

// StopJobs waits until the jobs of cancelled batches have left Slurm, or ctx is done. The next scheduler follows up the rest.
func (b *Batches) StopJobs(ctx context.Context) {
	for b.hasDriver.Load() {
		b.updateJobs(ctx)

		hasJobs, _ := request.Query(b.scheduler.NewCall(ctx), func(l *loop.Loop) bool { return machine(l).HasJobs() })
		if !hasJobs || wait.Sleep(ctx, stepInterval) != nil {
			return
		}
	}
}

// prepareJobScript returns an error if a job script was defined for another kind of cluster than its options select.
func prepareJobScript(c *request.Call, spec []byte, o *batch.Options) (err error) {
	path, _ := batch.JobScript(spec)
	if path == "" {
		return nil
	}

	usesSbatch := false
	if submitter, ok := c.Pools().(JobSubmitter); ok {
		usesSbatch, err = submitter.PrepareJobScript(o)
	}
	if err == nil && usesSbatch != batch.HasOwnJobs(spec) {
		return fmt.Errorf("a job script that moves to or from Slurm must be read again; pass --cluster, and %s with its arguments after --", path)
	}
	return err
}

// checkJobScript asks sbatch about a batch that replaces another or starts later, when a refusal would come too late.
func checkJobScript(c *request.Call, r *batch.SubmitRequest, items *batch.ItemList) (refusal string) {
	submitter, ok := c.Pools().(JobSubmitter)
	if !ok || !batch.HasOwnJobs(r.Spec) || items.Count == 0 {
		return ""
	}

	isResumed, _ := query(c, func(l *loop.Loop) (bool, error) { return machine(l).Items(r.Name) != nil, nil })
	if !r.Rerun && (isResumed || len(r.After) == 0) {
		return ""
	}

	b := &batch.JobBatch{Environment: r.Environment, Items: items}
	b.Spec = r.Spec
	b.Options = r.Options
	b.Directory = r.Directory
	return submitter.CheckJobScript(c.Ctx, b)
}

// checkRetriedScript asks sbatch about a retry's changes, which would otherwise stay with the batch after a refusal.
func checkRetriedScript(c *request.Call, r *batch.RetryRequest) (refusal string) {
	submitter, ok := c.Pools().(JobSubmitter)
	changed, _ := query(c, func(l *loop.Loop) (*batch.JobBatch, error) { return machine(l).ChangedJobBatch(r), nil })
	if !ok || changed == nil {
		return ""
	}
	return submitter.CheckJobScript(c.Ctx, changed)
}

// submitJobs lets the driver submit the jobs of a batch that has just got work, and adds the result to s.
// A new batch that sbatch refuses is deleted.
func (b *Batches) submitJobs(c *request.Call, s *batch.Submitted, isNew bool) error {
	if !s.Batch.HasOwnJobs {
		return nil
	}

	b.startDriver()
	b.updateJobs(c.Ctx)

	isGone := false
	err := c.Change(func(l *loop.Loop) {
		problem := machine(l).JobProblem(s.Batch.Number)
		isGone = problem.IsRefusal && isNew && machine(l).ForgetIfUnused(s.Batch.Number)
		if isGone || (problem.IsRefusal && machine(l).Settled([]string{fmt.Sprint(s.Batch.Number)})) {
			s.Refusal = problem.Text
		}
	})
	if err != nil {
		return err
	}
	if isGone {
		_, err = awaitSync(c)
		return err
	}

	all := []batch.Submitted{*s}
	err = describe(c, all)
	*s = all[0]
	return err
}

// cancelJobs lets the driver cancel the jobs of cancelled tasks, and warns if it cannot.
func (b *Batches) cancelJobs(c *request.Call, all []batch.Submitted) error {
	b.updateJobs(c.Ctx)
	return c.Read(func(l *loop.Loop) {
		for i := range all {
			if problem := machine(l).JobProblem(all[i].Batch.Number); problem.Text != "" && all[i].Batch.Stopping > 0 {
				all[i].Notes = append(all[i].Notes, "its jobs are cancelled once Slurm can be reached: "+problem.Text)
			}
		}
	})
}
