package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

const gib = 1 << 30

func threads(n float64) wire.Resources { return wire.Resources{wire.ThreadsResource: n} }

func requiring(name string, needs wire.Resources) wire.TaskDef {
	d := taskDef(name)
	d.Resources = needs
	return d
}

func wideWorker(name string, n int) AddWorker {
	return AddWorker{Address: name, Name: name, NThreads: n, ReservableMemory: 8 * gib, Status: "running"}
}

func (s *script) submitAll(prefix string, n int, needs wire.Resources) {
	s.t.Helper()
	defs, wants := many(prefix, n, needs)
	s.submit(wants, defs...)
}

// assignedTo returns the sorted keys of a worker's tasks that start with prefix.
func (s *script) assignedTo(worker, prefix string) (keys []string) {
	for _, t := range s.m.workers.byAddress[worker].processing {
		if strings.HasPrefix(t.key.String(), prefix) {
			keys = append(keys, t.key.String())
		}
	}
	slices.Sort(keys)
	return keys
}

func (s *script) expectAssigned(worker, prefix string, want int) {
	s.t.Helper()
	if got := s.assignedTo(worker, prefix); len(got) != want {
		s.t.Fatalf("%s has %v, want %d such tasks", worker, got, want)
	}
}

func TestReservation_AssignsOnlyIfFits(t *testing.T) {
	for want, needs := range map[int]wire.Resources{2: threads(3), 4: {wire.MemoryResource: 2 * gib}} {
		s := newScript(t)
		s.do(wideWorker("w", 8))
		s.do(AddWorker{Address: "dask", NThreads: 8, MemoryLimit: 8 * gib, Status: "running"})
		s.submitAll("big", 6, needs)
		s.expectAssigned("w", "big", want)

		s.expectAssigned("dask", "big", 0)
		if w, _ := s.m.Worker("w"); len(w.Used)+len(w.Resources) > 0 {
			t.Errorf("the worker shows the resources %v and %v", w.Used, w.Resources)
		}
		if task, _ := s.m.Task(wire.StrKey("big-0")); task.Resources != nil {
			t.Errorf("the task shows the resources %v", task.Resources)
		}
	}
}

func TestReservation_PreventsStarvation(t *testing.T) {
	for name, c := range map[string]struct {
		big, small wire.Resources
		client     string
		duration   time.Duration
	}{
		"same program":    {threads(4), nil, "c", time.Second},
		"another program": {threads(4), nil, "other", time.Second},
		"pipelined":       {threads(4), nil, "c", time.Microsecond},
		"overtaking":      {threads(4), nil, "other", time.Microsecond},
		"memory":          {wire.Resources{wire.MemoryResource: 7 * gib}, wire.Resources{wire.MemoryResource: 2 * gib}, "other", time.Second},
		"GPUs":            {wire.Resources{wire.ThreadsResource: 2, "GPU": 2}, wire.Resources{"GPU": 1}, "other", time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, func(c *Config) { c.WorkerSaturation = 1.1 })
			s.do(AddClient{ID: "other"})
			w := wideWorker("w", 4)
			w.Resources = map[string]float64{"GPU": 2}
			s.do(w)

			for i := range 60 {
				if i == 8 {
					s.submit("big", requiring("big", c.big))
				}

				key := fmt.Sprintf("small-%02d", i)
				g := graph(key, requiring(key, c.small))
				g.Client = c.client
				s.do(g)

				if small := s.assignedTo("w", "small"); i >= 6 && len(small) > 0 {
					s.timed("w", small[0], c.duration)
				}
			}

			s.states("big processing")
		})
	}
}

