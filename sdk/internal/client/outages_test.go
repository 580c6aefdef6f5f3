package client

import (
	"context"
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// interruptGet returns a queue whose get of "first" has timed out, and the unanswered confirmation.
func (f *fakeScheduler) interruptGet() (*Queue, fakeCall) {
	c, _ := f.dialCounting(Settings{})
	go func() {
		f.request("queue_create").response <- true
		f.request("queue_get").response <- map[string]any{"value": "first"}
	}()

	ctx, cancel := context.WithTimeout(f.t.Context(), time.Second)
	defer cancel()

	q := c.Queue("q", 0)
	if _, err := q.Get(ctx); !errors.Is(err, context.DeadlineExceeded) {
		f.t.Errorf("an unconfirmed get returned %v", err)
	}
	return q, f.request("coordination_confirm")
}

func TestQueue_ResumesUnconfirmedGet(t *testing.T) {
	for kept, want := range map[bool]string{true: "first", false: "second"} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeScheduler(t)
			q, confirmation := f.interruptGet()
			go func() {
				confirmation.response <- kept
				if !kept {
					f.request("queue_get").response <- map[string]any{"value": "second"}
					f.request("coordination_confirm").response <- true
				}
			}()

			e, err := q.Get(t.Context())
			if err != nil || e.Value.Text() != want {
				t.Errorf("got %q and %v, want %q", e.Value.Text(), err, want)
			}
		})
	}
}

func TestQueue_ReturnsUnclaimedItemBeforeClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		q, confirmation := f.interruptGet()
		closed := make(chan error, 1)
		go func() { closed <- q.c.Close(t.Context()) }()
		confirmation.response <- true

		put := f.request("queue_put")
		data, _ := put.msg.(*wire.UnknownMsg).Map.Field("data")
		put.response <- true
		if err := <-closed; err != nil || data.Text() != "first" {
			t.Errorf("returned %q: %v", data.Text(), err)
		}
	})
}

func TestClose_FreesLocksOfCutOffTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		f.waitForStatus(withLockGrace)
		c, s := f.dial(Settings{Worker: "tcp://a:1"})
		c.useLease()
		ctx, cancel := c.lease.Hold().Context(t.Context())
		defer cancel()

		_ = s.conn.Close()
		<-f.streams // never resumed
		<-ctx.Done()

		_ = c.Close(t.Context())
		receive[*wire.CloseClient](t, <-f.streams)
	})
}

func TestCall_RepeatsAfterConnectionTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newFakeScheduler(t).dial(Settings{})
		for op, want := range map[string]int{"set_metadata": 1 + maxDrops, "restart": 1, "run_function": 1} {
			calls := 0
			call := func() (wire.Opaque, error) {
				calls++
				return wire.Opaque{}, &net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}
			}

			_, err := c.deliver(t.Context(), operations[op], call)
			if err == nil || calls != want {
				t.Errorf("%s was sent %d times, want %d: %v", op, calls, want, err)
			}
		}
	})
}

func TestScatter_ReplacesLostWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, _ := f.dial(Settings{DirectToWorkers: new(false)})
		done := make(chan error, 1)
		go func() {
			_, err := c.Scatter(t.Context(), []Item{{Key: wire.StrKey("x"), Value: encodedInt(1)}}, nil, 1)
			done <- err
		}()

		f.request("ncores_running").response <- map[string]any{"tcp://a:1": 1, "tcp://b:1": 1}
		f.request("scatter").response <- map[string]any{"status": "uncaught-error", "text": "removed"}
		f.request("ncores_running").response <- map[string]any{"tcp://b:1": 1}
		f.request("scatter").response <- map[string]any{"status": "OK"}

		report := f.request("update_data")
		report.response <- map[string]any{"status": "OK"}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
