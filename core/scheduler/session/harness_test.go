package session

import (
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// harness drives a session on a fake clock.
type harness struct {
	*Session
	t       *testing.T
	notices []Notice
}

// recorder implements Driver.
type recorder struct{ h *harness }

func (recorder) Flush(state.Output) {}
func (r recorder) Notify(n Notice)  { r.h.notices = append(r.h.notices, n) }

// fakeConn implements WorkerLink.
type fakeConn struct {
	sent   []wire.Msg
	closes int
}

func (l *fakeConn) Send(m wire.Msg) { l.sent = append(l.sent, m) }
func (l *fakeConn) Close()          { l.closes++ }
func (l *fakeConn) Detach(string)   {}

func newHarness(t *testing.T, c Config) *harness {
	t.Helper()
	c.State = state.DefaultConfig()

	h := &harness{t: t}
	h.Session = New(time.Unix(1e9, 0), c, recorder{h})
	h.Tick()
	return h
}

// tickAfter lets d pass without ticks, as if the scheduler were suspended.
func (h *harness) tickAfter(d time.Duration) {
	h.BeginTurn(h.Now().Add(d))
	h.Tick()
	h.FinishTurn()
}

// run lets d pass while the scheduler runs.
func (h *harness) run(d time.Duration) {
	for range d / time.Second {
		h.tickAfter(time.Second)
	}
}

func (h *harness) join(m *wire.RegisterWorker) (*Worker, *fakeConn) {
	h.t.Helper()
	conn := new(fakeConn)
	w := NewWorker(h.Now(), m, Origin{GDask: true}, conn)

	refusal := h.AddWorker(w)
	if refusal != "" {
		h.t.Fatal(refusal)
	}
	return w, conn
}

func (h *harness) connect(id string) (*Client, *fakeConn) {
	conn := new(fakeConn)
	return h.AddClient(&wire.RegisterClient{Client: id}, Origin{GDask: true}, conn), conn
}
