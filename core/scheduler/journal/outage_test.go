package journal

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/memoryfs"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// pass advances the fake clock.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func timed(fn func()) time.Duration {
	startTime := time.Now()
	fn()
	return time.Since(startTime)
}

// hang returns a hook that blocks the given operations, or all, until resume is closed.
func hang(resume chan struct{}, ops ...string) func(op, name string) error {
	return func(op, _ string) error {
		if len(ops) == 0 || slices.Contains(ops, op) {
			<-resume
		}
		return nil
	}
}

// wantSaved checks that j has no problem, and that n steps would survive being killed.
func wantSaved(t *testing.T, j *Journal, m *memoryfs.FS, n int) {
	t.Helper()
	if r := recovered(t, m.After(memoryfs.Killed)); steps(t, r) != n || r.Incomplete != "" || j.Status().Problem != "" {
		t.Fatalf("want %d steps, got %d: %+v, %+v", n, steps(t, r), r, j.Status())
	}
}

func TestSync_GroupsUnlessUrgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := memoryfs.New(nil)
		j := start(t, m)
		var syncs atomic.Int64
		m.SetFaults(0, func(op, _ string) error {
			if op == "sync" {
				syncs.Add(1)
			}
			return nil
		})

		order := make(chan int, 10)
		for i := range 10 {
			j.Append(step(i))
			j.AfterSync(false, func() { order <- i })
			pass(time.Millisecond)
		}
		if len(order) > 0 {
			t.Error("acknowledged before the sync")
		}

		pass(syncDelay)
		for i := range 10 {
			if got := <-order; got != i {
				t.Errorf("call %d came in place of %d", got, i)
			}
		}
		if took := timed(func() { save(j, step(10)...) }); took > 0 || syncs.Load() != 2 ||
			steps(t, recovered(t, m.After(memoryfs.LostAll))) != 11 {
			t.Errorf("%d syncs, the urgent one after %s", syncs.Load(), took)
		}

		must(t, j.Close(t.Context()))
		save(j, step(11)...) // must not block
	})
}

func TestOutage_DiskFullAtEveryOffset(t *testing.T) {
	for capacity, full := 1, true; full; capacity++ {
		synctest.Test(t, func(t *testing.T) {
			m := memoryfs.New(nil)
			m.SetFaults(capacity, nil)

			j := start(t, m)
			for i := range 3 {
				save(j, step(i)...)
			}

			pass(time.Second)
			r := recovered(t, m.After(memoryfs.LostAll))
			full = j.Status().Problem != ""
			if full != strings.Contains(r.Incomplete, "the disk was full") || (!full && steps(t, r) != 3) {
				t.Fatalf("capacity %d: %+v, %+v", capacity, j.Status(), r)
			}

			m.SetFaults(0, nil)
			pass(maxRetryDelay)
			save(j, step(3)...)
			wantSaved(t, j, m, 4)
			must(t, j.Close(t.Context()))
		})
	}
}

func TestOutage_LossReportExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := restarted(t, 1)
		m.SetFaults(1, nil)

		j := start(t, m)
		if s := j.Status(); !strings.Contains(s.Problem, "free some space") || s.Since != time.Now() {
			t.Errorf("%+v", s)
		}

		save(j, step(1)...)
		if err := j.Close(t.Context()); !errors.Is(err, ErrNotSaved) || !errors.Is(err, syscall.ENOSPC) {
			t.Error(err)
		}

		m.SetFaults(0, nil)
		j, r, err := tryOpen(t, m)

		must(t, err)
		if e := j.Begin(); e.Number != 3 || steps(t, r) != 1 ||
			!strings.Contains(r.Incomplete, "after 2000-01-01T00:00:00Z because the disk was full") {
			t.Errorf("%+v, %+v", e, r)
		}
		if recovered(t, m.After(memoryfs.Killed)).Incomplete == "" {
			t.Error("another crash would hide the loss")
		}

		pass(lossReportPeriod + maintenanceInterval)
		wantSaved(t, j, m, 1)
		must(t, j.Close(t.Context()))
	})
}

func TestOutage_CloseRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := memoryfs.New(nil)
		j := start(t, m)
		m.SetFaults(1, nil)
		save(j, step(0)...)
		pass(time.Minute)
		m.SetFaults(0, nil)

		must(t, j.Close(t.Context()))
		if r := recovered(t, m.After(memoryfs.LostAll)); steps(t, r) != 1 || !r.Clean || r.Incomplete != "" {
			t.Errorf("%+v", r)
		}
	})
}

func TestOutage_FreesOwnDiskSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := memoryfs.New(nil)
		m.SetFaults(3*reserveSize, nil)

		j := start(t, m)
		for range 100 {
			save(j, record.SchedulerPlugins.Put("key", record.Value{Raw: make([]byte, reserveSize/10)}))
			synctest.Wait()
		}
		wantSaved(t, j, m, 0)
		must(t, j.Close(t.Context()))
	})
}

