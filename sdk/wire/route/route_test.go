package route

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

const scheduler, worker, never = "tcp://scheduler:1", "tcp://127.0.0.1:1", time.Hour

// A server responds to every request after a delay, with a worker's identity unless it is blocked.
type server struct {
	delay   time.Duration
	blocked bool
}

func (s server) serve(ctx context.Context, nc net.Conn) {
	defer nc.Close()

	var reply any = map[string]any{"id": "w"}
	if s.blocked {
		reply = wire.FailureOf(&hook.BlockedError{})
	}

	c, err := wire.NewConn(ctx, nc, wire.Settings{})
	for err == nil {
		_, err = c.Recv()
		if err != nil || wait.Sleep(ctx, s.delay) != nil {
			return
		}
		err = c.SendValue(reply)
	}
}

func withChooser(t *testing.T, servers map[string]server, test func(*testing.T, *Chooser)) {
	synctest.Test(t, func(t *testing.T) {
		var running sync.WaitGroup
		t.Cleanup(running.Wait)

		pool := wire.NewPool(func(_ context.Context, address string) (net.Conn, error) {
			here, there := net.Pipe()
			running.Go(func() { servers[address].serve(t.Context(), there) })
			return here, nil
		}, wire.Settings{}, 0)
		defer pool.Close()

		test(t, &Chooser{Pool: pool, Scheduler: scheduler, Go: func(f func()) bool {
			running.Go(f)
			return true
		}})
	})
}

func TestDirect_HealthyCluster(t *testing.T) {
	for name, servers := range map[string]map[string]server{
		"slow":             {scheduler: {delay: time.Second}, worker: {delay: 8 * time.Second}},
		"proxy blocked":    {scheduler: {blocked: true}},
		"identity blocked": {scheduler: {blocked: true}, worker: {blocked: true}},
	} {
		withChooser(t, servers, func(t *testing.T, c *Chooser) {
			if !c.Direct(t.Context(), worker, 1<<30) {
				t.Errorf("%s: a large transfer passes through the scheduler", name)
			}
		})
	}
}

func TestDirect_LimitsDetourBeforeFirstProbe(t *testing.T) {
	withChooser(t, map[string]server{worker: {delay: time.Second / 2}}, func(t *testing.T, c *Chooser) {
		for i, want := range []bool{false, false, true} {
			if got := c.Direct(t.Context(), worker, maxUnprobedBytes/2); got != want {
				t.Errorf("transfer %d is direct: %v", i, got)
			}
		}
	})
}

func TestDirect_AvoidsLossyScheduler(t *testing.T) {
	withChooser(t, nil, func(t *testing.T, c *Chooser) {
		c.Lossy = true
		if !c.Direct(t.Context(), worker, 1) {
			t.Error("the first value passes through the scheduler")
		}
	})
}

func TestWatch_SecondBrokenLinkAffectsAll(t *testing.T) {
	servers := map[string]server{"tcp://a:1": {delay: never}, "tcp://b:1": {delay: never}}
	withChooser(t, servers, func(t *testing.T, c *Chooser) {
		c.InCluster = true

		for i, address := range []string{"tcp://a:1", "tcp://a:1", "tcp://b:1"} {
			err := c.Watch(t.Context(), address, func(ctx context.Context) error { return wait.Sleep(ctx, never) })
			if !errors.Is(err, ErrBroken) || c.Direct(t.Context(), address, 1) {
				t.Errorf("%s is still direct after %v", address, err)
			}
			if got := c.Direct(t.Context(), "tcp://other:1", 1); got != (i < 2) {
				t.Errorf("after failure %d, other workers are direct: %v", i, got)
			}
		}
	})
}
