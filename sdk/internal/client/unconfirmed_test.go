package client

import (
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func keys(names ...string) []wire.Key {
	ks := make([]wire.Key, len(names))
	for i, n := range names {
		ks[i] = wire.StrKey(n)
	}
	return ks
}

// waitForConfirmation waits until the scheduler has confirmed all messages.
func waitForConfirmation(t *testing.T, c *Client) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); ; runtime.Gosched() {
		c.mu.Lock()
		left := len(c.link.unconfirmed.messages)
		c.mu.Unlock()
		if left == 0 {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d messages stay unconfirmed", left)
		}
	}
}

func TestUnconfirmedGraphsAreSentAgain(t *testing.T) {
	f := newFakeScheduler(t)
	c, s := f.dial(Settings{Heartbeat: time.Hour}) // nothing is confirmed
	c.Submit(Graph{Tasks: tasks("a", "b", "c")})
	fs := c.Submit(Graph{Tasks: tasks("d")})
	receive[*wire.UpdateGraph](t, s)
	receive[*wire.UpdateGraph](t, s)
	s.send(t, f.inMemory("d"), f.inMemory("b"))
	if err := fs[0].Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	for st := Pending; st != Finished; st = c.FuturesOf(keys("b"))[0].Status() {
		runtime.Gosched()
	}
	_ = s.conn.Close()
	s = <-f.streams
	again := receive[*wire.UpdateGraph](t, s)
	if len(again.Tasks) != 3 || !slices.Equal(again.Keys, keys("a", "c")) {
		t.Errorf("%d tasks are submitted again, for the keys %q", len(again.Tasks), again.Keys)
	}
	if m := receive[*wire.ClientDesiresKeys](t, s); len(m.Keys) != 4 {
		t.Errorf("wants %q", m.Keys)
	}
}

func TestConfirmedMessagesAreNotSentAgain(t *testing.T) {
	f := newFakeScheduler(t)
	c, s := f.dial(Settings{Heartbeat: time.Hour})
	fs := c.Submit(Graph{Tasks: tasks("first")})
	for i := range maxUnconfirmed {
		c.Submit(Graph{Tasks: tasks(string(rune('A' + i)))})
	}
	fs[0].Release()
	for range maxUnconfirmed + 1 {
		receive[*wire.UpdateGraph](t, s)
	}
	receive[*wire.ClientReleasesKeys](t, s)
	_ = s.conn.Close()
	s = <-f.streams
	repeated := 0
	for {
		m := <-s.received
		if _, last := m.(*wire.ClientDesiresKeys); last {
			break
		}
		repeated++
	}
	if repeated > 2 { // the last graph and the release were sent after the heartbeat
		t.Errorf("%d messages are sent again", repeated)
	}
}

// The client loses its connection twice, and each time resends only the unconfirmed messages.
func TestUnconfirmedMessagesAreSentAgainInOrder(t *testing.T) {
	f := newFakeScheduler(t)
	c, s := f.dial(Settings{Heartbeat: time.Hour})
	close(s.silent) // the test replies to heartbeats itself
	c.Submit(Graph{Tasks: tasks("confirmed")})
	c.mu.Lock()
	c.sendHeartbeat()
	c.mu.Unlock()
	c.Submit(Graph{Tasks: tasks("a")}) // sent after the heartbeat, so its reply does not confirm this
	s.send(t, &wire.AdjustHeartbeatInterval{Interval: 3600})
	for answered := false; !answered; runtime.Gosched() {
		c.mu.Lock()
		answered = len(c.link.unconfirmed.heartbeats) == 0
		c.mu.Unlock()
	}
	c.mu.Lock()
	c.sendHeartbeat() // gets no reply
	c.send(&wire.ClientDesiresKeys{Keys: keys("b"), Client: "other"})
	c.mu.Unlock()
	released := c.Submit(Graph{Tasks: tasks("c")})
	released[0].Release()
	c.Submit(Graph{Tasks: tasks("d")})
	want := []string{"update-graph a", "client-desires-keys b", "client-releases-keys c", "update-graph d"}
	for range 2 {
		_ = s.conn.Close()
		s = <-f.streams
		for _, m := range want {
			if got := opAndKey(<-s.received); got != m {
				t.Fatalf("sent again: %q, want %q of %q", got, m, want)
			}
		}
		if m := receive[*wire.ClientDesiresKeys](t, s); m.Client != c.id {
			t.Fatalf("the keys of client %q are sent again, too", m.Client)
		}
	}
}