func TestSync_FailureNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := memoryfs.New(nil)
		j := start(t, m)
		var tries atomic.Int64
		m.SetFaults(0, func(op, name string) error {
			if (op == "sync" || op == "truncate") && strings.HasPrefix(name, "0000000001") {
				tries.Add(1)
				return syscall.EIO
			}
			return nil
		})

		save(j, step(0)...)
		synctest.Wait()
		wantSaved(t, j, m, 1)

		must(t, j.Close(t.Context()))
		if tries.Load() != 1 {
			t.Errorf("%d tries", tries.Load())
		}
	})
}

func TestOutage_HungDiskRecovers(t *testing.T) {
	for _, ops := range [][]string{{"sync"}, {"write"}, nil} {
		synctest.Test(t, func(t *testing.T) {
			m := restarted(t, 1)
			j := start(t, m)
			resume := make(chan struct{})

			m.SetFaults(0, hang(resume, ops...))
			if took := timed(func() { save(j, step(1)...) }); took > 5*time.Second ||
				!strings.Contains(j.Status().Problem, "did not respond") {
				t.Errorf("%v: %+v after %s", ops, j.Status(), took)
			}
			if r := recovered(t, m.After(memoryfs.Killed)); ops != nil && !strings.Contains(r.Incomplete, "too slow") {
				t.Errorf("%v: %+v", ops, r)
			}
			if took := timed(func() { save(j, step(2)...) }); took > 0 {
				t.Errorf("%v: waited again for %s", ops, took)
			}

			pass(time.Hour)
			close(resume)
			synctest.Wait()
			wantSaved(t, j, m, 3)
			must(t, j.Close(t.Context()))
		})
	}
}

func TestOutage_KeepsRecordsDuringSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := memoryfs.New(nil)
		j := start(t, m)
		m.SetFaults(1, nil)
		save(j, step(0)...)
		synctest.Wait()

		resume := make(chan struct{})
		var created atomic.Int64
		m.SetFaults(0, func(op, _ string) error {
			if op == "create" && created.Add(1) == 2 {
				<-resume
			}
			return nil
		})

		pass(maxRetryDelay)
		save(j, step(1)...)
		close(resume)
		synctest.Wait()
		wantSaved(t, j, m, 2)
		must(t, j.Close(t.Context()))
	})
}

// heavy returns a graph of many tasks that share one run spec of 1 MiB.
func heavy(tasks int) record.Record {
	return &record.Graph{Tasks: slices.Repeat([]wire.TaskDef{{Key: "k", RunSpec: wire.Opaque{Raw: make([]byte, 1<<20)}}}, tasks)}
}

func TestOutage_ToleratesSlowLargeWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := memoryfs.New(nil)
		j := start(t, m)

		m.SetFaults(0, func(string, string) error {
			<-time.After(3 * time.Second)
			return nil
		})
		if took := timed(func() { save(j, heavy(6)) }); took < 30*time.Second || j.Status().Problem != "" {
			t.Errorf("%+v after %s", j.Status(), took)
		}

		m.SetFaults(0, nil)
		must(t, j.Close(t.Context()))
	})
}

func TestOutage_HungReadsBoundMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := memoryfs.New(nil)
		j := start(t, m)
		resume := make(chan struct{})
		m.SetFaults(0, hang(resume))

		for range 10 {
			save(j, heavy(100))
			pass(time.Second)
		}
		if p := j.Status().Problem; !strings.Contains(p, "cannot resume") || j.writer.outage.backlog != nil {
			t.Errorf("%s", p)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		if took := timed(func() {
			if err := j.Close(ctx); !errors.Is(err, ErrNotSaved) {
				t.Error(err)
			}
		}); took > time.Second {
			t.Errorf("Close took %s", took)
		}

		m.SetFaults(1, nil)
		close(resume)
	})
}

func TestOutage_ReplacedSchedulerStopsWriting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := memoryfs.New(nil) // it has no locks
		old := start(t, m)
		save(old, step(0)...)
		j := start(t, m)
		save(j, step(1)...)

		var acknowledged atomic.Bool
		old.Append(step(7))
		old.AfterSync(true, func() { acknowledged.Store(true) })
		<-old.Replaced()

		synctest.Wait()
		if acknowledged.Load() {
			t.Error("the replaced journal acknowledged a change")
		}
		if err := old.Remove(t.Context()); !errors.Is(err, errReplaced) {
			t.Error(err)
		}

		must(t, j.Close(t.Context()))
		if r := recovered(t, m.After(memoryfs.Killed)); steps(t, r) != 2 || r.Incomplete != "" {
			t.Errorf("%+v", r)
		}
	})
}
