package coord

import (
	"bytes"
	"encoding/gob"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// restart returns a new machine restored from the serialized state of old.
func restart(t *testing.T, old *Machine, now time.Time, clients map[string]bool) *Machine {
	t.Helper()
	var file bytes.Buffer
	var saved Saved
	if err := gob.NewEncoder(&file).Encode(old.Save()); err != nil {
		t.Fatal(err)
	}
	if err := gob.NewDecoder(&file).Decode(&saved); err != nil {
		t.Fatal(err)
	}
	m := New(Config{})
	m.Apply(now, Restore{saved, clients})
	mustCheck(t, m)
	return m
}

func TestRestartsKeepWhatClientsHaveAndHold(t *testing.T) {
	f := newFixture(t)
	f.apply(QueueCreate{f.newCaller(ann), x, 2})
	f.apply(QueuePut{f.newCaller(ann), x, Record{Key: wire.StrKey("task")}})
	f.apply(QueuePut{f.newCaller(ann), x, Record{Value: wire.StringOpaque("value")}})
	f.apply(VariableSet{f.newCaller(ann), x, Record{Value: wire.StringOpaque("v")}})
	f.apply(FlagSet{f.newCaller(ann), x})
	f.apply(SemaphoreRegister{f.newCaller(ann), x, 1, 0})
	f.apply(SemaphoreAcquire{f.newCaller(ann), x, "of ann"})
	f.apply(MultiAcquire{f.newCaller(bob), []wire.Key{x}, "of bob", 1})

	f.m = restart(t, f.m, f.now, map[string]bool{"ann": true})
	for _, want := range []string{"task", "value"} {
		got := f.answers[f.apply(QueueGet{Caller: f.newCaller(ann), Name: x})].Records
		if len(got) != 1 || got[0].Key != wire.StrKey(want) && got[0].Value.Text() != want {
			t.Errorf("the queue returns %+v, want %s", got, want)
		}
	}
	if got := f.answers[f.apply(VariableGet{f.newCaller(ann), x})].Records; len(got) != 1 || got[0].Value.Text() != "v" {
		t.Errorf("the variable has %+v", got)
	}
	if !f.answers[f.apply(FlagIsSet{f.newCaller(ann), x})].OK {
		t.Error("the event is not set any more")
	}
	waits := f.apply(SemaphoreAcquire{f.newCaller(ann), x, "another"})
	if got := f.state(waits); got != "waits" {
		t.Errorf("the lock that ann holds: %s", got)
	}
	f.apply(SemaphoreRelease{f.newCaller(ann), x, "of ann", true})
	if got := f.state(waits); got != "ok" {
		t.Errorf("the lock that ann has released: %s", got)
	}
	if got := f.state(f.apply(MultiAcquire{f.newCaller(ann), []wire.Key{x}, "next", 1})); got != "ok" {
		t.Errorf("the lock of bob, who does not come back: %s", got)
	}
}

func TestRestartsKeepTheRules(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 2))
		d := &driver{m: New(Config{}), now: time.Unix(1e9, 0), open: map[Ticket]bool{}, waitsFor: map[Ticket]string{}}
		for i := range 200 {
			if i%70 == 69 { // restart periodically; waiting requests are lost and their callers retry
				d.m = restart(t, d.m, d.now, map[string]bool{"A": true})
				d.m.Drain()
				d.open, d.waitsFor = map[Ticket]bool{}, map[Ticket]string{}
			}
			d.m.Apply(d.now, d.event(byte(r.IntN(256)), byte(r.IntN(256)), byte(r.IntN(256))))
			d.readAnswers(t)
			mustCheck(t, d.m)
		}
		d.removeAllOwners(t)
	}
}
