package scheduler

import (
	"fmt"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// BenchmarkNoop measures the scheduler's per-task overhead. The client and workers run in
// the same process and do almost nothing.
func BenchmarkNoop(b *testing.B) {
	for _, workers := range []int{1, 4} {
		b.Run(fmt.Sprintf("workers=%d", workers), func(b *testing.B) { benchmarkNoop(b, workers) })
	}
}

func benchmarkNoop(b *testing.B, workers int) {
	b.Helper()

	useDisk(b)
	s := start(b, func(set *Options) {
		set.Listen = []string{"memory://"}
		set.State.Validate = false
	})
	for i := range workers {
		echoWorker(b, s, fmt.Sprint("memory://host/w", i))
	}

	c := dial(b, s)
	if err := c.Send(&wire.RegisterClient{Client: "c"}); err != nil {
		b.Fatal(err)
	}

	if _, err := c.Recv(); err != nil {
		b.Fatal(err)
	}

	tasks := make([]wire.TaskDef, b.N)
	keys := make([]wire.Key, b.N)
	for i := range tasks {
		tasks[i] = noop(fmt.Sprint("noop-", i))
		keys[i] = tasks[i].Key
	}

	busy := busyTime(b, s)
	b.ReportAllocs()
	b.ResetTimer()

	if err := c.SendBatch([]wire.Msg{&wire.UpdateGraph{Tasks: tasks, Keys: keys}}); err != nil {
		b.Fatal(err)
	}

	for done := 0; done < b.N; {
		in, err := c.Recv()
		if err != nil {
			b.Fatal(err)
		}
		done += len(in.Msgs)
	}

	b.StopTimer()
	b.ReportMetric(float64(busyTime(b, s)-busy)/float64(b.N), "loop-ns/task")
}

// busyTime returns the total time the scheduler's loop has been busy.
func busyTime(b *testing.B, s *Scheduler) (busy time.Duration) {
	b.Helper()
	if err := s.loop.Read(b.Context(), func() { busy = s.loop.Load().Busy }); err != nil {
		b.Fatal(err)
	}
	return busy
}

// echoWorker finishes each task immediately.
func echoWorker(b *testing.B, s *Scheduler, address string) {
	b.Helper()

	c := dial(b, s)
	if err := c.Send(&wire.RegisterWorker{Address: address, Status: "running", NThreads: 1, Runtimes: []string{"go"}}); err != nil {
		b.Fatal(err)
	}

	if _, err := c.Recv(); err != nil {
		b.Fatal(err)
	}

	done := make(chan struct{})
	b.Cleanup(func() {
		_ = c.Close()
		<-done
	})

	tiny := []wire.StartStop{{Action: "compute", Start: 1, Stop: 1.000001}}
	go func() {
		defer close(done)

		for {
			in, err := c.Recv()
			if err != nil {
				return
			}

			out := make([]wire.Msg, 0, len(in.Msgs))
			for _, m := range in.Msgs {
				if m, ok := m.(*wire.ComputeTask); ok {
					f := finish(m)
					f.StartStops = tiny
					out = append(out, f)
				}
			}

			if len(out) > 0 && c.SendBatch(out) != nil {
				return
			}
		}
	}()
}
