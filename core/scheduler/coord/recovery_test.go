package coord

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// stateOf returns the journal's state, in which the given clients are registered.
func stateOf(records []record.Record, clients ...string) *record.State {
	s := &record.State{}
	s.Apply(records...)
	for _, id := range clients {
		s.Apply(record.Clients.Put(id, record.Client{}))
	}
	return s
}

// newJournaled returns a fixture whose machine has an empty journal.
func newJournaled(t *testing.T) *fixture {
	f := newFixture(t)
	f.restart("")
	return f
}

// restart replaces the machine after a long outage. Of the clients, only ann comes back.
func (w *fixture) restart(incomplete string) {
	w.m = New(Config{})
	w.now = w.now.Add(time.Hour)
	w.references = nil
	w.apply(Recover{State: stateOf(w.records, "ann"), Epoch: 2, Incomplete: incomplete})
}

// numbered returns a Caller whose request has an ID.
func (w *fixture) numbered(o Owner, lane string, number int64) Caller {
	c := w.newCaller(o)
	c.Request = Request{Lane: lane, Number: number}
	return c
}

func TestRecovery_KeepsClientState(t *testing.T) {
	f := newJournaled(t)
	f.apply(QueueCreate{f.newCaller(eve), x, 2})
	f.apply(QueuePut{Caller: f.newCaller(ann), Name: x, Record: Record{Value: wire.StringOpaque("item")}})
	f.apply(VariableSet{f.newCaller(ann), x, Record{Value: wire.StringOpaque("v")}})
	f.apply(FlagSet{f.newCaller(ann), x})
	f.apply(SemaphoreRegister{f.newCaller(ann), x, 1, 0})
	f.apply(SemaphoreAcquire{f.newCaller(ann), x, "of ann"})
	f.apply(MultiAcquire{f.newCaller(bob), []wire.Key{x}, "of bob", 1})

	f.restart("")
	f.advance(time.Hour)
	f.apply(QueueCreate{f.newCaller(ann), x, 2})

	f.apply(QueueRelease{ann, x}) // eve still uses it
	if got := f.replies[f.apply(QueueGet{Caller: f.newCaller(ann), Name: x})].Records; len(got) != 1 ||
		got[0].Value.Text() != "item" {
		t.Errorf("the queue returns %+v", got)
	}
	if got := f.replies[f.apply(VariableGet{f.newCaller(ann), x})].Records; len(got) != 1 || got[0].Value.Text() != "v" {
		t.Errorf("the variable has %+v", got)
	}
	f.expect(f.apply(FlagIsSet{f.newCaller(ann), x}), "ok")

	waits := f.apply(SemaphoreAcquire{f.newCaller(ann), x, "another"})
	f.expect(waits, "waits")

	f.apply(SemaphoreRelease{f.newCaller(ann), x, "of ann", true})
	f.expect(waits, "ok")
	f.expect(f.apply(MultiAcquire{f.newCaller(ann), []wire.Key{x}, "next", 1}), "ok") // bob does not come back
}

func TestRecovery_UnnamedHoldersKeepLocks(t *testing.T) {
	y, z := wire.StrKey("y"), wire.StrKey("z")
	f := newJournaled(t)
	f.apply(SemaphoreRegister{f.newCaller(eve), x, 1, time.Second})
	f.apply(SemaphoreAcquire{f.newCaller(eve), x, "lease"})
	f.apply(MultiAcquire{f.newCaller(eve), []wire.Key{x}, "cannot claim", 1})
	f.apply(MultiAcquire{f.numbered(eve, "y", 1), []wire.Key{y}, "alive", 1})
	f.apply(MultiAcquire{f.numbered(eve, "z", 1), []wire.Key{z}, "dead", 1})
	recorded := len(f.records)
	f.apply(SemaphoreRefresh{f.newCaller(Owner{Conn: 9, Host: eve.Host}), x, []string{"lease"}})
	f.apply(SemaphoreValue{f.newCaller(eve), x})
	if len(f.records) > recorded {
		t.Errorf("a refresh or poll recorded %v", f.records[recorded:])
	}

	f.restart("")
	f.apply(ClientGone{Client: "of the task", Host: eve.Host})
	lease := f.apply(SemaphoreAcquire{f.newCaller(ann), x, "next"})
	var multi []Ticket
	for _, l := range []wire.Key{x, y, z} {
		multi = append(multi, f.apply(MultiAcquire{f.newCaller(ann), []wire.Key{l}, l.String(), 1}))
	}
	f.advance(30 * time.Second)
	f.expect(lease, "waits")
	f.expect(f.apply(MultiClaim{f.numbered(eve, "y", 1), []wire.Key{y}, "alive"}), "ok")
	f.advance(30 * time.Second)
	f.expect(lease, "ok")
	for i, want := range []string{"waits", "waits", "ok"} {
		f.expect(multi[i], want)
	}
}

