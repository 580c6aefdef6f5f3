package state

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/tinylib/msgp/msgp"
)

// many submits n tasks named prefix-0, prefix-1 and so on, and wants all of their results.
func (s *script) many(prefix string, n int) {
	s.t.Helper()

	var defs []any
	var wants []string
	for i := range n {
		k := fmt.Sprintf("%s-%d", prefix, i)
		defs, wants = append(defs, k), append(wants, k)
	}
	s.submit(strings.Join(wants, " "), defs...)
}

func (s *script) load(worker string) int { return len(s.m.Processing(worker)) }

func TestQueue_WorkerSlots(t *testing.T) {
	for _, c := range []struct {
		saturation    float64
		threads, want int
	}{
		{1, 2, 2}, {1.1, 1, 2}, {1.1, 10, 11}, {1.5, 3, 5}, {0.1, 4, 1}, {math.Inf(1), 1, 30}, {math.NaN(), 10, 11}, {-1, 1, 2}, {1, 0, 1},
	} {
		s := newScript(t, func(cf *Config) { cf.WorkerSaturation = c.saturation })
		s.do(AddWorker{Address: "w", NThreads: c.threads, Status: "running"})

		s.many("x", 30)
		if got := s.load("w"); got != c.want {
			t.Errorf("saturation %v, %d threads: %d tasks, want %d", c.saturation, c.threads, got, c.want)
		}
		if n := s.m.Counts(); n[Queued] != 30-c.want {
			t.Errorf("%d queued", n[Queued])
		}
	}
}

func TestQueue_FillsFreeSlot(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.submit("a b c d", "a", "b", "c", "d")
	s.skip()
	s.finish("v", "b")
	s.expect("c: b in memory", "v: compute c")

	s.finish("w", "a")
	s.expect("c: a in memory", "w: compute d")
}

func TestQueue_EqualShares(t *testing.T) {
	s := newScript(t)
	for i := range 5 {
		s.do(AddWorker{Address: fmt.Sprint("w", i), NThreads: 4, Status: "running"})
	}
	s.many("x", 10)

	for i := range 5 {
		if n := s.load(fmt.Sprint("w", i)); n != 2 {
			t.Errorf("w%d has %d of 10 tasks", i, n)
		}
	}
}

func TestQueue_SharesByThreads(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "big", NThreads: 6, Status: "running"})
	s.do(AddWorker{Address: "small", NThreads: 2, Status: "running"})
	s.many("x", 4)
	if b, level := s.load("big"), s.load("small"); b != 3 || level != 1 {
		t.Errorf("the big worker has %d tasks and the small one %d", b, level)
	}
}

func TestQueue_NewWorker(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("a b c", "a", "b", "c")
	s.skip()
	s.join("v")
	s.expect("v: compute b")
}

func TestQueue_SkipsNonRunningWorkers(t *testing.T) {
	for _, status := range []string{"paused", "closing_gracefully", "closing"} {
		s := newScript(t, noFailFast)
		s.do(AddWorker{Address: "w", Status: "init"})
		s.submit("x", "x")
		s.states("x no-worker")
		s.expect()

		s.status("w", "running")
		s.expect("w: compute x")

		s.status("w", status)
		s.submit("y", "y")
		s.expect()

		s.finish("w", "x") // the worker still finishes its assigned tasks
		s.expect("c: x in memory")

		s.status("w", status)
		s.states("y no-worker")
	}
}

func TestQueue_SkipsWorkerWithoutStatus(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "w"})
	if i, _ := s.m.Worker("w"); i.Status != "init" || i.Name != "w" || i.NThreads != 1 {
		t.Errorf("registered as %+v", i)
	}
	s.submit("x", "x")
	s.states("x no-worker")
}

func TestAddWorker_UniqueAddressAndName(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "w", Name: "one", Status: "running"})
	s.do(AddWorker{Address: "w", Name: "two"})
	s.expect("reject w: a worker with address w is already connected")

	s.do(AddWorker{Address: "v", Name: "one"})
	s.expect("reject v: name taken, one: the worker at w has it; choose another name")

	s.leave("w")
	s.do(AddWorker{Address: "v", Name: "one"})
	s.expect()
}

// Tasks whose prefix is known to be short are sent before the worker has a free slot.
func TestPipeline_ShortTasks(t *testing.T) {
	s := newScript(t)
	s.join("w")

	s.many("x", 40)
	if n := s.load("w"); n != 1 {
		t.Fatalf("%d tasks of unknown duration were sent", n)
	}

	s.timed("w", "x-0", 100*time.Microsecond)
	if n := s.load("w"); n != 2 {
		t.Errorf("%d tasks after one result: trust grows one by one", n)
	}

	s.timed("w", "x-1", 100*time.Microsecond)
	s.timed("w", "x-2", 100*time.Microsecond)
	if n := s.load("w"); n != 4 {
		t.Errorf("%d tasks after three results", n)
	}

	s.timed("w", "x-3", 50*time.Millisecond) // slower than the others
	s.timed("w", "x-4", 50*time.Millisecond)
	s.timed("w", "x-5", 50*time.Millisecond)

	s.timed("w", "x-6", 50*time.Millisecond)
	if n := s.load("w"); n != 1 {
		t.Errorf("%d tasks after slow ones", n)
	}
}