// opAndKey returns a message's operation and first key.
func opAndKey(m wire.Msg) string {
	var ks []wire.Key
	switch m := m.(type) {
	case *wire.UpdateGraph:
		ks = m.Keys
	case *wire.ClientDesiresKeys:
		ks = m.Keys
	case *wire.ClientReleasesKeys:
		ks = m.Keys
	}
	if len(ks) == 0 {
		return m.Op()
	}
	return m.Op() + " " + ks[0].String()
}

func TestHeartbeatsConfirmMessages(t *testing.T) {
	f := newFakeScheduler(t)
	c, s := f.dial(Settings{Heartbeat: 20 * time.Millisecond, MissedHeartbeats: 1000})
	for range 3 {
		c.Submit(Graph{Tasks: tasks("a")})[0].Release()
		receive[*wire.UpdateGraph](t, s)
		receive[*wire.ClientReleasesKeys](t, s)
		waitForConfirmation(t, c)
	}
}

func TestKeysWantedByOthersAreSentAgain(t *testing.T) {
	f := newFakeScheduler(t)
	c, s := f.dial(Settings{Heartbeat: time.Hour})
	fs := c.Submit(Graph{Tasks: tasks("a")})
	receive[*wire.UpdateGraph](t, s)
	c.mu.Lock()
	c.send(&wire.ClientDesiresKeys{Keys: keys("a"), Client: "other"})
	c.mu.Unlock()
	fs[0].Release()
	receive[*wire.ClientDesiresKeys](t, s)
	receive[*wire.ClientReleasesKeys](t, s)
	_ = s.conn.Close()
	s = <-f.streams
	if m := receive[*wire.UpdateGraph](t, s); !slices.Equal(m.Keys, keys("a")) {
		t.Errorf("submitted again for %q", m.Keys)
	}
	if m := receive[*wire.ClientDesiresKeys](t, s); m.Client != "other" {
		t.Errorf("wanted by %q", m.Client)
	}
	receive[*wire.ClientReleasesKeys](t, s)
}

// This applies only to messages sent before the connection broke. Messages queued while
// disconnected are always sent.
func TestMessagesHarmfulTwiceAreNotSentAgain(t *testing.T) {
	f := newFakeScheduler(t)
	c, s := f.dial(Settings{Heartbeat: time.Hour})
	event := func(topic string) wire.Msg {
		return &wire.LogEvent{Topic: wire.StringOpaque(topic), Msg: wire.StringOpaque("")}
	}
	c.mu.Lock()
	c.send(event("before"))
	c.mu.Unlock()
	if err := c.sendOp("queue_release", "name", "q"); err != nil {
		t.Fatal(err)
	}
	fs := c.Submit(Graph{Tasks: tasks("a")})
	receive[*wire.LogEvent](t, s)
	receive[*wire.UnknownMsg](t, s)
	receive[*wire.UpdateGraph](t, s)
	_ = s.conn.Close()
	s = <-f.streams
	receive[*wire.UpdateGraph](t, s) // first resent message
	fs[0].Release()

	c.mu.Lock()
	c.link.unconfirmed = unconfirmed{messages: []wire.Msg{event("sent"), event("not sent")}, sentEarlier: 1}
	c.resendUnconfirmed()
	c.mu.Unlock()
	for {
		if m, ok := (<-s.received).(*wire.LogEvent); ok {
			if m.Topic.Text() != "not sent" {
				t.Errorf("the event %q is sent again", m.Topic.Text())
			}
			return
		}
	}
}
