package state

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

var nan, inf = math.NaN(), math.Inf(1)

// restricted returns a task that is restricted to the named workers.
func restricted(text string, workers ...string) wire.TaskDef {
	d := taskDef(text)
	d.Workers = workers
	return d
}

// needing returns a task that requires n GPUs.
func needing(text string, n float64) wire.TaskDef {
	d := taskDef(text)
	d.Resources = wire.Resources{"GPU": n}
	return d
}

func TestRestrictions_AddressNameOrHost(t *testing.T) {
	for _, name := range []string{"tcp://10.0.0.2:1", "two", "10.0.0.2"} {
		s := newScript(t)
		s.do(AddWorker{Address: "tcp://10.0.0.1:1", Name: "one", Host: "10.0.0.1", Status: "running"})
		s.do(AddWorker{Address: "tcp://10.0.0.2:1", Name: "two", Host: "10.0.0.2", Status: "running"})
		s.submit("x", restricted("x", "nobody", name))
		if got := s.where("x"); got != "tcp://10.0.0.2:1" {
			t.Errorf("%s: x runs on %q", name, got)
		}
	}
}

func TestRestrictions_WaitForNamedWorker(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")
	s.submit("x y", restricted("x", "w"), restricted("y", "w"))
	s.states("x processing", "y queued")
	s.finish("w", "x")
	if got := s.where("y"); got != "w" {
		t.Errorf("y runs on %q", got)
	}
}

func TestRestrictions_AllowOtherWorkers(t *testing.T) {
	loose := func(k string) wire.TaskDef {
		d := restricted(k, "w")
		d.AllowOther = true
		return d
	}

	s := newScript(t)
	s.join("u", "v", "w")

	s.submit("x y", loose("x"), loose("y"))
	if s.where("x") != "w" {
		t.Errorf("x runs on %s, w is preferred", s.where("x"))
	}
	if s.where("y") == "" || s.where("y") == "w" {
		t.Errorf("y runs on %q: w is full, others are free", s.where("y"))
	}

	s = newScript(t)
	s.join("v")

	s.submit("x", loose("x"))
	if s.where("x") != "v" {
		t.Error("x waits for a worker that it only prefers")
	}
}

func TestResources_TasksWait(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "cpu", NThreads: 8, Status: "running"})
	s.do(AddWorker{Address: "gpu", NThreads: 8, Status: "running", Resources: map[string]float64{"GPU": 2}})
	s.submit("a b c d e", needing("a", 1), needing("b", 1), needing("c", 1), needing("d", 2), "e")

	s.states("a processing", "b processing", "c queued", "d queued")
	if s.where("a") != "gpu" || s.where("b") != "gpu" || s.where("e") != "cpu" {
		t.Errorf("a, b, e run on %s, %s, %s", s.where("a"), s.where("b"), s.where("e"))
	}
	if i, _ := s.m.Worker("gpu"); i.Used["GPU"] != 2 {
		t.Errorf("in use: %v", i.Used)
	}
	if r := s.run("gpu", "a").ResourceRestrictions; r["GPU"] != 1 {
		t.Errorf("the worker is told %v", r)
	}

	for _, k := range []string{"a", "b", "c", "d"} {
		s.finish("gpu", k)
	}
	if i, _ := s.m.Worker("gpu"); len(i.Used) != 0 {
		t.Errorf("in use after all: %v", i.Used)
	}
}

// The heads of all queues are compared by priority. A blocked queue does not block the others.
func TestQueues_ShareWorkersByPriority(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{
		Address:   "w",
		Name:      "w",
		NThreads:  1,
		Status:    "running",
		Runtimes:  []string{"python", "go"},
		Resources: map[string]float64{"GPU": 1},
	})

	s.submit("a b c d e f", "a", goDef("b"), "c", goDef("d"), needing("e", 1), restricted("f", "w"))
	if got := s.order("w"); got != "abcdef" {
		t.Errorf("ran %s", got)
	}
	if n := len(s.m.placement.queues); n > 1 {
		t.Errorf("%d queues are kept", n)
	}
}

