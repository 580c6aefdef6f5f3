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

// fakeLink implements WorkerLink.
type fakeLink struct {
	sent   []wire.Msg
	closes int
}

func (l *fakeLink) Send(m wire.Msg) { l.sent = append(l.sent, m) }
func (l *fakeLink) Close()          { l.closes++ }
func (l *fakeLink) Detach(string)   {}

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

func (h *harness) join(m *wire.RegisterWorker) (*Worker, *fakeLink) {
	h.t.Helper()
	link := new(fakeLink)
	w := NewWorker(h.Now(), m, Origin{GDask: true}, link)

	refusal := h.AddWorker(w)
	if refusal != "" {
		h.t.Fatal(refusal)
	}
	return w, link
}

func (h *harness) connect(id string) (*Client, *fakeLink) {
	link := new(fakeLink)
	return h.AddClient(&wire.RegisterClient{Client: id}, Origin{GDask: true}, link), link
}
