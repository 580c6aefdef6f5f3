package simulation

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

// runawayTask controls the one task of a simulation that does not end by itself.
type runawayTask struct {
	started, released chan struct{}
	hasStarted        atomic.Bool
	process           *process // set before started is closed
}

// endless ignores cancellation. Only its first run waits, or faults could spread it over all threads.
var endless = gdask.Func[int]("endless", func(ctx context.Context) int {
	if r := current.Load().runawayTask.Load(); !r.hasStarted.Swap(true) {
		_, r.process = processOf(ctx)
		close(r.started)
		<-r.released
	}
	return 0
})

// runaway cancels a task that keeps its thread, and then needs the results of others. One has the same key, and is refused.
func (u *user) runaway() {
	r := &runawayTask{started: make(chan struct{}), released: make(chan struct{})}
	if !u.runawayTask.CompareAndSwap(nil, r) {
		return
	}
	defer close(r.released)

	c := u.client.Client
	cancelled := keep(u, endless.With(gdask.Options{Key: "runaway"}).Submit(c))
	select {
	case <-r.started:
	case <-time.After(workloadTime): // a fault has cost the submission
		return
	}

	cancelled.Cancel()
	u.maybeSleep()

	again := u.submit(c, "runaway", 1)
	var others []*gdask.Future[int]
	for i := range 10 {
		others = append(others, u.submit(c, fmt.Sprintf("after-runaway-%d.", i), i))
	}
	for i, f := range others {
		u.expect(guaranteeBusyThread, f, mix(i))
	}

	_, err := again.Result(u.ctx)
	if err != nil && strings.Contains(err.Error(), "could write the same files") {
		return
	}
	overlaps := !r.process.isDead.Load()
	if u.succeeded(guaranteeOverlap, again.Key(), err) && overlaps && !u.mayHaveCost(u.start, repeatedRuns, lostSubmissions, unknownRuns) {
		u.fail(guaranteeOverlap, again.Key(), "%s of %s started while its earlier run was in progress", again.Key(), u.name)
	}
}

// overrunning ignores its context. Its first run takes d, and later ones report whether that is still in progress.
var overrunning = gdask.Func[bool]("overrunning", func(ctx context.Context, id int, d time.Duration) bool {
	w, p := processOf(ctx)
	first := withModel(w.checker, func(m *model) *overrun {
		if m.overruns[id] == nil {
			m.overruns[id] = &overrun{process: p, end: time.Now().Add(d)}
			return nil
		}
		return m.overruns[id]
	})

	if first == nil {
		sleep(d)
		return false
	}
	return time.Now().Before(first.end) && !first.process.isDead.Load()
})

// overrun is the first run of such a task.
type overrun struct {
	process *process
	end     time.Time
}

// overrun runs a key or its function again, after a timeout or a cancellation, while its first run continues.
func (u *user) overrun() {
	c := u.client.Client
	id := u.newID()
	options := gdask.Options{Key: fmt.Sprintf("overrun-%d.", id)}
	d := 5 * u.duration()

	excuses := []cost{repeatedRuns, lostSubmissions}
	if u.either() {
		options.Timeout = max(d/2, time.Second)
		options.Retries = 1
	} else {
		excuses = append(excuses, unknownRuns)
		cancelled := keep(u, overrunning.With(options).Submit(c, id, d))
		u.maybeSleep()
		cancelled.Cancel()
		u.maybeSleep()
		if u.either() {
			options.Key = fmt.Sprintf("overrun-%d.", u.newID())
		}
	}

	f := keep(u, overrunning.With(options).Submit(c, id, d))
	overlaps, err := f.Result(u.ctx)
	if u.succeeded(guaranteeOverlap, f.Key(), err, repeatedRuns) && overlaps && !u.mayHaveCost(u.start, excuses...) {
		u.fail(guaranteeOverlap, f.Key(), "%s of %s started while its earlier run was in progress", f.Key(), u.name)
	}
}
