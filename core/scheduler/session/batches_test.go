package session

import (
	"fmt"
	"testing"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/journal/record"
)

// discardStore implements BatchStore, and never reports a sync.
type discardStore struct{}

func (discardStore) Save(batch.Output, bool, func()) {}
func (discardStore) IsBacklogged() bool              { return false }
func (discardStore) Problem() string                 { return "" }

func TestTick_IgnoresSettledBatches(t *testing.T) {
	allocations := func(batches int) float64 {
		saved := new(record.State)
		for n := range int64(batches) {
			id := fmt.Sprint(n + 1)
			items := batch.Items{Ranges: []batch.Range{{First: 1, Step: 1, Count: 2}}}
			saved.Apply(record.Batches.Put(id, record.Batch{Number: n + 1, ID: id, Items: items}))
		}
		m, err := batch.New(saved)
		if err != nil {
			t.Fatal(err)
		}

		h := newHarness(t, Config{})
		m.CancelAll(h.Now(), "test")
		h.OpenBatches(m, discardStore{})
		h.tickAfter(TickInterval)
		return testing.AllocsPerRun(10, h.Tick)
	}

	few := allocations(1)
	many := allocations(1000)
	if many > few {
		t.Errorf("a tick allocates %v times with 1000 settled batches, and %v times with one", many, few)
	}
}
