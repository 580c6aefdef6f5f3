package engine

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/options"
	"github.com/gdask/gdask/sdk/worker/state"
)

// fakeProcess returns a Process that reads its memory use from bytes.
func fakeProcess(bytes *atomic.Int64) *Process {
	p := NewProcess()
	p.usage.measureMemory = bytes.Load
	p.freeMemory = func() {}
	return p
}

func TestProcess_WorkersShareMemory(t *testing.T) {
	var bytes atomic.Int64
	p := fakeProcess(&bytes)

	worker := func(limit, managed, onDisk int64) *Worker {
		w := &Worker{settings: Settings{StartOptions: options.StartOptions{MemoryLimit: limit}}}
		w.stats.Store(&state.Stats{Managed: managed, SpilledMemory: onDisk})
		return w
	}

	bytes.Store(1000)
	a, b := worker(100, 250, 50), worker(300, 400, 0)

	p.add(a)
	if got := p.memoryOf(a); got != 1000 {
		t.Errorf("alone: %d", got)
	}

	p.add(b)
	if x, y := p.memoryOf(a), p.memoryOf(b); x != 200+100 || y != 400+300 {
		t.Errorf("of two: %d, %d", x, y)
	}

	a.settings.MemoryLimit = 0
	if x, y := p.memoryOf(a), p.memoryOf(b); x != 200+200 || y != 400+200 {
		t.Errorf("without a limit: %d, %d", x, y)
	}

	bytes.Store(300)
	p.usage.invalidateMemory()
	if x, y := p.memoryOf(a), p.memoryOf(b); x != 100 || y != 200 {
		t.Errorf("values are estimated to be more than there is: %d, %d", x, y)
	}

	p.remove(a)
	if got := p.memoryOf(b); got != 300 {
		t.Errorf("alone again: %d", got)
	}
}

func TestHostRates_FollowCounters(t *testing.T) {
	var c ioCounters
	c.update(100, 200, time.Hour, true)
	if c.rates != (wire.Rates{}) {
		t.Errorf("at first: %+v", c.rates)
	}

	c.update(300, 200, 2*time.Second, false)
	if c.rates != (wire.Rates{Read: 100}) {
		t.Errorf("%+v", c.rates)
	}

	c.update(5, 5, time.Second, false) // the system reset its counters
	if c.rates.Read < 0 || c.rates.Write < 0 {
		t.Errorf("%+v", c.rates)
	}
}
