package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func eventOf(t *testing.T, topic string, msg any) *wire.Event {
	t.Helper()
	o, err := wire.OpaqueOf([]any{1.5, msg})
	if err != nil {
		t.Fatal(err)
	}
	return &wire.Event{Topic: topic, Event: o}
}

func nextText(t *testing.T, s *Subscription) string {
	t.Helper()

	e, err := s.Next(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if !e.Time.Equal(time.Unix(1, 5e8)) {
		t.Errorf("at %v", e.Time)
	}
	return e.Msg.Text()
}

// The client resubscribes after a reconnect. A second subscription to the same topic
// sends nothing to the scheduler.
func TestSubscription_SurvivesReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, s := f.dial(Settings{})
		a, err := c.Subscribe("x")
		if err != nil {
			t.Fatal(err)
		}

		b, err := c.Subscribe("x")
		if err != nil {
			t.Fatal(err)
		}

		receive[*wire.SubscribeTopic](t, s)
		s.send(t, eventOf(t, "x", "one"), eventOf(t, "y", "not mine"),
			&wire.Event{Topic: "x", Event: wire.StringOpaque("no pair")})

		for _, sub := range []*Subscription{a, b} {
			if got := nextText(t, sub); got != "one" {
				t.Errorf("got %q", got)
			}
		}

		b.Close()
		b.Close()
		if _, err := b.Next(t.Context()); !errors.Is(err, ErrUnsubscribed) {
			t.Errorf("error %v", err)
		}

		_ = s.conn.Close()
		s = <-f.streams
		if m := receive[*wire.SubscribeTopic](t, s); m.Topic != "x" {
			t.Errorf("subscribed to %q", m.Topic)
		}

		s.send(t, eventOf(t, "x", "two"))
		if got := nextText(t, a); got != "two" {
			t.Errorf("got %q", got)
		}

		a.Close()
		for m := range s.received { // skip messages resent from the first connection
			if m, ok := m.(*wire.UnsubscribeTopic); ok && m.Topic == "x" {
				return
			}
		}
	})
}

func TestSubscription_SlowReaderDropsOldest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeScheduler(t)
		c, _ := f.dial(Settings{})
		s, err := c.Subscribe("x")
		if err != nil {
			t.Fatal(err)
		}

		c.mu.Lock()
		c.queueEvent(eventOf(t, "x", "first"))
		for range maxQueuedEvents {
			c.queueEvent(eventOf(t, "x", "later"))
		}
		c.mu.Unlock()

		if got, n := nextText(t, s), s.Dropped(); got != "later" || n != 1 {
			t.Errorf("got %q, %d dropped", got, n)
		}
		if err := c.Close(t.Context()); err != nil {
			t.Fatal(err)
		}

		for range maxQueuedEvents - 1 {
			nextText(t, s)
		}
		if _, err := s.Next(t.Context()); !errors.Is(err, ErrClosed) {
			t.Errorf("error %v", err)
		}
		if _, err := c.Subscribe("x"); !errors.Is(err, ErrClosed) {
			t.Errorf("error %v", err)
		}
	})
}
