package garbage

import (
	"testing"
)

const mib = 1 << 20

func TestFreeWhenIdle_OnlyAfterWork(t *testing.T) {
	var a allocations
	total := uint64(0)
	for i, s := range []struct {
		allocated uint64 // during this second
		free      bool
	}{
		{10 * mib, false}, // process startup
		{0, true},
		{10 * mib, false},
		{0, false}, // below the threshold
		{500 * mib, false},
		{200 * mib, false}, // still busy
		{1 * mib, true},
		{1 * mib, false}, // nothing new
		{3 * mib, false},
		{40 * mib, false},
		{2 * mib, true},
	} {
		total += s.allocated
		if got := a.shouldFree(total, 30*mib); got != s.free {
			t.Errorf("second %d: free %v, want %v", i, got, s.free)
		}
	}
}

func TestFreeWhenIdle_SmallHeapDuringModerateWork(t *testing.T) {
	var a allocations
	total := uint64(0)
	for i, s := range []struct {
		allocated uint64 // during this second
		free      bool
	}{
		{10 * mib, true},
		{1 * mib, false},
		{1 * mib, true},
		{6 * mib, true},
		{300 * mib, false}, // the runtime collects many times per second
		{0, true},
		{0, false},
	} {
		total += s.allocated
		if got := a.shouldFree(total, 2*mib); got != s.free {
			t.Errorf("second %d: free %v, want %v", i, got, s.free)
		}
	}
}

func TestFreeWhenIdle_LargeHeapNeedsMoreGarbage(t *testing.T) {
	a := allocations{last: 100 * mib, freed: mib}
	if a.shouldFree(101*mib, 200*mib) {
		t.Error("collected 200 MiB for 100 MiB of garbage")
	}
}
