package scheduler

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/gobwas/ws"

	"github.com/gdask/gdask/sdk/comm"
)

// openLivePage opens the live WebSocket and returns a function that waits for the next snapshot.
func openLivePage(t *testing.T, s *Scheduler) func() (string, error) {
	t.Helper()

	conn, buffered, _, err := ws.Dialer{NetDial: dialTCP}.Dial(t.Context(),
		"ws"+strings.TrimSuffix(s.DashboardLink(), "status")[len("http"):]+"json/live")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })

	if buffered == nil {
		buffered = bufio.NewReader(conn)
	}

	return func() (string, error) {
		for {
			if h, err := ws.ReadHeader(buffered); err != nil || h.Length > 0 {
				text, readErr := io.ReadAll(io.LimitReader(buffered, h.Length))
				return string(text), errors.Join(err, readErr)
			}
		}
	}
}

func TestLivePages_PushUntilClose(t *testing.T) {
	useSockets(t)
	shared := start(t, overWebsockets(t, "ws"))
	_, hostPort := comm.Split(shared.Address(), "")
	if err := shared.info.Dashboard.Start(t.Context(), hostPort, shared.pageListeners()...); err != nil {
		t.Fatal(err)
	}
	if text, err := openLivePage(t, shared)(); err != nil || !strings.Contains(text, `"workers":[]`) {
		t.Errorf("at the port of the scheduler: %s, %v", text, err)
	}

	s := start(t, withDashboard)
	nextSnapshot := openLivePage(t, s)
	compute(newWorker(t, s, firstWorker, 1), newClient(t, s, "c"), "inc-1")
	for text := ""; !strings.Contains(text, `"runs":[{"key":"inc-1"`); {
		var err error
		if text, err = nextSnapshot(); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(t.Context()); err != nil {
		t.Error(err)
	}
	for err := error(nil); err == nil; {
		_, err = nextSnapshot()
	}
}