func TestQueues_BlockIndependently(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "w", NThreads: 2, Status: "running", Resources: map[string]float64{"GPU": 1}})
	s.submit("a b c d", needing("a", 1), "b", needing("c", 1), "d")
	s.states("a processing", "b processing", "c queued", "d queued")
	s.finish("w", "b")
	s.states("a processing", "c queued", "d processing")
	s.finish("w", "a")
	s.states("c processing")
}

func TestQueues_ForgottenOnRelease(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.do(AddWorker{Address: "g", Status: "running", Runtimes: []string{"go"}})
	s.submit("a b c", goDef("a"), goDef("b"), "c")
	s.release("a", "b")
	s.finish("w", "c")
	s.submit("d e f g", "d", "e", goDef("f"), goDef("g"))
	s.states("d processing", "e queued", "f processing", "g queued")
}

func TestUnsatisfiable_FailsWithReason(t *testing.T) {
	for name, c := range map[string]struct {
		supports string
		task     wire.TaskDef
		want     []string
	}{
		"runtime": {"python", taskDef("x"), []string{"no worker can run task x, which requires the runtime go",
			"0 of 1 workers support the runtime go (they support python)"}},
		"worker":    {"go", restricted("x", "nobody"), []string{"requires the worker or host nobody: no such worker is connected"}},
		"resources": {"go", needing("x", 2), []string{"resource GPU >= 2", "the largest worker has GPU = 1"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.do(AddWorker{
				Address:   "w",
				Status:    "running",
				Runtimes:  []string{c.supports},
				Resources: map[string]float64{"GPU": 1},
			})

			s.wait(2 * time.Second) // longer than FailFastGrace
			c.task.Runtime = "go"
			s.submit("x y", c.task, "y<-x")

			reported := s.said("c: x erred")
			s.contains(reported, "RuntimeError: ")
			s.contains(reported, c.want...)
			s.said("c: y erred")
		})
	}
}

// Dask programs often submit tasks before starting the workers that will run them.
func TestUnsatisfiable_WaitsForPythonClients(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", needing("x", 1))
	s.wait(time.Hour)
	s.states("x no-worker")
	s.do(AddWorker{Address: "v", NThreads: 1, Status: "running", Resources: map[string]float64{"GPU": 1}})
	s.states("x processing")
}

func TestUnsatisfiable_WaitsForExpectedWorkers(t *testing.T) {
	s := newScript(t)
	s.submit("x", goDef("x"))
	s.wait(time.Hour) // with no workers at all, the task waits
	s.states("x no-worker")
	s.join("w")
	s.states("x no-worker")
	s.wait(DefaultConfig().FailFastGrace)
	s.states("x erred")
	s.submit("y", restricted("y", "w"))
	s.status("w", "paused")
	s.submit("z", restricted("z", "w"))
	s.wait(time.Second)
	s.states("y processing", "z no-worker") // the worker may resume
}

func TestUnsatisfiable_WaitsWithoutFailFast(t *testing.T) {
	s := newScript(t, noFailFast)
	s.join("w")
	s.submit("x y", goDef("x"), "y<-x")
	s.wait(time.Minute)
	s.states("x no-worker", "y waiting")
	s.do(AddWorker{Address: "g", Status: "running", Runtimes: []string{"go"}})

	s.states("x processing")
	if msg := s.run("g", "x"); msg.Runtime != "go" {
		t.Errorf("the worker is told the runtime %q", msg.Runtime)
	}
}