// On Dask workers, worker-saturation limits the number of intermediate results in memory.
func TestPipeline_RespectsDaskSaturation(t *testing.T) {
	for _, c := range []struct {
		runtimes   string
		saturation float64
		most       int
	}{{"python", 1, 1}, {"python", 1.1, 2}, {"go", 1, 10}, {"go python", 1, 1}, {"go python", 1.1, 11}} {
		t.Run(fmt.Sprint(c.runtimes, " at ", c.saturation), func(t *testing.T) {
			s := newScript(t, func(config *Config) { config.WorkerSaturation = c.saturation })
			runtimes := strings.Fields(c.runtimes)
			most := c.most
			s.do(AddWorker{Address: "w", Runtimes: runtimes, Status: "running"})

			runtime := runtimes[len(runtimes)-1]
			defs := []any{wire.TaskDef{Key: wire.StrKey("y"), Runtime: runtime}}
			for i := range 20 {
				x := wire.TaskDef{Key: wire.StrKey(fmt.Sprint("x-", i)), Runtime: runtime}
				defs = append(defs, x)
				y := defs[0].(wire.TaskDef)
				y.Dependencies = append(y.Dependencies, x.Key)
				defs[0] = y
			}

			s.submit("y", defs...)
			for range 9 {
				k, _ := s.m.Processing("w")[0].Str()
				s.timed("w", k, 100*time.Microsecond)
			}
			if n := s.load("w"); n != most {
				t.Errorf("%d short tasks are at the worker, want %d", n, most)
			}
		})
	}
}

func TestPipeline_LongerForPythonGroups(t *testing.T) {
	for name, c := range map[string]struct {
		runtimes []string
		nbytes   int64
		most     int
	}{
		"small results": {[]string{"go", "python"}, 28, 13},
		"large results": {[]string{"go", "python"}, 300_000, 3},
		"Dask worker":   {[]string{"python"}, 28, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.do(AddWorker{Address: "w", Runtimes: c.runtimes, Status: "running"})
			for i := range 60 {
				key := fmt.Sprint("x-", i)
				s.submit(key, wire.TaskDef{Key: wire.StrKey(key), Runtime: "python"})
			}

			most := 0
			for s.load("w") > 0 {
				k, _ := s.m.Processing("w")[0].Str()
				s.do(TaskFinished{Worker: "w", TaskFinished: &wire.TaskFinished{
					Key:        wire.StrKey(k),
					RunID:      s.run("w", k).RunID,
					Nbytes:     c.nbytes,
					StartStops: []wire.StartStop{{Action: "compute", Start: 1, Stop: 1.0015}},
				}})
				most = max(most, s.load("w"))
			}

			if most != c.most {
				t.Errorf("at most %d tasks were at the worker, want %d", most, c.most)
			}
		})
	}
}

func TestPipeline_Limits(t *testing.T) {
	tiny := 100 * time.Microsecond
	for name, c := range map[string]struct {
		change func(*Config)
		nbytes int64
		most   int
	}{
		"off":         {func(c *Config) { c.PipelineDuration = 0 }, 1, 1},
		"by duration": {func(c *Config) { c.PipelineDuration = time.Millisecond }, 1, 10},
		"by number":   {func(c *Config) { c.PipelineTasks = 7 }, 1, 7},
		"by bytes":    {func(c *Config) { c.PipelineBytes = 5000 }, 1000, 5},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, c.change)
			s.join("w")
			s.many("x", 60)

			most := 0
			for s.load("w") > 0 {
				k, _ := s.m.Processing("w")[0].Str()
				s.do(TaskFinished{Worker: "w", TaskFinished: &wire.TaskFinished{
					Key:        wire.StrKey(k),
					RunID:      s.run("w", k).RunID,
					Nbytes:     c.nbytes,
					StartStops: []wire.StartStop{{Action: "compute", Start: 1, Stop: 1 + tiny.Seconds()}},
				}})
				most = max(most, s.load("w"))
			}

			if most != c.most {
				t.Errorf("at most %d tasks were at the worker, want %d", most, c.most)
			}
			if n := s.m.Counts(); n[Memory] != 60 {
				t.Errorf("%d of 60 done", n[Memory])
			}
		})
	}
}