func TestRecovery_RequeuesItemsOfLostGetter(t *testing.T) {
	for _, o := range []Owner{bob, eve} {
		f := newJournaled(t)
		f.apply(QueueCreate{f.newCaller(ann), x, 0})
		for i := range 3 {
			f.apply(QueuePut{Caller: f.newCaller(ann), Name: x, Record: value(i)})
		}

		f.apply(QueueGet{Caller: f.numbered(o, "confirms", 1), Name: x})
		f.apply(Confirm{f.numbered(o, "confirms", 1)})
		f.apply(QueueGet{Caller: f.numbered(o, "vanishes", 1), Name: x})
		f.restart("")
		f.advance(time.Minute)

		got := f.replies[f.apply(QueueGet{Caller: f.newCaller(ann), Name: x, All: true})].Records
		if len(got) != 2 || got[0].Value.Raw[0] != 1 || got[1].Value.Raw[0] != 2 {
			t.Errorf("the queue holds %v", got)
		}
		f.expect(f.apply(Confirm{f.numbered(eve, "vanishes", 1)}), "no")

		f.advance(time.Hour)
		if left := record.Receipts.All(stateOf(f.records)); len(left) > 0 {
			t.Errorf("receipts are left: %v", left)
		}
	}
}

func TestRecovery_ReplayedSetDoesNotOverwrite(t *testing.T) {
	f := newJournaled(t)
	f.apply(VariableSet{f.numbered(ann, "a", 1), x, value(1)})
	f.apply(FlagSet{f.numbered(ann, "b", 1), x})
	f.apply(VariableSet{f.newCaller(eve), x, value(2)})
	f.apply(FlagClear{f.newCaller(eve), x})
	f.restart("")
	f.expect(f.apply(VariableSet{f.numbered(ann, "a", 1), x, value(1)}), "ok")
	f.expect(f.apply(FlagSet{f.numbered(ann, "b", 1), x}), "ok")
	f.expectRecords(f.apply(VariableGet{f.newCaller(ann), x}), value(2))
	f.expect(f.apply(FlagIsSet{f.newCaller(ann), x}), "no")
}

func TestRecovery_KeepsFuturesInTransit(t *testing.T) {
	f := newJournaled(t)
	key := wire.StrKey("task")
	f.records = append(f.records, &record.Want{Client: "queue-x", Keys: []wire.Key{key}})
	f.restart("")
	dropped := KeyReference{"queue-x", key, false}

	f.advance(30 * time.Second)
	if slices.Contains(f.references, dropped) {
		t.Error("the task was released before its getter could reconnect")
	}

	f.advance(30 * time.Second)
	if !slices.Contains(f.references, dropped) {
		t.Error("the task was never released")
	}
}

func TestRecovery_IncompleteJournal(t *testing.T) {
	f := newJournaled(t)
	f.restart("the disk was full")

	f.restart("") // before the claims are in
	if err := f.replies[f.apply(QueuePut{Caller: f.newCaller(ann), Name: x, Record: value(0)})].Err; err == nil ||
		!strings.Contains(err.Text, "crashed (the disk was full)") {
		t.Errorf("put: %v", err)
	}

	f.apply(SemaphoreRefresh{f.newCaller(eve), x, []string{"unsaved"}})
	f.apply(SemaphoreRegister{f.newCaller(ann), x, 1, time.Hour})
	waits := f.apply(SemaphoreAcquire{f.newCaller(ann), x, "next"})
	f.apply(SemaphoreRefresh{f.newCaller(eve), x, []string{"unsaved"}})
	f.advance(time.Minute)
	f.expect(waits, "waits")
	f.expect(f.apply(SemaphoreRelease{f.newCaller(eve), x, "unsaved", false}), "ok")
	f.expect(waits, "ok")
}

func TestRecovery_StaleLockWithoutJournal(t *testing.T) {
	f := newFixture(t)
	f.expect(f.apply(SemaphoreRelease{f.newCaller(eve), x, "old", false}), "RuntimeError")

	f.apply(SemaphoreRegister{f.newCaller(ann), x, 1, time.Minute})
	f.apply(SemaphoreAcquire{f.newCaller(ann), x, "new"})
	f.apply(SemaphoreRefresh{f.newCaller(eve), x, []string{"refreshed"}})

	f.expect(f.apply(SemaphoreRelease{f.newCaller(eve), x, "refreshed", false}), "RuntimeError")
	if len(f.records) > 0 {
		t.Errorf("records without a journal: %v", f.records)
	}
}

// Requests without IDs must leave a consistent journal too, and nothing in it once all is released.
func TestRecovery_Invariants(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 2))
		d := &driver{now: 1e18}
		for i := range 200 {
			if i%70 == 0 {
				d.m = New(Config{})
				d.open = map[Ticket]bool{}
				d.waitsFor = map[Ticket]string{}
				d.m.Apply(d.now, Recover{State: stateOf(d.records, "A"), Epoch: int64(i/70 + 1)})
				d.now = d.now.Add(time.Millisecond)
			}

			d.m.Apply(d.now, d.event(byte(r.IntN(256)), byte(r.IntN(256)), byte(r.IntN(256))))
			d.readReplies(t)
			mustCheck(t, d.m)
		}

		for _, host := range []string{"h", "i"} {
			d.m.releaseAll(recoveredOwner(record.Owner{Host: host}))
		}

		d.removeAllOwners(t)
		s := stateOf(append(d.records, d.m.Drain().Records...))
		n := len(record.Queues.All(s)) + len(record.QueueItems.All(s)) + len(record.Variables.All(s)) + len(record.Events.All(s)) +
			len(record.Semaphores.All(s)) + len(record.Leases.All(s)) + len(record.MultiLocks.All(s))
		if n > 0 {
			t.Fatalf("seed %d leaves %d entries in the journal", seed, n)
		}
	}
}
