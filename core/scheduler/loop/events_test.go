package loop

import (
	"fmt"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/wire"
)

func TestTopics_Bounded(t *testing.T) {
	tp := newTopics(10, time.Hour)
	tp.isConnected = func(topic string) bool { return topic == "client 0" } // it reconnected

	for range 1000 {
		tp.add("x", Event{})
		if n := len(tp.events["x"]); n > 10 {
			t.Fatalf("%d events", n)
		}
	}
	if n := len(tp.events["x"]); n < 9 {
		t.Errorf("only %d events", n)
	}

	for i := range 2 * maxTopics {
		name := fmt.Sprint("client ", i)
		tp.add(name, Event{})
		tp.peerLeft(name, time.Time{})
	}

	tp.add("new", Event{})
	if len(tp.events) > maxTopics || len(tp.events["new"]) != 1 || len(tp.events["x"]) == 0 || len(tp.events["client 0"]) == 0 {
		t.Errorf("%d topics, new: %v", len(tp.events), tp.events["new"])
	}
}

func TestSubscribe_TooManyTopics(t *testing.T) {
	tp := newTopics(10, time.Hour)
	for i := range maxTopics {
		if err := tp.CheckRecorded("new"); err != nil {
			t.Fatalf("after %d topics: %v", i, err)
		}
		tp.add(fmt.Sprint(i), Event{})
	}

	if tp.add("new", Event{}) || tp.CheckRecorded("new") == nil {
		t.Error("a topic too many has no error")
	}
	if err := tp.CheckRecorded("0"); err != nil {
		t.Errorf("a topic that is recorded: %v", err)
	}
}

// Task output is unbounded.
func TestTopics_TaskOutputNotRecorded(t *testing.T) {
	l, _ := runLoop(t, options.Options{})
	onLoop(t, l, func() {
		l.RecordEvent(wire.OutputTopic("abc"), wire.Opaque{})
		l.RecordEvent("abc", wire.Opaque{})
	})
	if all := l.topics.Events(""); len(all) != 1 || len(all["abc"]) != 1 {
		t.Errorf("recorded %v", all)
	}
}

// A topic is kept if the worker or client it is named after has reconnected.
func TestTopics_KeptAfterReconnect(t *testing.T) {
	tp := newTopics(10, time.Hour)
	tp.add("back", Event{})
	tp.peerLeft("back", time.Time{})
	tp.isConnected = func(string) bool { return true }
	tp.removeExpired(time.Time{}.Add(2 * time.Hour))
	if tp.events["back"] == nil || len(tp.departures) != 0 {
		t.Error("the topic of a peer that is here was cleaned")
	}
}
