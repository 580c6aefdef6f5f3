package state

import (
	"fmt"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

const mebibyte = 1 << 20

// machineWithResult returns a machine with a 100 MiB limit that has run one task with a
// 15 MiB result and has two more with the same prefix. Another value, of 61 MiB, is being
// spilled.
func machineWithResult(t *testing.T) (m *Machine, other Spill) {
	t.Helper()
	m = New(Config{Memory: MemoryLimits{Target: 60 * mebibyte, Spill: 70 * mebibyte, Floor: 60 * mebibyte, Pause: 80 * mebibyte, Resume: 78 * mebibyte}})
	large := func(i int) *wire.ComputeTask {
		return &wire.ComputeTask{Key: wire.StrKey(fmt.Sprintf("large-%d", i)), RunID: 1}
	}
	apply(t, m, large(1), &Done{Key: large(1).Key, Data: "x", Nbytes: 15 * mebibyte})
	other = storeValues(t, m, 61*mebibyte).Spill[0]
	apply(t, m, Pause{}, large(2), large(3))
	return m, other
}

// mebibytesAt returns a memory sample of process MiB taken at the given time.
func mebibytesAt(seconds float64, process int64) *MemorySample {
	return sampleAt(seconds, process*mebibyte, "running")
}

// Such a task could exceed the memory limit before the next sample.
func TestTasksWaitUntilValuesHaveLeftTheMemory(t *testing.T) {
	m, other := machineWithResult(t)
	apply(t, m, mebibytesAt(0, 66))
	if o := apply(t, m, Unpause{}); len(o.Execute) > 0 || !o.Memory.Slowdown {
		t.Fatalf("while a value is being written: %+v", o)
	}
	if o := apply(t, m, mebibytesAt(0.1, 66)); len(o.Execute) > 0 || o.Memory.Slowdown {
		t.Fatalf("at the next measurement: %+v", o)
	}
	if o := apply(t, m, &Spilled{Spill: other, Data: "file", DiskBytes: 1}); len(o.Execute) > 0 || !o.Memory.Collect {
		t.Fatalf("before the value is collected: %+v", o)
	}
	collected := mebibytesAt(0.2, 60)
	collected.Collected = 1
	if o := apply(t, m, collected); len(o.Execute) != 1 {
		t.Fatalf("after that: %+v", o)
	}
	if o := apply(t, m, &Done{Key: wire.StrKey("large-2"), Data: "x", Nbytes: 15 * mebibyte}); len(o.Execute) != 1 {
		t.Errorf("nothing could become free, so waiting would not help: %+v", o)
	}
}

// A slow collection can push the next one far into the future.
func TestTasksDoNotWaitLongForACollection(t *testing.T) {
	for took, waits := range map[time.Duration]bool{90 * time.Millisecond: true, 200 * time.Millisecond: false} {
		m, other := machineWithResult(t)
		collected := mebibytesAt(0, 66)
		collected.Collected = took
		apply(t, m, collected)
		o := apply(t, m, &Spilled{Spill: other, Data: "file", DiskBytes: 1}, Unpause{})
		if got := len(o.Execute) == 0; got != waits {
			t.Errorf("after one of %v: %+v", took, o)
		}
	}
}

func TestTasksWithSmallResultsDoNotWaitForTheDisk(t *testing.T) {
	m, _ := machineWithResult(t)
	small := wire.StrKey("small-1")
	o := apply(t, m, mebibytesAt(0, 66), Unpause{}, &wire.ComputeTask{Key: small, RunID: 1, Priority: wire.Priority{-1}})
	if len(o.Execute) != 1 || o.Execute[0].Key != small {
		t.Errorf("%+v", o)
	}
}

// Values added since the last sample count too.
func TestNewValuesCountBeforeTheNextMeasurement(t *testing.T) {
	m, _ := machineWithResult(t)
	apply(t, m, mebibytesAt(0, 60))
	for _, nbytes := range []int64{0, 10 * mebibyte} {
		apply(t, m, &UpdateData{Items: []Item{{Key: wire.StrKey("scattered"), Data: 1, Nbytes: nbytes}}})
		o := apply(t, m, Unpause{})
		if waits := len(o.Execute) == 0; waits != (nbytes > 0) {
			t.Fatalf("after a value of %d bytes: %+v", nbytes, o)
		}
		m, _ = machineWithResult(t)
		apply(t, m, mebibytesAt(0, 60))
	}
}

// Later tasks with the same prefix may have smaller results.
func TestLargeResultsAreForgotten(t *testing.T) {
	m, _ := machineWithResult(t)
	for range 200 {
		m.memory.results.age()
	}
	if r := m.memory.results; r.largest != 0 || len(r.byPrefix) > 0 {
		t.Errorf("%+v", r)
	}
	for i := range 3 * maxPrefixes {
		m.memory.results.add(&Task{Key: wire.StrKey(fmt.Sprint("name", i))}, mebibyte)
	}
	if n := len(m.memory.results.byPrefix); n > maxPrefixes {
		t.Errorf("%d names", n)
	}
}
