package simulation

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

// runawayTask controls the one task of a simulation that does not end by itself.
type runawayTask struct {
	started, released chan struct{}
	hasStarted        atomic.Bool
}

// endless ignores cancellation. Only its first run waits, or faults could spread it over all threads.
var endless = gdask.Func[int]("endless", func() int {
	if r := current.Load().runawayTask.Load(); !r.hasStarted.Swap(true) {
		close(r.started)
		<-r.released
	}
	return 0
})

// runaway cancels a task that keeps its thread, and then needs the results of others, one of them under the same key.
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
	var dependents []*gdask.Future[int]
	for i := range 10 {
		dependents = append(dependents, u.submit(c, fmt.Sprintf("after-runaway-%d.", i), i, again))
	}
	for i, f := range dependents {
		u.expect(guaranteeBusyThread, f, mix(i, 1))
	}
}
