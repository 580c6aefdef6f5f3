package client

import (
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/wire"
)

// The scheduler may have registered the keys even though it returned an error.
func TestScatter_FailureReleasesKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		done := make(chan error, 1)
		go func() {
			_, err := c.Scatter(t.Context(), []Item{{Key: wire.StrKey("x"), Value: encodedInt(1), Nbytes: 8}}, nil, 1)
			done <- err
		}()

		f.request("ncores_running").response <- map[string]any{f.l.ContactAddress(): 1}
		f.request("update_data").response <- &wire.UpdateDataReply{Status: "OK"}

		f.request("update_data").response <- map[string]any{"status": "uncaught-error", "text": "no"}
		if err := <-done; err == nil {
			t.Error("the scatter succeeded")
		}
		if m := receive[*wire.ClientReleasesKeys](t, s); len(m.Keys) != 1 || m.Keys[0] != wire.StrKey("x") {
			t.Errorf("released %q", m.Keys)
		}
	})
}

func TestScatter_UploadsLargeValueOnceUnlessLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, _ := f.dial(Settings{DirectToWorkers: new(true)})
		done := make(chan error, 1)
		go func() {
			items := []Item{{Key: wire.StrKey("x"), Value: encodedInt(1), Nbytes: minPassedOn}}
			_, err := c.Scatter(t.Context(), items, nil, AllWorkers)
			done <- err
		}()

		// Nothing listens at the second address, and the turn of the first worker is restored for the second attempt.
		first := f.l.ContactAddress()
		for _, holders := range [][]string{{}, {first}} {
			running := f.request("ncores_running")
			c.mu.Lock()
			c.keys.scattered = 0
			c.mu.Unlock()
			running.response <- map[string]any{first: 1, "zzz://b:1": 1}

			for _, op := range []string{"update_data", "update_data", "replicate"} {
				f.request(op).response <- map[string]any{"status": "OK"}
			}
			f.request("who_has").response <- map[string]any{"x": holders}
		}

		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestScatter_KeepsGoTypesFromDaskWorkers(t *testing.T) {
	for goWorkers, want := range map[int]bool{1: false, 2: true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeScheduler(t)
			c, _ := f.dial(Settings{})
			typed := Item{Value: wire.Opaque{Raw: append(wire.AppendNote(nil, "type"), 1)}}

			keeps := make(chan bool, 1)
			go func() { keeps <- c.keepsTypes(t.Context(), []Item{typed}) }()

			f.request("ncores_running").response <- map[string]any{"a": 1, "b": 1}
			f.request("runtimes").response <- map[string]any{"runtimes": map[string]any{"go": map[string]any{"workers": goWorkers}}}
			if got := <-keeps; got != want {
				t.Errorf("with %d Go workers of 2: got %t", goWorkers, got)
			}
		})
	}
}
