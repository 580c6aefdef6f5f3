package state

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// poolWorker returns a pool worker with one thread and 1000 bytes of memory.
func poolWorker(name string, resources map[string]float64) AddWorker {
	return AddWorker{Address: name, Name: name, NThreads: 1, MemoryLimit: 1000, Status: "running", Resources: resources}
}

// many returns n tasks with the same resource requirements.
func many(prefix string, n int, needs wire.Resources) (defs []any, wants string) {
	for i := range n {
		d := taskDef(fmt.Sprint(prefix, "-", i))
		d.Resources = needs
		defs = append(defs, d)
		wants = wants + fmt.Sprint(prefix, "-", i, " ")
	}
	return defs, wants
}

// loads returns the number of workers that each pool's workload needs.
func (s *script) loads(pools ...WorkerPool) string {
	s.t.Helper()

	s.do(SetWorkerPools{Pools: pools})
	var text []string
	for _, l := range s.m.PoolLoads(nil) {
		text = append(text, fmt.Sprintf("%d for %d+%d", int(math.Ceil(l.Workers-1e-6)), l.Running, l.Waiting))
	}
	return strings.Join(text, ", ")
}

func TestPools_Load(t *testing.T) {
	gpu := map[string]float64{"GPU": 2}
	cpuPool := WorkerPool{Name: "cpu", Next: poolWorker("", nil), Maximum: 5}
	gpuPool := WorkerPool{Name: "gpu", Next: poolWorker("", gpu), Maximum: 50}

	with := func(p WorkerPool, change func(*WorkerPool)) WorkerPool {
		change(&p)
		return p
	}

	for name, c := range map[string]struct {
		submit func(s *script)
		pools  []WorkerPool
		want   string
	}{
		"no work":                  {func(*script) {}, []WorkerPool{cpuPool}, "0 for 0+0"},
		"half a second for each":   {submitMany(20, nil), []WorkerPool{cpuPool}, "2 for 0+20"},
		"two threads":              {submitMany(20, nil), []WorkerPool{with(cpuPool, func(p *WorkerPool) { p.Next.NThreads = 2 })}, "1 for 0+20"},
		"less time":                {submitMany(20, nil), []WorkerPool{with(cpuPool, func(p *WorkerPool) { p.TargetDuration = time.Second })}, "10 for 0+20"},
		"no more than tasks":       {submitMany(3, nil), []WorkerPool{with(cpuPool, func(p *WorkerPool) { p.TargetDuration = 1 })}, "3 for 0+3"},
		"needs a GPU":              {submitMany(20, wire.Resources{"GPU": 1}), []WorkerPool{cpuPool, gpuPool}, "0 for 0+0, 2 for 0+20"},
		"needs two GPUs each":      {submitMany(20, wire.Resources{"GPU": 2}), []WorkerPool{cpuPool, gpuPool}, "0 for 0+0, 2 for 0+20"},
		"needs more than there is": {submitMany(20, wire.Resources{"GPU": 3}), []WorkerPool{cpuPool, gpuPool}, "0 for 0+0, 0 for 0+0"},
		"both could":               {submitMany(20, nil), []WorkerPool{cpuPool, gpuPool}, "2 for 0+20, 0 for 0+0"},
		"the first is full":        {submitMany(70, nil), []WorkerPool{cpuPool, gpuPool}, "5 for 0+50, 2 for 0+20"},
		"all are full":             {submitMany(600, nil), []WorkerPool{cpuPool, gpuPool}, "10 for 0+100, 50 for 0+500"},
		"the second has workers already": {submitMany(20, nil), []WorkerPool{cpuPool, with(gpuPool, func(p *WorkerPool) {
			p.Workers = []string{"a", "b", "c"}
		})},
			"0 for 0+0, 2 for 0+20"},
		"those that few can run come first": {func(s *script) {
			submitMany(20, nil)(s)
			defs, wants := many("z", 50, wire.Resources{"GPU": 1})
			s.submit(wants, defs...)
		}, []WorkerPool{with(gpuPool, func(p *WorkerPool) { p.Maximum = 5 }), cpuPool}, "5 for 0+50, 2 for 0+20"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			c.submit(s)
			if got := s.loads(c.pools...); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

func submitMany(n int, needs wire.Resources) func(*script) {
	return func(s *script) {
		defs, wants := many("x", n, needs)
		s.submit(wants, defs...)
	}
}

func TestPools_TasksWaitForScaleUp(t *testing.T) {
	s := newScript(t, func(c *Config) { c.FailFastGrace = 0 })
	s.join("w")
	gpu := WorkerPool{Name: "gpu", Next: poolWorker("", map[string]float64{"GPU": 1}), Maximum: 1}

	gpu.Next.Runtimes = []string{"go"}
	if got := s.loads(gpu); got != "0 for 0+0" {
		t.Error(got)
	}

	s.submit("x-0", wire.TaskDef{
		Key:       ks("x-0")[0],
		Runtime:   "go",
		RunSpec:   wire.StringOpaque("f"),
		Resources: wire.Resources{"GPU": 1},
	})

	s.states("x-0 no-worker")
	if got := s.loads(gpu); got != "1 for 0+1" {
		t.Error(got)
	}
	if got := strings.Join(s.m.Explain(ks("x-0")[0]), "\n"); !strings.Contains(got, "another worker in pool gpu could run x-0") {
		t.Error(got)
	}

	s.submit("y", wire.TaskDef{
		Key:       ks("y")[0],
		Runtime:   "go",
		RunSpec:   wire.StringOpaque("f"),
		Resources: wire.Resources{"GPU": 2},
	})

	s.states("x-0 no-worker", "y erred")
	s.loads() // removes the pool
	s.do(Tick{})
	s.states("x-0 erred")
}

// The runtimes of a worker class are unknown until one of its workers joins.
func TestPools_LearnRuntimes(t *testing.T) {
	s := newScript(t, awaitUnsupported)
	s.submit("x", "x") // a Python task

	pool := WorkerPool{Next: poolWorker("", nil), Maximum: 3, Workers: []string{"a"}}
	if got := s.loads(pool); got != "1 for 0+1" {
		t.Error(got)
	}

	a := poolWorker("a", nil)
	a.Runtimes = []string{"go"}
	s.do(a)

	for range 2 {
		if got := s.loads(pool); got != "0 for 0+0" {
			t.Error(got)
		}
		if got := s.m.PoolLoads(nil)[0].Unsuited; !strings.Contains(got, "runtime python") {
			t.Errorf("unsuited: %q", got)
		}
		s.do(RemoveWorker{Address: "a", Expected: true}) // the pool remembers the runtimes
	}
}

func TestPools_RunningTaskLoad(t *testing.T) {
	s := newScript(t)
	gpu := map[string]float64{"GPU": 1}
	next := poolWorker("", gpu)
	next.NThreads = 4

	pool := WorkerPool{Next: next, Maximum: 9, Workers: []string{"a", "b"}}
	for _, n := range pool.Workers {
		w := next
		w.Address = n
		w.Name = n
		s.do(w)
	}

	defs, wants := many("x", 5, wire.Resources{"GPU": 1})
	s.submit(wants, defs...)
	s.do(Heartbeat{Address: "a", Executing: []KeyDuration{{Key: s.m.Processing("a")[0], Seconds: 100}}})
	s.do(Heartbeat{Address: "b", Executing: []KeyDuration{{Key: s.m.Processing("b")[0], Seconds: 100}}})

	// Each worker has four threads but only one GPU, so each of the five tasks needs a
	// separate worker.
	if got := s.loads(pool); got != "5 for 2+3" {
		t.Error(got)
	}
}

func TestPools_ClosableWorkers(t *testing.T) {
	for name, c := range map[string]struct {
		pool   string // names of the pool's workers
		others string // names of other workers
		ending string // names of the workers that the pool is stopping
		before func(s *script)
		want   string
	}{
		"idle ones":         {"a b c", "", "", func(*script) {}, "a b c"},
		"those of the pool": {"b", "a c", "", func(*script) {}, "b"},
		"not busy ones":     {"a b c", "", "", func(s *script) { s.submit("x", onWorker("x", "a")) }, "b c"},
		"data last":         {"a b c", "", "", func(s *script) { s.data("x", "a", 10) }, "b c"},
		"data where there is room": {"a b c", "", "", func(s *script) {
			s.data("x", "a", 200)
			s.data("y", "b", 100)
		}, "c b"},
		"data without room": {"a b c", "", "", func(s *script) {
			s.data("x", "a", 600)
			s.data("y", "b", 500)
		}, "c"},
		"the last one if others have room":   {"a b", "c", "", func(s *script) { s.data("x", "a", 10) }, "b a"},
		"the last one but for one that ends": {"a", "", "b", func(s *script) { s.data("x", "a", 10) }, ""},
		"the last one if none has":           {"a", "c", "", func(s *script) { s.data("x", "a", 600) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			for n := range strings.FieldsSeq(c.pool + " " + c.others + " " + c.ending) {
				s.do(poolWorker(n, nil))
			}
			c.before(s)

			s.do(SetWorkerPools{Pools: []WorkerPool{{
				Workers: strings.Fields(c.pool),
				Ending:  strings.Fields(c.ending),
				Next:    poolWorker("", nil),
				Maximum: 3,
			}}})
			if got := strings.Join(s.m.PoolLoads(nil)[0].Closable, " "); got != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

func TestPools_CloseSmallWorkersFirst(t *testing.T) {
	s := newScript(t)
	small := poolWorker("small", nil)
	small.MemoryLimit = 800
	s.do(poolWorker("a", nil))
	s.do(poolWorker("b", nil))
	s.do(small)
	s.do(SetWorkerPools{Pools: []WorkerPool{{Workers: []string{"a", "b", "small"}, Next: poolWorker("", nil), Maximum: 3}}})

	expect := func(name string, got []string, want string) {
		t.Helper()
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	expect("without results", s.m.PoolLoads(nil)[0].Closable, "small a b")

	s.data("x", "small", 10)
	expect("with a result", s.m.PoolLoads(nil)[0].Closable, "small a")
	expect("a fixed number", s.m.WorkersToClose(ScaleDown{N: 1, SmallestFirst: true}), "small")
	expect("Dask's order", s.m.WorkersToClose(ScaleDown{N: 1}), "a")

	s.data("y", "small", 600)
	expect("with results that need both others", s.m.PoolLoads(nil)[0].Closable, "small")
}

func TestPools_PluginsKeepWorkers(t *testing.T) {
	s := newScript(t)
	s.do(poolWorker("a", nil))
	s.do(poolWorker("b", nil))
	s.do(SetWorkerPools{Pools: []WorkerPool{{Workers: []string{"a", "b"}, Next: poolWorker("", nil), Maximum: 3}}})
	if got := s.m.PoolLoads([]string{"b"})[0].Closable; !slices.Equal(got, []string{"b"}) {
		t.Errorf("%q", got)
	}
}

func TestPools_ExplainAndReviveOnlySuitable(t *testing.T) {
	s := newScript(t)
	pools := []WorkerPool{
		{Name: "cpu", Next: poolWorker("", nil), Maximum: 1, WaitReason: "queued"},
		{Name: "gpu", Next: poolWorker("", map[string]float64{"GPU": 1}), WaitReason: "bad prologue", Paused: true},
	}
	s.loads(pools...)

	d := taskDef("train")
	d.Resources = wire.Resources{"GPU": 1}
	s.do(AddBatchTasks{Client: "batch-1", Batch: "night", Tasks: []wire.TaskDef{d}, Items: []*wire.BatchItem{{Attempt: 1}}})

	want := "pool gpu: bad prologue; fix the cause, then run `gdask retry night`"
	if got := s.m.UnrunnableReason(d.Key); got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	s.do(RevivePools{Task: d.Key})
	s.loads(pools...)
	if loads := s.m.PoolLoads(nil); loads[0].Revivals != 0 || loads[1].Revivals != 1 {
		t.Errorf("loads %+v", loads)
	}
	if got := s.m.UnrunnableReason(d.Key); got != "" {
		t.Errorf("the pool is about to resume, but the reason is %q", got)
	}
}

func TestPools_DeathWithTasksRevives(t *testing.T) {
	s := newScript(t)
	s.loads(WorkerPool{Workers: []string{"a"}, Next: poolWorker("", nil), Maximum: 1})

	for tasks := range 2 {
		s.do(poolWorker("a", nil))
		submitMany(tasks, nil)(s)
		s.do(RemoveWorker{Address: "a"})

		if got := s.m.PoolLoads(nil)[0].Revivals; got != tasks {
			t.Errorf("%d revivals after a death with %d tasks", got, tasks)
		}
	}
}
