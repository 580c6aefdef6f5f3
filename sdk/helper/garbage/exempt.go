package garbage

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"unsafe"
)

// minExempt is the size from which a slice is worth exempting.
const minExempt = 4 << 20

var exempt struct {
	sync.Mutex
	bytes   int64
	watched bool // adjustGrowth runs after the next collection
}

// Exempt keeps a newly allocated slice from raising the amount of garbage that may accumulate,
// and returns it. By default, the runtime allows as much garbage as live data, so a large list
// would take twice its size, although it costs nothing to scan. Exempt does nothing if GOGC is set.
func Exempt[T byte | int32 | uint32](s []T) []T {
	size := int64(cap(s)) * int64(unsafe.Sizeof(T(0)))
	if size < minExempt || os.Getenv("GOGC") != "" {
		return s
	}

	adjustGrowth(size)
	runtime.AddCleanup(unsafe.SliceData(s), adjustGrowth, -size)
	return s
}

// adjustGrowth adds to the exempt bytes, and lets the rest of the heap double. The change is 0
// after a collection.
func adjustGrowth(change int64) {
	exempt.Lock()
	defer exempt.Unlock()

	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)

	exempt.bytes += change
	rest := max(int64(live[0].Value.Uint64())-exempt.bytes, Minimum)
	debug.SetGCPercent(max(int(100*rest/(rest+exempt.bytes)), 1))

	if change == 0 {
		exempt.watched = false
	}
	if !exempt.watched && exempt.bytes > 0 {
		exempt.watched = true
		runtime.AddCleanup(new(*byte), adjustGrowth, 0)
	}
}
