package actor

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/actorcall"
	"github.com/gdask/gdask/sdk/wire/route"
)

func identity(id string) func(wire.Opaque) any {
	return func(wire.Opaque) any { return map[string]any{"id": id, actorcall.IdentityField: true} }
}

// proxyTo responds like a scheduler that reaches a worker with the ID "w".
func proxyTo(execute func(wire.Opaque) any) func(wire.Opaque) any {
	return func(o wire.Opaque) any {
		m, _ := o.Field("msg")
		if op, _ := m.Field("op"); op.Text() == "identity" {
			return identity("w")(m)
		}
		return execute(m)
	}
}

func TestCall_RunsOnceWhenLinkIsCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var replies actorcall.Replies
		var runs atomic.Int32
		execute := func(o wire.Opaque) any {
			return replies.Once(&wire.UnknownMsg{Map: o}, func() any { return okay(int(runs.Add(1))) })
		}

		silentAfterRun := func(handle func(wire.Opaque) any) func(wire.Opaque) any {
			return func(o wire.Opaque) any {
				reply := handle(o)
				if runs.Load() == 0 {
					return reply
				}

				<-time.After(time.Hour)
				return nil
			}
		}

		n := &fakeNetwork{t: t, response: map[string]func(wire.Opaque) any{
			worker + " identity":      silentAfterRun(identity("w")),
			worker + " actor_execute": silentAfterRun(execute),
			scheduler + " proxy":      proxyTo(execute),
			scheduler + " who_has":    holders(worker),
		}}

		o, err := n.call()
		if err != nil || string(o.Raw) != "\x01" || runs.Load() != 1 {
			t.Errorf("got %q, %v after %d runs", o.Raw, err, runs.Load())
		}
	})
}

func TestCall_ChoosesRouteWithoutWaiting(t *testing.T) {
	for name, test := range map[string]struct {
		id     string // of the server at the worker's address
		direct bool
	}{
		"reachable":      {"w", true},
		"another server": {"other", false},
		"dropped":        {"", false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				execute := func(wire.Opaque) any { return okay(1) }
				n := &fakeNetwork{t: t, closed: map[string]bool{worker: test.id == ""}}
				n.response = map[string]func(wire.Opaque) any{
					worker + " identity":      identity(test.id),
					worker + " actor_execute": execute,
					scheduler + " proxy":      proxyTo(execute),
				}

				var probes sync.WaitGroup
				c := n.caller()
				c.Router = &route.Chooser{Pool: c.Pool, Scheduler: scheduler, Go: func(f func()) bool {
					probes.Go(f)
					return true
				}}

				for range 2 {
					start := time.Now()
					_, err := c.Do(t.Context(), &Call{Ref: Ref{Key: k, Address: worker}, Method: "Add"})
					if err != nil || time.Since(start) > 0 {
						t.Errorf("got %v after %v", err, time.Since(start))
					}
					probes.Wait()
				}

				if c.Router.Direct(t.Context(), "tcp://second", 0) != test.direct {
					t.Error("the outcome does not apply to other workers")
				}

				_ = c.Pool.Close()
				n.wg.Wait()
				if slices.Contains(n.requested, worker+" actor_execute") != test.direct {
					t.Errorf("requests: %q", n.requested)
				}
			})
		})
	}
}
