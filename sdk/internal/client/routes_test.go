package client

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/sdk/wire"
)

func TestScatter_BroadcastsOneCopyThroughScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, _ := f.dial(Settings{DirectToWorkers: new(false)})
		done := make(chan error, 1)
		go func() {
			_, err := c.Scatter(t.Context(), []Item{{Key: wire.StrKey("x"), Value: encodedInt(1)}}, nil, AllWorkers)
			done <- err
		}()

		f.request("ncores_running").response <- map[string]any{"tcp://a:1": 1, "tcp://b:1": 1}
		for _, op := range []string{"scatter", "update_data", "replicate"} {
			f.request(op).response <- map[string]any{"status": "OK"}
		}
		f.request("who_has").response <- map[string]any{"x": []string{"tcp://a:1", "tcp://b:1"}}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestGather_UnsendableResultThroughScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{DirectToWorkers: new(false)})
		futures := c.FuturesOf([]wire.Key{wire.StrKey("x")})
		s.send(t, f.inMemory("x"))

		done := make(chan error, 1)
		go func() {
			_, err := futures[0].Result(t.Context())
			done <- err
		}()

		for range maxSchedulerFetches + 1 {
			f.request("gather").response <- map[string]any{"status": "error"}
			f.request("who_has").response <- map[string]any{"x": []string{f.l.ContactAddress()}}
		}
		f.request("gather").response <- map[string]any{"status": "error"}

		if err := <-done; err == nil || !strings.Contains(err.Error(), "cannot read the result") {
			t.Errorf("got %v", err)
		}
	})
}

func TestGather_LostResultWithoutKnownWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		key := wire.StrKey("x")
		futures := c.FuturesOf([]wire.Key{key})
		s.send(t, &wire.KeyInMemory{Key: key})

		done := make(chan error, 1)
		go func() {
			_, err := futures[0].Result(t.Context())
			done <- err
		}()

		for range 2 {
			f.request("gather").response <- map[string]any{"status": "error"}
		}
		synctest.Wait()
		if len(done) > 0 {
			t.Fatalf("the client did not wait for the result to be recomputed: %v", <-done)
		}

		s.send(t, &wire.KeyInMemory{Key: key})
		f.request("gather").response <- dataReply("x", 1)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