func TestRestrictions_AllOnOneWorker(t *testing.T) {
	s := newScript(t, noFailFast)
	s.do(AddWorker{Address: "a", Status: "running", Runtimes: []string{"go"}})
	s.do(AddWorker{Address: "b", Status: "running", Resources: map[string]float64{"GPU": 1}})

	d := needing("x", 1)
	d.Runtime = "go"
	s.submit("x", d)
	s.states("x no-worker")

	s.do(AddWorker{Address: "c", Status: "running", Runtimes: []string{"go"}, Resources: map[string]float64{"GPU": 1}})
	if got := s.where("x"); got != "c" {
		t.Errorf("x runs on %q", got)
	}
}

func TestResources_InvalidAmounts(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "w", NThreads: 9, Status: "running", Resources: map[string]float64{"GPU": 1}})
	s.do(AddWorker{Address: "v", Status: "running", Resources: map[string]float64{"GPU": nan}})
	s.wait(2 * time.Second)
	none := needing("none", 0)
	s.submit("none less", none, needing("less", -3))

	s.states("none processing", "less processing")
	if len(none.Resources) != 1 {
		t.Error("the definition was changed")
	}

	s.submit("inf nan two", needing("inf", inf), needing("nan", nan), needing("two", 2))
	s.states("inf no-worker", "nan no-worker", "two no-worker")
}

// Adding names widens the set of eligible workers; every other restriction narrows it.
func TestRestrictions_Combinations(t *testing.T) {
	s := newScript(t)
	for _, w := range []AddWorker{
		{Address: "tcp://a:1", Name: "one", Host: "a"},
		{Address: "tcp://a:2", Name: "two", Host: "a", Resources: map[string]float64{"GPU": 1}},
		{Address: "tcp://b:1", Name: "three", Host: "b", Resources: map[string]float64{"GPU": 1, "MEM": 5}},
		{Address: "tcp://b:2", Name: "four", Host: "b", Runtimes: []string{"go"}, Resources: map[string]float64{"GPU": 1}},
	} {
		w.NThreads = 1
		w.Status = "running"
		s.do(w)
	}

	gpu := wire.Resources{"GPU": 1}
	for name, c := range map[string]struct {
		def  wire.TaskDef
		want string
	}{
		"nothing":                         {wire.TaskDef{}, "one two three"},
		"an address":                      {wire.TaskDef{Workers: []string{"tcp://a:2"}}, "two"},
		"an address without protocol":     {wire.TaskDef{Workers: []string{"a:2"}}, "two"},
		"a name":                          {wire.TaskDef{Workers: []string{"three"}}, "three"},
		"a host":                          {wire.TaskDef{Workers: []string{"a"}}, "one two"},
		"names of all kinds are a choice": {wire.TaskDef{Workers: []string{"a", "three", "tcp://a:1"}}, "one two three"},
		"resources":                       {wire.TaskDef{Resources: gpu}, "two three"},
		"all resources must be there":     {wire.TaskDef{Resources: wire.Resources{"GPU": 1, "MEM": 2}}, "three"},
		"host and resource":               {wire.TaskDef{Workers: []string{"a"}, Resources: gpu}, "two"},
		"address and host and resource":   {wire.TaskDef{Workers: []string{"tcp://a:1", "b"}, Resources: gpu}, "three"},
		"a name without the resource":     {wire.TaskDef{Workers: []string{"one"}, Resources: gpu}, ""},
		"and the runtime":                 {wire.TaskDef{Workers: []string{"b"}, Resources: gpu, Runtime: "go"}, "four"},
		"loose names only": {
			wire.TaskDef{Workers: []string{"one"}, AllowOther: true, Resources: gpu},
			"two three",
		},
	} {
		t.Run(name, func(t *testing.T) {
			rs := s.m.placement.restrictionsOf(&c.def, "")
			var allowed []string
			for _, w := range s.m.workers.list {
				if rs.allows(w) {
					allowed = append(allowed, w.registration.Name)
				}
			}

			if want := strings.Fields(c.want); !slices.Equal(allowed, want) {
				t.Errorf("allowed on %q, want %q", allowed, want)
			}
		})
	}
}
