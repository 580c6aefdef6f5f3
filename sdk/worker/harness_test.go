package worker

import (
	"context"
	"testing"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// scheduler is a fake scheduler that can start workers.
type scheduler struct {
	*fakescheduler.Scheduler
	t *testing.T
}

func newScheduler(t *testing.T) scheduler {
	t.Helper()
	set, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}
	return scheduler{fakescheduler.New(t, set, "tcp://127.0.0.1:0"), t}
}

// start starts a worker of class c and stops it when the test finishes.
func (s scheduler) start(c *Class, o StartOptions) *Running {
	s.t.Helper()

	o.Scheduler = s.Address
	o.LocalDirectory = s.t.TempDir()
	o.Security.AllowUnauthenticated = !peeruid.IdentifiesTCP() // the fake scheduler has no token
	ctx, cancel := context.WithTimeout(s.t.Context(), fakescheduler.Timeout)
	defer cancel()

	r, err := c.Start(ctx, o)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { stop(s.t, r) })
	return r
}

func stop(t *testing.T, r *Running) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), fakescheduler.Timeout)
	defer cancel()

	if err := r.Stop(ctx, "test"); err != nil {
		t.Error(err)
	}
}