func TestReservation_TakesFirstFreeWorker(t *testing.T) {
	s := newScript(t)
	s.do(wideWorker("u", 2))
	s.do(wideWorker("v", 2))
	s.submitAll("old", 4, nil)
	s.submit("big", requiring("big", threads(2)))
	s.submit("next", "next")
	s.finish("u", s.assignedTo("u", "old")[0])
	s.states("big queued", "next queued")
	s.contains(strings.Join(s.m.Explain(wire.StrKey("next")), "\n"), "worker u is making room for big, which needs 2 threads")

	s.finish("v", s.assignedTo("v", "old")[0])
	s.expectAssigned("v", "next", 1)

	s.finish("v", "next")
	s.finish("v", s.assignedTo("v", "old")[0])
	s.expectAssigned("v", "big", 1)

	s.submit("last", "last")
	s.expectAssigned("u", "last", 1)
}

func TestReservation_LeavesWorkerWithLongTask(t *testing.T) {
	s := newScript(t)
	s.do(wideWorker("u", 2))
	s.do(wideWorker("v", 2))
	s.submitAll("old", 4, nil)
	s.submit("big", requiring("big", threads(2)))
	s.submitAll("new", 5, nil)
	s.timed("u", s.assignedTo("u", "old")[0], time.Second)
	s.do(Heartbeat{Address: "u", Executing: []KeyDuration{{wire.StrKey(s.assignedTo("u", "old")[0]), 100}}})
	s.wait(time.Second)
	s.expectAssigned("u", "new", 1)

	for _, key := range s.assignedTo("v", "old") {
		s.finish("v", key)
	}
	s.expectAssigned("v", "big", 1)
}

func TestWideTask_SpareThreadsUsed(t *testing.T) {
	s := newScript(t)
	s.do(wideWorker("w", 8))
	s.submitAll("big", 3, threads(5))
	s.submitAll("small", 9, nil)
	s.expectAssigned("w", "small", 3)
	s.finish("w", "big-0")
	s.states("big-1 processing")
}

func TestReservation_AllowsChildrenOfSecededTask(t *testing.T) {
	s := newScript(t)
	s.do(wideWorker("w", 2))
	s.submit("parent", requiring("parent", wire.Resources{wire.ThreadsResource: 2, wire.MemoryResource: gib}))
	s.submit("big", requiring("big", wire.Resources{wire.ThreadsResource: 2, wire.MemoryResource: 8 * gib}))
	s.secede("w", "parent")
	s.submit("child", requiring("child", wire.Resources{wire.MemoryResource: gib}))
	s.states("big queued", "child processing")
}

func TestWideTask_BlocksPipelining(t *testing.T) {
	s := newScript(t)
	s.do(wideWorker("w", 4))
	s.submit("small-0", "small-0")
	s.timed("w", "small-0", time.Microsecond)
	s.submit("big", requiring("big", threads(4)))
	s.submit("small-1", "small-1")
	s.states("small-1 queued")
}

func TestWideTask_BlockedNarrowTaskStolen(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkerSaturation = 1.1 })
	s.do(wideWorker("u", 4))
	s.submit("big", requiring("big", threads(4)))

	small := taskDef("small")
	small.Priority = 1
	s.submit("small", small)
	s.join("v")
	s.skip()
	s.wait(time.Second)
	s.expect("u: give up small")
}

func TestReservation_Messages(t *testing.T) {
	for want, needs := range map[string]wire.Resources{
		"8 threads: the largest worker has 4 threads":                     threads(8),
		"9.00 GiB of memory: the largest worker has 8.00 GiB of memory":   {wire.MemoryResource: 9 * gib},
		"2h0m of remaining worker lifetime: no worker has more than 1h0m": {SecondsResource: 7200},
	} {
		s := newScript(t)
		w := wideWorker("w", 4)
		w.TimeLeft = time.Hour
		s.do(w)
		s.submit("x", requiring("x", needs))
		held := s.m.BlockedTasks()[0]

		s.contains(held.Needs+": "+held.Missing, want)
		if text := strings.Join(s.m.Explain(wire.StrKey("x")), "\n"); strings.Contains(text, "gdask-") ||
			!strings.Contains(text, held.Missing) {
			t.Errorf("the explanation is %q", text)
		}
	}
}

