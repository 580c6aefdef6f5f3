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
