package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/worker"
)

const (
	// slowStopThreshold is how long to wait before logging which workers have not exited yet.
	slowStopThreshold = 2 * time.Second

	// killTimeout is the part of closeTimeout reserved for managers to kill workers that did
	// not exit.
	killTimeout = 5 * time.Second
)

// beginClosing marks the cluster as closing. It returns false if shutdown has already started.
func (a *agent) beginClosing() bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.status == closing || a.status == closed || a.status == failed {
		return false
	}
	a.status = closing
	return true
}

func (a *agent) stop(suspend bool) error {
	if a.beginClosing() {
		return a.shutDown(context.Background(), closed, suspend)
	}
	<-a.done
	return a.closeErr
}

// shutDown stops all components within closeTimeout and then sets the cluster's status.
func (a *agent) shutDown(ctx context.Context, finalStatus string, suspend bool) error {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()

	a.cancel()
	a.wg.Wait()
	if suspend && a.reloader != nil {
		a.reloader.observe(ctx) // the next process must know what has been tested
		a.reloader.saveHistory(ctx)
	}

	var withdrawErr error
	if a.withdraw != nil {
		withdrawErr = a.withdraw()
	}

	if a.journal != nil {
		a.journal.stopped.Store(true)
	}

	stopComponents := a.endSession
	if suspend {
		stopComponents = a.suspendSession
	}

	stopErr := stopComponents(ctx)
	pluginsErr := a.release(ctx, a.pluginSets()...)
	err := errors.Join(withdrawErr, stopErr, pluginsErr, a.versions.close())

	a.mu.Lock()
	onClose := a.onClose
	a.mu.Unlock()
	for _, release := range onClose {
		err = errors.Join(err, release(ctx))
	}

	if err != nil && a.options.Name != "" {
		err = fmt.Errorf("cluster %s: close: %w", a.options.Name, err)
	}

	a.mu.Lock()
	a.status = finalStatus
	a.closeErr = err
	a.mu.Unlock()

	a.changed.Notify()
	if a.releaseOutput != nil {
		a.releaseOutput()
	}

	close(a.done)
	return err
}

// endSession stops all workers and then the scheduler.
func (a *agent) endSession(ctx context.Context) error {
	a.scheduler.SkipRetirement()
	workersErr := a.stopWorkers(ctx, a.allPools())
	schedulerErr := a.scheduler.Close(ctx)
	return errors.Join(workersErr, schedulerErr)
}

// suspendSession leaves the journal and the jobs on other machines to the next process. The
// scheduler stops first, so that the exit of the local workers changes nothing in the journal.
func (a *agent) suspendSession(ctx context.Context) error {
	select {
	case <-a.scheduler.Done(): // a client's request to shut down came first
		if err := a.scheduler.Close(ctx); err == nil {
			return a.endSession(ctx)
		}
	default:
	}

	var localPools []*workerPool
	for _, p := range a.allPools() {
		if p.spec().onThisMachine() {
			localPools = append(localPools, p)
		} else {
			p.close()
		}
	}

	deathTimeout := cmp.Or(a.options.Worker.DeathTimeout, worker.DefaultDeathTimeout)
	schedulerErr := a.scheduler.Suspend(ctx, deathTimeout)
	workersErr := a.stopWorkers(ctx, localPools)
	return errors.Join(schedulerErr, workersErr)
}

// stopWorkers stops the workers of the pools concurrently, and waits for them and for the
// pools' goroutines.
func (a *agent) stopWorkers(ctx context.Context, pools []*workerPool) error {
	tasks := a.assignedTasks(ctx) // fetch first: the scheduler forgets workers once they leave
	for _, p := range pools {
		p.apply(pool.Close{Grace: closeTimeout - killTimeout}) //nolint:contextcheck // the calls are bound to the pool's lifetime
	}

	slow := time.NewTimer(slowStopThreshold)
	defer slow.Stop()

	// Leave time to abandon unresponsive managers.
	waitCtx, cancel := context.WithTimeout(ctx, closeTimeout-2*abandonAfter)
	defer cancel()

	for waitCtx.Err() == nil {
		changed := a.changed.Next()
		remaining := remainingWorkers(pools)
		if len(remaining) == 0 {
			break
		}

		select {
		case <-changed:
		case <-slow.C:
			a.logSlowWorkers(ctx, remaining, tasks)
		case <-waitCtx.Done():
		}
	}

	errs := []error{reportRemainingWorkers(pools)}
	for _, p := range pools {
		p.close()
		if m, ok := p.manager.(*localManager); ok {
			errs = append(errs, m.Close(ctx))
		}
	}
	return errors.Join(errs...)
}

func remainingWorkers(pools []*workerPool) (remaining []scaling.Worker) {
	for _, p := range pools {
		remaining = append(remaining, p.snapshot().Workers...)
	}
	return remaining
}

// reportRemainingWorkers returns an error listing the jobs that did not stop in time. It omits
// local workers, which Close kills.
func reportRemainingWorkers(pools []*workerPool) error {
	var errs []error
	for _, p := range pools {
		var jobs []string
		for _, w := range p.snapshot().Workers {
			jobs = append(jobs, fmt.Sprintf("%s (worker %s)", w.Job, w.Name))
		}

		if len(jobs) > 0 && !p.spec().isLocal() {
			errs = append(errs, fmt.Errorf("cluster manager %s did not stop these jobs in time: %s",
				p.spec().Manager, strings.Join(jobs, ", ")))
		}
	}
	return errors.Join(errs...)
}

// assignedTasks returns each worker's tasks, keyed by worker address. It returns nil if
// the scheduler does not respond within slowStopThreshold.
func (a *agent) assignedTasks(ctx context.Context) map[string][]string {
	ctx, cancel := context.WithTimeout(ctx, slowStopThreshold)
	defer cancel()
	return a.scheduler.Assigned(ctx)
}

// logSlowWorkers logs the workers that have not exited and the tasks they had when
// shutdown started. A task that ignores its context prevents its worker from exiting.
func (a *agent) logSlowWorkers(ctx context.Context, workers []scaling.Worker, tasks map[string][]string) {
	message := "waiting for workers to exit"
	var slow []string
	for _, w := range workers {
		text := w.Name
		if keys := tasks[w.Address]; len(keys) > 0 {
			text += " with " + strings.Join(keys, ", ")
			message = "waiting for workers to exit; tasks that ignore their context block shutdown"
		}
		slow = append(slow, text)
	}

	args := []any{"workers", slow}
	if end, ok := ctx.Deadline(); ok {
		args = append(args, "at-most", time.Until(end).Round(time.Second))
	}
	a.log.Warn(message, args...)
}
