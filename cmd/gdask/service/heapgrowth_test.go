package service

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"testing/synctest"
	"time"
)

func TestLargeHeap_LimitsGrowth(t *testing.T) {
	t.Setenv("GOGC", "")
	defer debug.SetGCPercent(debug.SetGCPercent(defaultPercent))

	synctest.Test(t, func(t *testing.T) {
		defer LimitHeapGrowth(t.Context())()

		want := func(percent uint64) {
			t.Helper()

			runtime.GC()
			<-time.After(2 * heapInterval)
			sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
			metrics.Read(sample)
			if sample[0].Value.Uint64() != percent {
				t.Errorf("GOGC is %d, want %d", sample[0].Value.Uint64(), percent)
			}
		}

		untouched := make([]byte, largeHeap)
		want(largeHeapPercent)

		runtime.KeepAlive(untouched)
		want(defaultPercent)
	})
}
