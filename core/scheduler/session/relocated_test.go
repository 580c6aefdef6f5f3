package session

import (
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestClientGrace_LongerAtNewAddress(t *testing.T) {
	for address, want := range map[string]time.Duration{"": restoredGrace, "tcp://elsewhere:1": relocatedGrace} {
		h := newHarness(t, Config{ClientGrace: time.Second})
		link := new(fakeLink)
		c := h.AddClient(&wire.RegisterClient{Client: "c"}, Origin{GDask: true}, link)
		h.ClientDisconnected(c, link, false)
		c.restored = true
		h.coordination.address = address

		if got := h.keptFor(c); got != want+time.Second {
			t.Errorf("at %q: kept for %v, want %v", address, got, want)
		}
	}
}
