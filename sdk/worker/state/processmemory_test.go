package state

import (
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// limitedMachine returns a machine with thresholds for a 100-byte memory limit.
func limitedMachine() *Machine {
	return New(Config{Memory: MemoryLimits{Target: 60, Spill: 70, Floor: 60, Pause: 80, Resume: 78}})
}

// sampleAt returns a memory sample taken at the given time.
func sampleAt(seconds float64, process int64, status string) *MemorySample {
	return &MemorySample{Now: time.Duration(seconds * float64(time.Second)), Process: process, Status: status}
}

// sampleAfterCollection returns a memory sample taken after a garbage collection.
func sampleAfterCollection(seconds float64, process int64, status string) *MemorySample {
	s := sampleAt(seconds, process, status)
	s.Collected = time.Millisecond
	return s
}

func TestPause_AfterIneffectiveGC(t *testing.T) {
	m := limitedMachine()
	steps := []struct {
		sample *MemorySample
		want   MemoryOrders
	}{
		{sampleAt(0, 80, "running"), MemoryOrders{}},
		{sampleAt(1, 81, "running"), MemoryOrders{Collect: true}},
		{sampleAt(1.1, 85, "running"), MemoryOrders{}}, // still collecting
		{sampleAfterCollection(1.2, 79, "running"), MemoryOrders{}},
		{sampleAt(2, 81, "running"), MemoryOrders{Collect: true}},
		{sampleAfterCollection(2.1, 82, "running"), MemoryOrders{Status: "paused"}},
		{sampleAt(2.2, 82, "paused"), MemoryOrders{}}, // too soon to collect again
		{sampleAt(3, 79, "paused"), MemoryOrders{Collect: true}},
		{sampleAfterCollection(3.1, 78, "paused"), MemoryOrders{}},
		{sampleAt(3.2, 77, "paused"), MemoryOrders{}}, // too soon to resume
		{sampleAt(4.2, 77, "paused"), MemoryOrders{Status: "running"}},
	}

	m.config.Memory.Spill = 0
	for i, s := range steps {
		if got := apply(t, m, s.sample).Memory; got != s.want {
			t.Fatalf("step %d: %+v, wants %+v", i, got, s.want)
		}
	}
}

// Otherwise tasks that produce large values would constantly pause and resume the worker.
func TestPause_ResumeHysteresis(t *testing.T) {
	m := limitedMachine()
	apply(t, m, sampleAfterCollection(1, 81, "running"), sampleAfterCollection(1.1, 82, "running"))

	for _, s := range []struct {
		seconds float64
		process int64
		want    string
	}{{1.2, 77, ""}, {3, 61, ""}, {3.05, 59, "running"}, {3.2, 79, ""}, {3.2, 77, "running"}} {
		if got := apply(t, m, sampleAt(s.seconds, s.process, "paused")).Memory.Status; got != s.want {
			t.Errorf("after %v s with %d bytes: %q, want %q", s.seconds, s.process, got, s.want)
		}
	}
}

func TestMemory_IgnoredWithoutThresholds(t *testing.T) {
	m := New(Config{})
	storeValues(t, m, 1000)
	if o := apply(t, m, sampleAt(0, 1<<40, "running")); !o.Empty() {
		t.Errorf("%+v", o)
	}
}

func TestSpill_UntilProcessFits(t *testing.T) {
	m := limitedMachine()
	m.config.Memory.Pause = 0

	storeValues(t, m, 6, 6, 6, 6, 6)
	if o := apply(t, m, sampleAt(0, 70, "running")); !o.Empty() {
		t.Errorf("at the threshold: %+v", o)
	}
	if o := apply(t, m, sampleAt(1, 72, "running")); !o.Memory.Collect || len(o.Spill) > 0 {
		t.Fatalf("first a collection: %+v", o)
	}

	o := apply(t, m, sampleAfterCollection(1.1, 71, "running"))
	wantSpills(t, o, 0, 1)

	first, second := o.Spill[0], o.Spill[1]
	wantSpills(t, apply(t, m, sampleAt(1.2, 71, "running")))

	apply(t, m, &Spilled{Spill: first, Data: "a", DiskBytes: 1}, &Spilled{Spill: second, Data: "b", DiskBytes: 1})
	o = apply(t, m, sampleAt(1.3, 71, "running"))
	if !o.Empty() {
		t.Errorf("before the next collection: %+v", o)
	}

	o = apply(t, m, sampleAt(2, 71, "running"))
	if !o.Memory.Collect {
		t.Errorf("wants to see what that helped: %+v", o)
	}
	wantSpills(t, apply(t, m, sampleAfterCollection(2.1, 65, "running")), 2) // between Floor and Spill, so spilling continues

	m.memory.writingBytes = 0
	m.Task(key(2)).location = unspillable

	apply(t, m, sampleAt(3, 60, "running"))
	if m.memory.spilling {
		t.Error("goes on below the floor")
	}

	o = apply(t, m, sampleAt(4, 69, "running"))
	if !o.Empty() {
		t.Errorf("starts again before the threshold: %+v", o)
	}
}

func TestSpill_NoGCWaitWithoutGarbage(t *testing.T) {
	m := limitedMachine()
	m.config.Memory.FreesAtOnce = true
	storeValues(t, m, 6, 6, 6, 6, 6)
	wantSpills(t, apply(t, m, sampleAt(1, 72, "running")), 0, 1)
	wantSpills(t, apply(t, m, sampleAt(1.1, 78, "running")), 2) // the first two are still being written

	apply(t, m, sampleAfterCollection(2, 81, "running"), sampleAfterCollection(2.1, 82, "running"))
	if got := apply(t, m, sampleAt(2.2, 77, "paused")).Memory.Status; got != "running" {
		t.Errorf("below Resume the status becomes %q", got)
	}
}

func TestMemory_ThrottlesUnmanagedWarning(t *testing.T) {
	m := limitedMachine()
	m.config.Memory.Pause = 0

	warned, widened := 0, 0
	for i := range 900 {
		o := apply(t, m, sampleAfterCollection(float64(i), 75, "running")).Memory
		if o.Warn {
			warned++
		}
		if o.HeapLimit == HeapRaised {
			widened++
		}
	}

	if warned != 3 || widened != 1 {
		t.Errorf("%d warnings in 15 minutes, %d times more room for the collector", warned, widened)
	}
	if o := apply(t, m, sampleAt(1000, 65, "running")); o.Memory.HeapLimit != "" {
		t.Error("narrow above the floor")
	}
	if o := apply(t, m, sampleAt(1001, 60, "running")); o.Memory.HeapLimit != HeapNormal {
		t.Error("not narrow again")
	}
}

// pausedFor returns the instructions after the worker has been paused for the given time
// and garbage collection has not helped.
func pausedFor(t *testing.T, m *Machine, seconds float64) MemoryOrders {
	t.Helper()
	return apply(t, m, sampleAfterCollection(seconds, 85, "paused")).Memory
}

func TestPause_RestartsIfNothingToFree(t *testing.T) {
	m := limitedMachine()
	apply(t, m, sampleAt(0, 85, "running"), Pause{})

	for seconds := range 5 {
		if o := pausedFor(t, m, float64(seconds)); o.Restart || o.Status != "" {
			t.Fatalf("after %d s: %+v", seconds, o)
		}
	}

	m.memory.nextCollection = time.Minute // as after a slow collection
	if o := apply(t, m, sampleAt(5, 85, "paused")).Memory; o.Restart || !o.Collect {
		t.Errorf("want a last collection first: %+v", o)
	}
	if o := pausedFor(t, m, 5.1); !o.Restart || o.Status != "" {
		t.Errorf("after 5 s: %+v", o)
	}
	if o := pausedFor(t, m, 35); o.Restart {
		t.Error("asks again at once")
	}
	if o := pausedFor(t, m, 36); !o.Restart {
		t.Error("does not ask again")
	}
}

func TestPause_WaitsForReclaimableMemory(t *testing.T) {
	for name, begin := range map[string]func(m *Machine){
		"a task runs":              func(m *Machine) { apply(t, m, task(7, 0)) },
		"a value is being written": func(m *Machine) { storeValues(t, m, 61) },
		"the disk is full":         func(m *Machine) { apply(t, m, &SpillFailed{Spill: storeValues(t, m, 61).Spill[0]}) },
		"switched off":             func(m *Machine) { m.config.Memory.Pause = 0 },
	} {
		t.Run(name, func(t *testing.T) {
			m := limitedMachine()
			begin(m)
			apply(t, m, Pause{})
			for seconds := range 100 {
				if o := pausedFor(t, m, float64(seconds)); o.Restart || o.Status != "" {
					t.Fatalf("after %d s: %+v", seconds, o)
				}
			}
		})
	}
}

// A restart would lose these values and tasks.
func TestPause_NoRestartWithIrreplaceableData(t *testing.T) {
	for name, begin := range map[string]func(m *Machine){
		"a value that cannot be written": func(m *Machine) {
			o := storeValues(t, m, 61)
			apply(t, m, &SpillFailed{Spill: o.Spill[0], Permanent: true})
		},
		"a task that stepped aside": func(m *Machine) {
			apply(t, m, task(7, 0))
			apply(t, m, &Secede{Key: key(7)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := limitedMachine()
			begin(m)
			apply(t, m, Pause{})
			pausedFor(t, m, 0)
			if o := pausedFor(t, m, 30); o.Restart || o.Status != "running" || !o.MemoryShort {
				t.Errorf("%+v", o)
			}
		})
	}
}

func TestPause_SuppressedAfterForceResume(t *testing.T) {
	m := limitedMachine()
	apply(t, m, Pause{})
	if o := apply(t, m, ForceResume{}).Memory; o.Status != "running" || !o.MemoryShort {
		t.Fatalf("%+v", o)
	}

	apply(t, m, Unpause{})
	if o := apply(t, m, sampleAfterCollection(1, 85, "running")).Memory; o.Status != "" {
		t.Errorf("pauses at once: %+v", o)
	}

	apply(t, m, sampleAt(2, 77, "running"))
	if o := apply(t, m, sampleAfterCollection(3, 85, "running")).Memory; o.Status != "paused" {
		t.Errorf("never pauses again: %+v", o)
	}
	if o := apply(t, m, Unpause{}, ForceResume{}).Memory; o.Status != "" {
		t.Errorf("resumed without a pause: %+v", o)
	}
}

// A paused worker accepts a retiring worker's results as long as they fit.
func TestPause_RescuesSmallResults(t *testing.T) {
	for name, tt := range map[string]struct {
		process, nbytes int64
		want            int // number of values requested
	}{
		"there is room":                 {82, 5, 1},
		"the value is too large":        {82, 9, 0},
		"the process is near its limit": {90, 1, 0},
	} {
		m := limitedMachine()
		apply(t, m, sampleAfterCollection(1, tt.process, "running"), Pause{})

		o := apply(t, m, &wire.AcquireReplicas{
			WhoHas: wire.KeyAddresses{at(1, peerA)},
			Nbytes: wire.KeySizes{{Key: key(1), Nbytes: tt.nbytes}},
		})
		if len(o.Gather) != tt.want {
			t.Errorf("%s: it asks for %+v", name, o.Gather)
		}
	}
}

// A result that would not fit must not be computed while nothing can be spilled.
func TestPause_FullDiskBeforeLargeResult(t *testing.T) {
	m := New(Config{NThreads: 1, Memory: limitsOf(100 * mib)})
	apply(t, m, sampleAfterCollection(0, 20*mib, "running"), named("load-1"))
	apply(t, m, &Done{Key: wire.StrKey("load-1"), Data: 1, Nbytes: 35 * mib})
	m.writeFailed()
	apply(t, m, sampleAfterCollection(0.1, 55*mib, "running"))

	if o := apply(t, m, named("load-2")); len(o.Execute) > 0 {
		t.Fatal("the task started")
	}
	if o := apply(t, m, sampleAfterCollection(0.2, 55*mib, "running")); o.Memory.Status != "paused" {
		t.Fatalf("not paused: %+v", o.Memory)
	}

	o := apply(t, m, Pause{}, sampleAfterCollection(60, 55*mib, "paused"))
	if o.Memory.Status != "" || o.Memory.Restart || len(o.Spill) != 1 {
		t.Fatalf("want only another attempt to write: %+v", o)
	}

	apply(t, m, &Spilled{Spill: o.Spill[0], Data: "file", DiskBytes: 1})
	if o := apply(t, m, sampleAfterCollection(61, 20*mib, "paused")); o.Memory.Status != "running" {
		t.Errorf("not resumed: %+v", o.Memory)
	}
}