func TestPlacement_AvoidsExpiringWorkers(t *testing.T) {
	s := newScript(t)
	w := wideWorker("w", 4)
	w.TimeLeft = time.Hour
	s.do(w)
	halfHour := wire.Resources{SecondsResource: 1800}
	s.submit("x", requiring("x", halfHour))
	if sent := s.run("w", "x").ResourceRestrictions; sent != nil {
		t.Errorf("the worker was sent %v", sent)
	}
	s.wait(31 * time.Minute)
	s.submit("y", requiring("y", halfHour))
	s.states("y no-worker")

	w.Address = "back"
	w.Name = "back"
	w.TimeLeft = time.Minute
	w.Running = []wire.RunningTask{{Key: wire.StrKey("y"), RunID: 7}}
	s.do(w)
	s.expectAssigned("back", "y", 1) // it has already started
	s.submit("z", requiring("z", halfHour))
	s.join("unlimited")
	s.expectAssigned("unlimited", "z", 1)
}

func TestPools_CountThreadsMemoryAndTime(t *testing.T) {
	pool := WorkerPool{Next: AddWorker{NThreads: 8, MemoryLimit: 8 * gib, Lifetime: time.Hour}, Maximum: 50, TargetDuration: 1}
	for _, c := range []struct {
		needs          wire.Resources
		want, unsuited string
	}{
		{threads(4), "6 for 0+12", ""},
		{wire.Resources{wire.MemoryResource: 2 * gib}, "3 for 0+12", ""},
		{wire.Resources{SecondsResource: 1800}, "2 for 0+12", ""},
		{threads(9), "0 for 0+0", "9 threads, but the largest worker has 8 threads"},
		{wire.Resources{SecondsResource: 3600}, "0 for 0+0", "1h0m of remaining worker lifetime, but no worker has more than 55m"},
	} {
		s := newScript(t)
		s.submitAll("x", 12, c.needs)
		if got := s.loads(pool); got != c.want {
			t.Errorf("%v: %s, want %s", c.needs, got, c.want)
		}
		s.contains(s.m.PoolLoads(nil)[0].Unsuited, c.unsuited)
	}
}

func TestPools_ReportExpiringWorkers(t *testing.T) {
	s := newScript(t)
	for _, name := range []string{"busy", "idle"} {
		w := wideWorker(name, 4)
		w.Lifetime = time.Hour
		w.TimeLeft = time.Minute
		s.do(w)
	}

	s.submit("short", "short")
	s.submit("long", requiring("long", wire.Resources{SecondsResource: 1800}))
	if got := s.loads(WorkerPool{Workers: []string{"busy", "idle"}, Next: AddWorker{NThreads: 4}, Maximum: 5}); got != "2 for 1+1" {
		t.Errorf("load %s", got)
	}
	if got := s.m.PoolLoads(nil)[0].Expiring; !slices.Equal(got, []string{"idle"}) {
		t.Errorf("expiring: %v", got)
	}
}

func TestPools_ReplaceUndersizedAdoptedWorkers(t *testing.T) {
	s := newScript(t)
	w := wideWorker("old", 1)
	w.MemoryLimit = 100
	w.ReservableMemory = 100
	s.do(w)
	s.submit("large", requiring("large", wire.Resources{wire.MemoryResource: 500}))

	s.loads(WorkerPool{
		Workers: []string{"old"},
		Adopted: []string{"old"},
		Next:    AddWorker{NThreads: 1, MemoryLimit: 500},
		Maximum: 1,
	})
	if got := s.m.PoolLoads(nil)[0].Expiring; !slices.Equal(got, []string{"old"}) {
		t.Errorf("expiring: %v", got)
	}
	if got := s.loads(WorkerPool{Next: AddWorker{NThreads: 1, MemoryLimit: 500}, Maximum: 1}); got != "1 for 0+1" {
		t.Errorf("load without the adopted worker: %s", got)
	}
}
