package state

import (
	"fmt"
	"testing"
)

func TestLargeValues_ConsumedBeforeNextLoad(t *testing.T) {
	for nbytes, want := range map[int64]int{1 << 20: 2, 16 << 20: 1} {
		s := newScript(t)
		s.m.config.WorkerSaturation = 1.1
		s.m.config.PipelineDuration = 0
		s.joinWithMemory("w", 1<<30)

		var tasks []any
		for i := range 5 {
			tasks = append(tasks, fmt.Sprint("load-", i), fmt.Sprintf("sum-%d<-load-%d", i, i))
		}
		s.submit("sum-0 sum-1 sum-2 sum-3 sum-4", tasks...)

		// The first two were assigned before their size was known.
		s.finish("w", "load-0", nbytes)
		s.finish("w", "load-1", nbytes)

		w := s.m.workers.byAddress["w"]
		for _, key := range []string{"sum-0", "sum-1"} {
			s.finish("w", key)
			if len(w.processing) != want {
				t.Errorf("with %d bytes, %d tasks are assigned after %s, want %d", nbytes, len(w.processing), key, want)
			}
		}
	}
}

func TestLargeValues_LeaveNoThreadUnused(t *testing.T) {
	s := newScript(t)
	s.m.config.WorkerSaturation = 0.9
	s.do(AddWorker{Address: "w", NThreads: 2, Status: "running", MemoryLimit: 1 << 30, Runtimes: []string{"go", "python"}})
	s.data("in", "w", 16<<20)

	s.submit("sum", "sum<-in")
	s.submit("other", "other")
	s.run("w", "other")
}
