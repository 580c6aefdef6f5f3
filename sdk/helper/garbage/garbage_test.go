package garbage

import (
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
)

// block prevents the compiler from optimizing the allocation away.
var block []byte

// collections allocates the given number of bytes and returns how many GC cycles ran.
func collections(bytes int) uint32 {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	for range bytes >> 10 {
		block = make([]byte, 1<<10)
	}

	runtime.ReadMemStats(&after)
	return after.NumGC - before.NumGC
}

func TestGC_LessFrequentForSmallHeap(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	defer func() { once, reserved = sync.Once{}, nil }()

	t.Setenv("GOMEMLIMIT", "")
	const some = Minimum / 2
	t.Setenv("GOGC", "100")

	AllowMinimum()
	if collections(some) == 0 {
		t.Errorf("no collection while %d bytes of garbage arose, although the user has set GOGC", some)
	}

	t.Setenv("GOGC", "")
	AllowMinimum()
	if n := collections(some); n > 0 {
		t.Errorf("%d collections while %d bytes of garbage arose; want none below %d", n, some, Minimum)
	}
	if collections(8*Minimum) == 0 {
		t.Errorf("no collection while %d bytes of garbage arose", 8*Minimum)
	}
}
