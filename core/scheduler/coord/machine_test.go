package coord

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// fixture wraps a machine with a fake clock and records its responses.
type fixture struct {
	t          *testing.T
	m          *Machine
	now        clock.Time
	next       Ticket
	replies    map[Ticket]Reply
	references []KeyReference
	records    []record.Record
}

func newFixture(t *testing.T) *fixture {
	return &fixture{t: t, m: New(Config{}), now: 1e18, replies: map[Ticket]Reply{}}
}

var (
	ann = Owner{Client: "ann", Conn: 1, Host: "h"}
	bob = Owner{Client: "bob", Conn: 2, Host: "h"}
	eve = Owner{Conn: 3, Host: "h"} // a peer without a client session
	x   = wire.StrKey("x")
)

// newCaller returns a Caller with a fresh ticket.
func (w *fixture) newCaller(o Owner) Caller {
	w.next++
	return Caller{Ticket: w.next, Owner: o}
}

// apply applies an event and returns the most recently issued ticket.
func (w *fixture) apply(e Event) Ticket {
	w.t.Helper()

	w.m.Apply(w.now, e)
	o := w.m.Drain()
	for _, a := range o.Replies {
		w.replies[a.Ticket] = a
	}

	w.references = append(w.references, o.References...)
	w.records = append(w.records, o.Records...)
	mustCheck(w.t, w.m)
	return w.next
}

func (w *fixture) advance(d time.Duration) {
	w.now = w.now.Add(d)
	w.apply(Tick{})
}

// state returns "ok", "late", "waits" or the error class of a request.
func (w *fixture) state(t Ticket) string {
	a, ok := w.replies[t]
	switch {
	case !ok:
		return "waits"
	case a.Err != nil:
		return a.Err.Class
	case a.TimedOut:
		return "late"
	case a.OK:
		return "ok"
	}
	return "no"
}

func (w *fixture) expect(t Ticket, want string) {
	w.t.Helper()
	if got := w.state(t); got != want {
		w.t.Errorf("ticket %d: %s, want %s (%v)", t, got, want, w.replies[t].Err)
	}
}

func value(i int) Record { return Record{Value: wire.Opaque{Raw: []byte{byte(i)}}} }

func (w *fixture) expectRecords(t Ticket, want ...Record) {
	w.t.Helper()
	if got := w.replies[t].Records; fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Errorf("got %v, want %v", got, want)
	}
}

func TestQueue_Fairness(t *testing.T) {
	w := newFixture(t)
	w.apply(QueueCreate{w.newCaller(ann), x, 2})
	first := w.apply(QueueGet{Caller: w.newCaller(ann), Name: x})
	second := w.apply(QueueGet{Caller: w.newCaller(bob), Name: x, Batch: 2})

	for i := range 5 {
		w.expect(w.apply(QueuePut{Caller: w.newCaller(ann), Name: x, Record: value(i)}), "ok")
	}
	w.expectRecords(first, value(0))
	w.expectRecords(second, value(1), value(2))

	full := w.apply(QueuePut{Caller: w.newCaller(bob), Name: x, Record: value(5)})
	w.expect(full, "waits")
	w.expectRecords(w.apply(QueueGet{Caller: w.newCaller(ann), Name: x, All: true}), value(3), value(4), value(5))
	w.expect(full, "ok")
	w.expectRecords(w.apply(QueueGet{Caller: w.newCaller(ann), Name: x, All: true}))
}

func TestQueue_Unbounded(t *testing.T) {
	for _, limit := range []int{0, -1} {
		w := newFixture(t)
		w.apply(QueueCreate{w.newCaller(ann), x, limit})
		for i := range 100 {
			w.expect(w.apply(QueuePut{Caller: w.newCaller(ann), Name: x, Record: value(i)}), "ok")
		}
		if n := w.replies[w.apply(QueueSize{w.newCaller(ann), x})].N; n != 100 {
			t.Errorf("limit %d: %d items", limit, n)
		}
	}
}

func TestQueue_AbortedWaits(t *testing.T) {
	w := newFixture(t)
	w.expect(w.apply(QueueGet{Caller: w.newCaller(ann), Name: x}), "KeyError")

	w.apply(QueueCreate{w.newCaller(ann), x, 1})
	late := w.apply(QueueGet{Caller: w.newCaller(ann), Name: x, Batch: 2})
	w.apply(QueuePut{Caller: w.newCaller(ann), Name: x, Record: value(1)})
	w.apply(Expire{late})
	w.expect(late, "late")

	gone := w.apply(QueueGet{Caller: w.newCaller(bob), Name: x, Batch: 3}) // takes the returned item
	w.apply(ClientGone{Client: "bob"})
	w.expect(gone, "RuntimeError")

	blocked := w.apply(QueuePut{Caller: w.newCaller(eve), Name: x, Record: value(2)})
	w.expect(blocked, "waits")

	c := w.newCaller(eve)
	c.NoWait = true
	w.expect(w.apply(QueuePut{Caller: c, Name: x, Record: value(3)}), "late")

	w.apply(QueueRelease{ann, x})
	w.expect(blocked, "RuntimeError")
	w.expect(w.apply(QueueSize{w.newCaller(ann), x}), "KeyError")
}

