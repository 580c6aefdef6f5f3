package uploads

import (
	"strconv"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

func TestDifference_LegacyJournal(t *testing.T) {
	var saved record.State
	saved.Apply(record.GoWorkerPlugins.Put("p", record.Plugin{}))

	var c Catalog
	previous := record.Session{Workers: map[string]record.Worker{"listed": {}}}
	c.Enable(c.Recover(&saved, wire.Epoch{Number: 2}, time.Time{}, previous))

	for address, want := range map[string]int{"listed": 0, "unknown": 1} {
		stale, missing := c.Difference(address, func(ID) bool { return true })
		if len(stale) > 0 || len(missing) != want {
			t.Errorf("%s: stale = %v, missing = %v", address, stale, missing)
		}
	}
}

func TestForgetDeparted_KeepsRegisteredAndRecent(t *testing.T) {
	var c Catalog
	for i := range 2 * maxDeparted {
		c.SetNanny(strconv.Itoa(i), record.Nanny{})
	}

	for _, want := range []int{2 * maxDeparted, maxDeparted + 1} {
		c.ForgetDeparted(map[string]bool{"0": true})
		if len(c.recipients) != want || c.Nanny("0") == nil {
			t.Errorf("%d peers remain, want %d including the registered one", len(c.recipients), want)
		}
	}
}
