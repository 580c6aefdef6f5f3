package garbage

import (
	"runtime"
	"runtime/metrics"
	"testing"
)

func readMetric(name string) uint64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

func TestExempt_LimitsGarbageWhileLive(t *testing.T) {
	const size = 256 << 20
	t.Setenv("GOGC", "")

	untouched := Exempt(make([]byte, size))
	runtime.GC()
	if goal := readMetric("/gc/heap/goal:bytes"); goal > size*3/2 {
		t.Errorf("the heap may grow to %d bytes", goal)
	}
	runtime.KeepAlive(untouched)

	for isWatched() {
		runtime.GC()
	}
	if percent := readMetric("/gc/gogc:percent"); percent != 100 {
		t.Errorf("GOGC is %d afterward", percent)
	}
}

func isWatched() bool {
	exempt.Lock()
	defer exempt.Unlock()
	return exempt.watched
}
