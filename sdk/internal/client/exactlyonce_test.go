package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/wire"
)

func (c fakeCall) id() string {
	fields := c.msg.(*wire.UnknownMsg).Map
	lane, _ := fields.Field("gdask_lane")
	number, _ := fields.Field("gdask_number")
	return lane.Text() + string(number.Raw)
}

func TestLock_ReclaimedAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, stream := f.dialCounting(Settings{})
		locked := make(chan error, 1)
		go func() { locked <- c.MultiLock("a", "b").Lock(t.Context(), 1) }()

		acquire := f.request("multi_lock_acquire")
		got := wire.Opaque{Raw: []byte("\x91\xa1b")}
		acquire.response <- got

		if err := <-locked; err != nil {
			t.Fatal(err)
		}

		f.restart(stream, epoch("x", 3), &wire.ClientResumed{Known: true})
		claim := f.request("multi_lock_claim")
		if locks, _ := claim.msg.(*wire.UnknownMsg).Map.Field("locks"); claim.id() != acquire.id() ||
			string(locks.Raw) != string(got.Raw) {
			t.Errorf("request %q claims %q, want %q and %q", claim.id(), locks.Raw, acquire.id(), got.Raw)
		}
		claim.response <- true
	})
}

func TestQueue_AbandonsCancelledGet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, _ := f.dialCounting(Settings{})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() {
			_, err := c.Queue("q", 0).Get(ctx)
			done <- err
		}()
		f.request("queue_create").response <- true

		get := f.request("queue_get")
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("error %v", err)
		}
		get.response <- true

		abandon := f.request("coordination_abandon")
		if abandon.id() != get.id() || get.id() == "" {
			t.Errorf("request %q was abandoned, want %q", abandon.id(), get.id())
		}
		abandon.response <- true
	})
}
