package hostwatch

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/helper/tcpsocket"
)

// stoppedPeer returns a host whose process accepts no connections, after a first probe.
func stoppedPeer(t *testing.T) (*Host, net.Listener) {
	t.Helper()

	ln, err := tcpsocket.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })

	stream, _ := net.Pipe()
	h := &Host{Stream: stream, Address: "tls://" + ln.Addr().String()}
	t.Cleanup(h.Close)
	h.Probe(t.Context())
	return h, ln
}

func TestHost_WeighsEvidence(t *testing.T) {
	fullWindow := tcpsocket.State{Silent: time.Hour, Pending: true}
	for name, tt := range map[string]struct {
		state                                  tcpsocket.State
		heartbeat                              time.Duration
		unknown, direct, gone, firewall, alive bool
	}{
		"kernel answers":          {direct: true, gone: true, alive: true},
		"kernel is silent":        {direct: true, state: tcpsocket.State{Silent: time.Hour}},
		"one-way cut":             {direct: true, state: tcpsocket.State{Retrying: true}},
		"full window":             {direct: true, state: fullWindow, alive: true},
		"full window, gone":       {direct: true, state: fullWindow, gone: true},
		"proxy, stopped":          {alive: true},
		"proxy, gone":             {gone: true},
		"proxy, firewall":         {gone: true, firewall: true, alive: true},
		"proxy, no heartbeat due": {gone: true, heartbeat: 2 * time.Hour, alive: true},
		"relayed, stopped":        {direct: true, unknown: true, alive: true},
		"relayed, gone":           {direct: true, unknown: true, gone: true},
	} {
		t.Run(name, func(t *testing.T) {
			h, ln := stoppedPeer(t)
			h.Close()
			h.last = time.Time{}
			h.Direct = tt.direct
			if tt.firewall {
				h.Reachable = false
			}
			if tt.gone {
				_ = ln.Close()
			}

			start := time.Now()
			h.update(t.Context(), tt.state, !tt.unknown, start.Add(-time.Hour), tt.heartbeat)
			if alive := !h.last.Before(start); alive != tt.alive {
				t.Errorf("alive = %v, want %v", alive, tt.alive)
			}
		})
	}
}

func TestHost_DatesSilenceBetweenRareCalls(t *testing.T) {
	for _, direct := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const heartbeat = 6 * time.Second
			h := &Host{Direct: direct, Reachable: true}
			heard := time.Now()
			h.update(t.Context(), tcpsocket.State{}, true, heard, heartbeat)

			<-time.After(heartbeat + 4*time.Second)
			h.update(t.Context(), tcpsocket.State{Silent: 4 * time.Second, Retrying: direct}, true, heard, heartbeat)
			if got := h.last.Sub(heard); got != heartbeat {
				t.Errorf("direct = %v: last sign after %v, want %v", direct, got, heartbeat)
			}
		})
	}
}

func TestProbe_ReusesConnection(t *testing.T) {
	h, _ := stoppedPeer(t)
	first := h.probe
	h.Probe(t.Context())
	if first == nil || h.probe != first {
		t.Errorf("probed with %v, then with %v", first, h.probe)
	}
}
