package state

import (
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// produce runs a task whose result is read again after the given distance.
func produce(t *testing.T, m *Machine, name string, nbytes, distance int64) {
	t.Helper()
	c := named(name)
	c.NextUses = &wire.NextUses{Result: distance}
	apply(t, m, c, &Done{Key: c.Key, Data: name, Nbytes: nbytes})
}

// read runs a task whose input is read again after the given distance.
func read(t *testing.T, m *Machine, input string, distance int64) {
	t.Helper()
	c := named("read"+input, input)
	c.NextUses = &wire.NextUses{Result: 1, Inputs: []int64{distance}}
	apply(t, m, c, &Done{Key: c.Key})
}

func TestSpill_LastReadFirst(t *testing.T) {
	m := roomyMachine(t, 1)
	produce(t, m, "small", 100, 999)
	produce(t, m, "soon", 50*mib, 5)
	produce(t, m, "late", 50*mib, 50)
	produce(t, m, "twice", 50*mib, 1)
	produce(t, m, "kept", 50*mib, wire.UnknownNextUse)
	read(t, m, "twice", 90)
	produce(t, m, "one", 1, 1)
	produce(t, m, "two", 1, 1)

	wantOrders(t, apply(t, m, needing("hog", 432)), "spill kept", "spill twice", "spill late")
}

func TestSpill_AwaitsReleaseOfDeadInput(t *testing.T) {
	for want, next := range map[string]Event{
		"run hog":    &wire.FreeKeys{Keys: []wire.Key{wire.StrKey("dead")}},
		"spill kept": using(460), // the scheduler has not freed it
	} {
		m := roomyMachine(t, 1)
		apply(t, m, stored("kept", 250), stored("dead", 110))
		read(t, m, "dead", wire.NoNextUse)

		if o := wantOrders(t, apply(t, m, needing("hog", 245))); !o.Memory.Sample {
			t.Error("nothing limits the wait")
		}
		wantOrders(t, apply(t, m, next), want)
	}
}
