package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

// crasher kills its worker after d, and has another one started.
var crasher = gdask.Func[int]("crasher", func(ctx context.Context, d time.Duration) (int, error) {
	w, p := processOf(ctx)
	if d > 0 {
		sleep(d)
	}

	// The worker may still be starting, or another fault may be removing it.
	for ctx.Err() == nil && !w.crashWorker(p) {
		sleep(10 * time.Millisecond)
	}

	<-ctx.Done()
	return 0, ctx.Err()
})

// crashWorker replaces the worker in p, and reports whether it was available for a fault.
func (w *world) crashWorker(p *process) bool {
	w.mu.Lock()
	i := slices.IndexFunc(w.workers, func(r *runningWorker) bool { return r.process == p })
	if i < 0 {
		w.mu.Unlock()
		return false
	}
	victim := w.workers[i]
	w.workers = slices.Delete(w.workers, i, i+1)
	w.mu.Unlock()

	w.logFault("a task crashes %s", p.name)
	w.allow(lossNoticed, lostValues, lostActors, repeatedRuns)
	p.kill()
	victim.nanny.stop()

	w.pending.Go(func() { _ = victim.Stop(context.Background(), "worker-replaced") })
	w.pending.Go(func() {
		sleep(3 * time.Second) // meanwhile, its tasks move to the same workers
		w.startWorker(4)
	})
	return true
}

// crashing submits a task that crashes its workers among healthy ones. It does so once per run, since starting
// workers takes most of a run's CPU time.
func (u *user) crashing() {
	if u.hasCrashingTask.Swap(true) {
		return
	}

	bad := keep(u, crasher.Submit(u.client.Client, pick(u.rng, 0, u.duration())))
	var ids []int
	var healthy []*gdask.Future[int]
	for range 8 {
		id := u.newID()
		ids = append(ids, id)
		healthy = append(healthy, keep(u, node.Submit(u.client.Client, id, 4*time.Second)))
	}

	_, err := bad.Result(u.ctx)
	if !errors.As(err, new(*gdask.KilledWorkerError)) {
		u.succeeded(guaranteeCrash, bad.Key(), fmt.Errorf("got %w, want a KilledWorkerError", err))
	}
	for i, f := range healthy {
		u.expect(guaranteeCrash, f, ids[i])
	}
}