// A worker prefetches the inputs of pipelined tasks while it runs short tasks. It should
// be sent many tasks with small inputs at a time, but not tasks with large inputs, which
// would only waste memory.
func TestPipeline_RemoteInputs(t *testing.T) {
	for name, c := range map[string]struct{ nbytes, most int }{"small": {10_000, 60}, "large": {10_000_000, 1}} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.join("v", "w")

			inputs := UpdateData{Client: "c"}
			wants := ""
			defs := []any{}
			for i := range 120 {
				x := wire.StrKey(fmt.Sprint("x-", i))
				y := fmt.Sprint("y-", i)
				inputs.WhoHas = append(inputs.WhoHas, wire.KeyAddress{Key: x, Addresses: []string{"v"}})
				inputs.Nbytes = append(inputs.Nbytes, wire.KeySize{Key: x, Nbytes: int64(c.nbytes)})
				wants += " " + y
				defs = append(defs, wire.TaskDef{Key: wire.StrKey(y), Dependencies: []wire.Key{x}, Workers: []string{"w"}})
			}

			s.do(inputs)
			s.submit(wants, defs...)

			for range 59 { // each finished task extends the pipeline by one
				k, _ := s.m.Processing("w")[0].Str()
				s.timed("w", k, 10*time.Microsecond)
			}
			if n := s.load("w"); n != c.most {
				t.Errorf("%d tasks are at the worker, want %d", n, c.most)
			}
		})
	}
}

func TestPipeline_FreeSlotsFirst(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.many("x", 3)

	for i := range 3 {
		s.timed("w", fmt.Sprint("x-", i), 100*time.Microsecond)
	}

	s.join("v")
	s.submit("x-10 x-11", "x-10", "x-11")
	if s.load("w") != 1 || s.load("v") != 1 {
		t.Errorf("w has %d, v has %d", s.load("w"), s.load("v"))
	}
}

func TestNoWorkersTimeout(t *testing.T) {
	s := newScript(t, func(c *Config) { c.NoWorkersTimeout = 10 * time.Second })
	s.submit("p", "p") // unrunnable, since there are no workers
	s.wait(9 * time.Second)
	s.expect()

	s.join("w")
	s.submit("q r", "q", "r")
	s.skip()
	s.leave("w")
	s.states("p no-worker", "q queued", "r queued")
	s.wait(5 * time.Second)
	s.expect()

	s.join("v")
	s.skip()
	s.leave("v") // resets the timeout
	s.wait(9 * time.Second)
	s.expect()

	s.wait(2 * time.Second)
	s.contains(s.said("c: p erred"), "no worker can run task p", "no worker is connected")
	s.contains(s.said("c: r erred"), "no worker can run task r")
	s.states("p erred", "q erred", "r erred")
}

// The exception classes and arguments match Dask's.
func TestNoWorkersTimeout_Python(t *testing.T) {
	s := newScript(t, func(c *Config) { c.NoWorkersTimeout = 10 * time.Second })
	d := taskDef("v")
	d.Workers = []string{"tcp://a:1", "box"}
	d.Resources = map[string]float64{"GPU": 2}
	s.submit("p v", taskDef("p"), d)
	s.wait(11 * time.Second)

	for k, want := range map[string]string{
		"p": "cdistributed.scheduler\nNoWorkerError\n(Vp\nF10\ntR.",
		"v": "cdistributed.scheduler\nNoValidWorkerError\n(Vv\ncbuiltins\nset\n((lVbox\natRcbuiltins\nset\n((lVtcp://a:1\natR(dVGPU\nF2\nsF10\ntR.",
	} {
		raw := s.m.tasks.Get(wire.StrKey(k)).cause().Exception.Raw
		if got, _, err := msgp.ReadBytesZC(raw); err != nil || string(got) != want {
			t.Errorf("%s: %q, %v, want %q", k, got, err, want)
		}
	}
}

func TestQueue_FailsWhenWorkersLeave(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "g", Status: "running", Runtimes: []string{"go"}})
	s.join("w")
	s.submit("a b", goDef("a"), goDef("b"))
	s.states("a processing", "b queued")
	s.wait(2 * time.Second)
	s.skip()
	s.leave("g")
	s.contains(s.said("c: b erred"), "no worker can run task b, which requires the runtime go", "(they support python)")
	s.contains(s.said("c: a erred"), "task a")
}

func TestQueue_WaitsForLostWorker(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "g", Status: "running", Runtimes: []string{"go"}})
	s.join("w")
	s.submit("a b", goDef("a"), goDef("b"))
	s.wait(2 * time.Second)
	s.lose("g")
	s.states("a no-worker", "b queued")
	s.wait(rejoinTimeout / 2)
	s.states("a no-worker", "b queued")
	s.wait(rejoinTimeout)
	s.states("a erred", "b erred")
}

func goDef(text string) wire.TaskDef {
	d := taskDef(text)
	d.Runtime = "go"
	return d
}
