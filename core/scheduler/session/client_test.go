package session

import (
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

func TestClientGrace_ExcludesSuspension(t *testing.T) {
	h := newHarness(t, Config{ClientGrace: time.Minute})
	c, conn := h.connect("c")
	h.ClientDisconnected(c, conn, false)

	h.tickAfter(time.Hour)
	if h.Client("c") == nil {
		t.Error("the suspension counted against the client")
	}

	h.run(2 * time.Minute)
	if h.Client("c") != nil {
		t.Error("the client outlasts its grace period")
	}
}

func TestConfirmMessages_OnlyAfterSyncOnSameConnection(t *testing.T) {
	h := newHarness(t, Config{Journaled: true})
	h.Recover(wire.Epoch{Cluster: "a", Number: 1}, Saved{State: new(record.State)})

	c, old := h.connect("c")
	h.ConfirmMessages(c, old, nil)
	_, current := h.connect("c")
	h.ClientDisconnected(c, old, false)
	h.ConfirmMessages(c, current, nil)

	_, afterSync := h.Commit()
	if len(current.sent) > 0 {
		t.Fatalf("sent %v before the sync", current.sent)
	}

	for _, fn := range afterSync {
		fn()
	}
	if len(old.sent) != 0 || len(current.sent) != 1 {
		t.Errorf("sent %d replies on the old connection and %d on the current one, want 0 and 1", len(old.sent), len(current.sent))
	}
}

func TestClientTTL_WaitsForPausedWorker(t *testing.T) {
	for name, isPaused := range map[string]bool{"paused": true, "running": false} {
		t.Run(name, func(t *testing.T) {
			h := newHarness(t, Config{ClientTTL: 30 * time.Second})
			w, _ := h.join(&wire.RegisterWorker{Address: "tcp://w:1", Status: "running", NThreads: 1})
			conn := new(fakeConn)
			h.AddClient(&wire.RegisterClient{Client: "c", Worker: w.Address}, Origin{GDask: true}, conn)

			for range 40 {
				if !isPaused {
					w.SetLastSeen(h.Now())
				}
				h.run(time.Second)
			}

			if isKept := conn.closes == 0; isKept != isPaused {
				t.Errorf("the silent client keeps its connection: %v, want %v", isKept, isPaused)
			}
		})
	}
}

func TestClientGrace_WaitsForPausedWorker(t *testing.T) {
	for _, pause := range []int{0, 60} {
		h := newHarness(t, Config{ClientGrace: 30 * time.Second, GDaskWorkerTTL: 5 * time.Minute})
		w, _ := h.join(&wire.RegisterWorker{Address: "tcp://w:1", Status: "running", NThreads: 1})
		conn := new(fakeConn)
		c := h.AddClient(&wire.RegisterClient{Client: "c", Worker: w.Address}, Origin{GDask: true}, conn)
		h.ClientDisconnected(c, conn, false)

		for second := range 70 {
			if second >= pause {
				w.SetLastSeen(h.Now())
			}
			h.run(time.Second)
		}

		if isKept := h.clients["c"] != nil; isKept != (pause > 0) {
			t.Errorf("after a pause of %d s, the client is kept: %v", pause, isKept)
		}
	}
}

func TestClientGrace_LongerAtNewAddress(t *testing.T) {
	for address, want := range map[string]time.Duration{"": restoredGrace, "tcp://elsewhere:1": relocatedGrace} {
		h := newHarness(t, Config{ClientGrace: time.Second})
		conn := new(fakeConn)
		c := h.AddClient(&wire.RegisterClient{Client: "c"}, Origin{GDask: true}, conn)
		h.ClientDisconnected(c, conn, false)
		c.restored = true
		h.coordination.address = address

		if got := h.keptFor(c); got != want+time.Second {
			t.Errorf("at %q: kept for %v, want %v", address, got, want)
		}
	}
}

func TestClientGrace_OutlastsSilenceAfterCommPluginExit(t *testing.T) {
	h := newHarness(t, Config{ClientGrace: 10 * time.Second})
	h.CommPluginExited()
	for _, want := range []time.Duration{relocatedGrace, 10 * time.Second} { // the second connection ends much later
		c, conn := h.connect(want.String())
		h.ClientDisconnected(c, conn, false)
		if got := h.keptFor(c); got != want+time.Second {
			t.Errorf("kept for %v, want %v", got, want)
		}
	}
}