func TestQueue_RequeuesUndeliveredFirst(t *testing.T) {
	w := newFixture(t)
	w.apply(QueueCreate{w.newCaller(ann), x, 0})
	k := Record{Key: wire.StrKey("k")}
	w.apply(QueuePut{Caller: w.newCaller(ann), Name: x, Record: k})
	w.apply(QueuePut{Caller: w.newCaller(ann), Name: x, Record: value(2)})
	w.expectRecords(w.apply(QueueGet{Caller: w.newCaller(bob), Name: x}), k)

	w.apply(QueueReturn{bob, x, []Record{k}})
	w.expectRecords(w.apply(QueueGet{Caller: w.newCaller(ann), Name: x, All: true}), k, value(2))
}

// TestMachine_KeepsFuturesAlive checks that a future in a queue or variable is retained until the
// getter holds its own reference or goes away.
func TestMachine_KeepsFuturesAlive(t *testing.T) {
	k := wire.StrKey("k")
	on := KeyReference{"queue-x", k, true}
	off := KeyReference{"queue-x", k, false}
	for name, c := range map[string]struct{ end Event }{
		"confirmed":   {FutureReceived{"bob", x, k}},
		"getter died": {ClientGone{Client: "bob"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t)
			w.apply(QueueCreate{w.newCaller(ann), x, 0})
			w.apply(QueuePut{Caller: w.newCaller(ann), Name: x, Record: Record{Key: k}})

			w.apply(QueueGet{Caller: w.newCaller(bob), Name: x})
			if !slices.Equal(w.references, []KeyReference{on}) {
				t.Fatalf("before: %v", w.references)
			}

			w.apply(c.end)
			if !slices.Equal(w.references, []KeyReference{on, off, {Client: "queue-x"}}) {
				t.Fatalf("after: %v", w.references)
			}
		})
	}

	w := newFixture(t)
	w.apply(QueueCreate{w.newCaller(eve), x, 0})
	w.apply(QueuePut{Caller: w.newCaller(eve), Name: x, Record: Record{Key: k}})

	w.apply(QueueRelease{ann, x}) // sent over the stream, which identifies the client
	if !slices.Equal(w.references, []KeyReference{on, off, {Client: "queue-x"}}) {
		t.Fatalf("closed: %v", w.references)
	}
}

func TestVariable(t *testing.T) {
	w := newFixture(t)
	k, l := wire.StrKey("k"), wire.StrKey("l")
	waiting := w.apply(VariableGet{w.newCaller(ann), x})
	late := w.apply(VariableGet{w.newCaller(bob), x})
	w.apply(Expire{late})
	w.expect(late, "late")

	w.apply(VariableSet{w.newCaller(bob), x, Record{Key: k}})
	w.expectRecords(waiting, Record{Key: k})

	w.apply(VariableSet{w.newCaller(bob), x, Record{Key: l}}) // ann has not confirmed k
	if slices.Contains(w.references, KeyReference{"variable-x", k, false}) {
		t.Fatal("the future was let go of before its getter had it")
	}

	w.apply(VariableReceived{w.replies[waiting].Token})
	if !slices.Contains(w.references, KeyReference{"variable-x", k, false}) {
		t.Fatal("the future was not let go of")
	}

	again := w.apply(VariableGet{w.newCaller(ann), x})
	w.apply(VariableDelete{x})
	w.apply(ClientGone{Client: "ann"}) // without confirming

	w.expectRecords(again, Record{Key: l})
	if last := w.references[len(w.references)-1]; last != (KeyReference{Client: "variable-x"}) {
		t.Fatalf("last wish %v", last)
	}
	if len(w.m.variables) > 0 {
		t.Error("the variable is still there")
	}
}

func TestEvent(t *testing.T) {
	w := newFixture(t)
	first := w.apply(FlagWait{w.newCaller(ann), x})
	late := w.apply(FlagWait{w.newCaller(bob), x})
	w.apply(Expire{late})
	w.expect(late, "late")
	w.expect(w.apply(FlagIsSet{w.newCaller(ann), x}), "no")

	w.apply(FlagSet{w.newCaller(bob), x})
	w.expect(first, "ok")
	w.expect(w.apply(FlagIsSet{w.newCaller(ann), x}), "ok")
	w.expect(w.apply(FlagWait{w.newCaller(ann), x}), "ok")

	w.apply(FlagClear{w.newCaller(ann), x})
	if err := w.m.checkEmpty(); err != nil {
		t.Error(err)
	}
}
