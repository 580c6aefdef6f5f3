package state

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// ofBoth returns a gdask worker that runs both Go and Python tasks.
func ofBoth(name string) AddWorker {
	return AddWorker{Address: name, Name: name, NThreads: 4, Status: "running", Runtimes: []string{"go", "python"}}
}

func TestRuntimes_MixedWorkerTaskFormat(t *testing.T) {
	s := newScript(t)
	s.do(ofBoth("b"))
	s.submit("y z", "x", "y<-x", goDef("z<-x"))
	s.finish("b", "x", 7)

	for key, runtime := range map[string]string{"y": "", "z": "go"} { // Python tasks do not specify a runtime
		msg := s.run("b", key)
		if msg.Runtime != runtime || len(msg.InputSizes) != 1 || msg.InputSizes[0] != 7 ||
			len(msg.Nbytes)+len(msg.WhoHas[0].Addresses) > 0 {
			t.Errorf("the worker got %s as %+v", key, msg)
		}
	}
}

func TestRuntimes_DaskWorkerGetsFullInputs(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("y", "x", "y<-x")
	s.finish("w", "x", 7)
	if msg := s.run("w", "y"); len(msg.InputSizes) > 0 || len(msg.Nbytes) != 1 || len(msg.WhoHas[0].Addresses) != 1 {
		t.Errorf("the worker got %+v", msg)
	}
}

func TestRuntimes_CrossLanguageResults(t *testing.T) {
	s := newScript(t)
	s.join("dask")
	s.do(AddWorker{Address: "go", Name: "go", NThreads: 1, Status: "running", Runtimes: []string{"go"}})
	s.submit("z", "x", goDef("y<-x"), "z<-y")

	s.finish("dask", "x")
	if msg := s.run("go", "y"); len(msg.WhoHas[0].Addresses) != 1 || msg.WhoHas[0].Addresses[0] != "dask" {
		t.Errorf("the task of Go got %+v", msg)
	}

	s.finish("go", "y")
	if msg := s.run("dask", "z"); msg.WhoHas[0].Addresses[0] != "go" {
		t.Errorf("the task of Python got %+v", msg)
	}
}

func TestRuntimes_PausedMixedWorkerSavesResults(t *testing.T) {
	s := newScript(t)
	s.do(ofBoth("a"))
	s.do(ofBoth("b"))
	s.data("x", "a", 10)
	s.status("b", "paused")
	s.do(Retire{ID: 1, Address: "a", Timeout: time.Minute, Leaves: true})
	s.contains(s.said("b: fetch"), "x=[a]")
}

func awaitUnsupported(c *Config) { c.UnsupportedTasks = AwaitUnsupported }

func failUnsupported(c *Config) { c.UnsupportedTasks = FailUnsupported }

func defOf(runtime, text string) wire.TaskDef {
	d := taskDef(text)
	d.Runtime = runtime
	return d
}

// ofClass returns a gdask worker with one thread.
func ofClass(name, class string, runtimes ...string) AddWorker {
	return AddWorker{Address: name, Name: name, NThreads: 1, Status: "running", Capabilities: Capabilities{GDask: true}, Class: class, Runtimes: runtimes}
}

// poolOf returns a pool with the given workers. runtimes is a space-separated list, and
// is unknown if empty.
func poolOf(name, runtimes string, workers ...string) WorkerPool {
	p := WorkerPool{Name: name, Workers: workers, Next: poolWorker("", nil), Maximum: 3}
	if runtimes != "" {
		p.Runtimes = map[string]string{}
	}

	for r := range strings.FieldsSeq(runtimes) {
		p.Runtimes[r] = ""
	}
	return p
}

func (s *script) withdraw(worker string) {
	s.t.Helper()
	s.do(WithdrawRuntime{Worker: worker, Runtime: "python", Reason: "no python3"})
}

func TestRuntimes_PythonOnlyIsNotDaskWorker(t *testing.T) {
	s := newScript(t)
	s.do(ofClass("w", "threadpool", "python"))
	s.submit("y", "x", "y<-x")
	s.finish("w", "x", 7)
	if msg := s.run("w", "y"); len(msg.InputSizes) != 1 {
		t.Errorf("the worker got %+v", msg)
	}
}

func TestRuntimes_StrictSaturationOnlyForPython(t *testing.T) {
	for runtime, pipelined := range map[string]bool{"go": true, "python": false} {
		s := newScript(t)
		s.do(ofClass("w", "threadpool", "go", "python"))
		s.submit("z", defOf(runtime, "x-0"), defOf(runtime, "x-1"), defOf(runtime, "x-2"),
			defOf(runtime, "x-3"), "z<-x-0,x-1,x-2,x-3")
		s.timed("w", s.m.Processing("w")[0].String(), time.Microsecond)
		if got := len(s.m.Processing("w")); got > 1 != pipelined {
			t.Errorf("the worker has %d tasks of runtime %s", got, runtime)
		}
	}
}

func TestWithdrawal_MovesTasksWithoutBlame(t *testing.T) {
	s := newScript(t, func(c *Config) { c.AllowedFailures = 0 })
	s.do(labeling(ofBoth("a")))
	actor := taskDef("actor")
	actor.Actor = true
	s.submit("x actor g", "x", actor, goDef("g"))
	s.do(ofBoth("b"))
	s.skip()
	s.withdraw("a")
	s.expect("a: free actor x", "b: compute x", "b: compute actor")

	s.withdraw("a")
	s.reschedule("a", "x") // reports that crossed the withdrawal
	s.fail("a", "actor")
	s.expect()

	s.submit("y", "y")
	if s.where("g") != "a" || s.where("y") != "b" {
		t.Errorf("g runs on %q, and y on %q", s.where("g"), s.where("y"))
	}
}

func TestWithdrawal_LastWorkerFailsTasks(t *testing.T) {
	s := newScript(t, failUnsupported)
	s.loads(poolOf("", "go python", "a", "b"))
	s.do(ofClass("a", "threadpool", "go", "python"))
	s.do(ofClass("b", "threadpool", "go", "python"))
	s.submit("x y z pinned", restricted("pinned", "a"), "x", "y", "z<-y")
	s.withdraw("a")
	s.states("pinned erred", "x processing", "y queued")
	s.contains(s.said("c: pinned erred"), "among the eligible workers", `send="environment"`, "no python3;", "worker a could not start it")
	s.withdraw("b")
	s.states("x erred", "y erred", "z erred")
	s.contains(s.said("c: z erred"), "runtime python", "`gdask restart`", "no python3")

	s.leave("a") // restarted after Python was installed
	s.do(ofClass("a", "threadpool", "go", "python"))
	s.do(RetryKeys{Keys: ks("x")})
	s.states("x processing")
}

func TestWithdrawal_ReasonSurvivesReconnect(t *testing.T) {
	s := newScript(t, func(c *Config) { c.UnsupportedTasks = FailUnsupported })
	s.do(ofBoth("a"))
	s.withdraw("a")
	s.lose("a")
	s.do(ofClass("a", "", "go"))
	s.submit("x", "x")
	s.contains(s.said("c: x erred"), "no python3")
}

func TestUnsupportedTasks_Policy(t *testing.T) {
	own := poolOf("own", "go", "w")
	empty := func(runtimes string) WorkerPool {
		p := poolOf("empty", runtimes)
		p.Maximum = 0
		return p
	}

	fail := failUnsupported
	for name, c := range map[string]struct {
		config   func(*Config)
		pools    []WorkerPool
		before   func(*script)
		want     string
		complete bool
	}{
		"own workers":             {nil, []WorkerPool{own}, nil, "warned", true},
		"bare scheduler":          {nil, nil, nil, "warned", false},
		"managed from Python":     {nil, nil, func(s *script) { s.do(ManagedWorkers{}) }, "warned", true},
		"pool without workers":    {nil, []WorkerPool{empty("go python")}, nil, "warned", false},
		"fail on a bare one":      {fail, []WorkerPool{empty("go python")}, nil, "erred", true},
		"fail without any worker": {fail, nil, func(s *script) { s.leave("w") }, "waits", false},
		"wait":                    {awaitUnsupported, []WorkerPool{own}, nil, "warned", false},
		"unsatisfiable is wait":   {noFailFast, []WorkerPool{own}, nil, "warned", false},
		"no-workers-timeout":      {func(c *Config) { c.NoWorkersTimeout = time.Hour }, []WorkerPool{own}, nil, "warned", false},
		"a pool supports it":      {nil, []WorkerPool{own, poolOf("other", "python")}, nil, "waits", true},
		"a pool is unknown":       {nil, []WorkerPool{own, poolOf("other", "")}, nil, "waits", false},
		"a pool may be scaled up": {fail, []WorkerPool{own, empty("python")}, nil, "warned", true},
		"only a pool is known":    {fail, []WorkerPool{own}, func(s *script) { s.leave("w") }, "erred", true},
		"a worker is paused": {nil, []WorkerPool{own}, func(s *script) {
			s.join("v")
			s.status("v", "paused")
		}, "waits", true},
		"a worker was lost": {nil, []WorkerPool{own}, func(s *script) {
			s.join("v")
			s.lose("v")
		}, "waits", true},
		"an outside worker left": {fail, []WorkerPool{own}, func(s *script) {
			s.join("v")
			s.leave("v")
			s.wait(time.Minute)
		}, "warned", true},
		"it came back without Python": {fail, []WorkerPool{own}, func(s *script) {
			s.do(ofBoth("v"))
			s.leave("v")
			s.do(ofBoth("v"))
			s.withdraw("v")
		}, "erred", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, func(config *Config) {
				if c.config != nil {
					c.config(config)
				}
			})
			s.loads(c.pools...)
			s.do(ofClass("w", "old", "go"))

			if c.before != nil {
				c.before(s)
			}
			if _, complete := s.m.Runtimes(); complete != c.complete {
				t.Errorf("complete is %t", complete)
			}

			s.m.Apply(s.now, graph("y", "x", "y<-x"))
			got := "waits"
			if warnings := s.m.Drain().UnsupportedTasks; len(warnings) == 1 && warnings[0].Client == "c" {
				got = "warned"
			}
			if state, _ := s.m.State(ks("y")[0]); state == Erred {
				got = "erred"
			}
			if got != c.want {
				t.Errorf("the task %s, want %s", got, c.want)
			}
		})
	}
}

func TestUnsupportedTasks_WaitForAnyRuntime(t *testing.T) {
	s := newScript(t, awaitUnsupported)
	s.do(ofBoth("w"))
	gpu := needing("gpu", 1)
	gpu.Runtime = "go"
	s.submit("x gpu", defOf("sql", "x"), gpu)
	s.wait(time.Minute)
	s.states("x no-worker", "gpu erred")
}

func TestUnsupportedTasks_ErrorAdvice(t *testing.T) {
	for _, c := range []struct {
		runtime string
		worker  AddWorker
		want    []string
	}{
		{"python", ofClass("w", "licence", "go"), []string{"class licence supports go", `list "python" in worker.Runtimes`, "pool of class python"}},
		{"python", ofClass("w", "threadpool", "go"), []string{"they support go", "`runtimes` key"}},
		{"go", ofClass("w", "threadpool", "python"), []string{"runtime go", "`runtimes` key"}},
		{"sqll", ofClass("w", "db", "go", "sql"), []string{"class db supports go, sql", `did you mean "sql"?`}},
		{"sql", ofClass("w", "threadpool", "go", "python"), []string{"runtime sql", "--worker-class"}},
	} {
		s := newScript(t)
		if c.runtime == "python" {
			s = newScript(t, failUnsupported)
		}

		s.loads(poolOf("", "", "w"))
		s.do(c.worker)
		s.submit("x", defOf(c.runtime, "x"))
		s.contains(s.said("c: x erred"), c.want...)
	}
}

func TestUnsupportedTasks_ResourcesWithoutPython(t *testing.T) {
	s := newScript(t, failUnsupported)
	gpu := poolOf("gpu", "go")
	gpu.Next.Resources = map[string]float64{"GPU": 1}
	s.loads(poolOf("cpu", "go python"), gpu)
	s.submit("x y", needing("x", 1), needing("y", 2))
	s.states("x erred", "y no-worker") // as in Dask, a worker with two GPUs may still join
	s.contains(s.said("c: x erred"), "pool gpu supports go")
}

func TestPools_ScaleFromZeroByRuntime(t *testing.T) {
	s := newScript(t)
	s.submit("x", defOf("sql", "x"))
	if got := s.loads(poolOf("default", "go python"), poolOf("db", "sql")); got != "0 for 0+0, 1 for 0+1" {
		t.Error(got)
	}
}

func TestWithdrawal_UpdatesPool(t *testing.T) {
	s := newScript(t, awaitUnsupported)
	expect := func(when, want string, workers ...string) {
		t.Helper()
		if got := s.loads(poolOf("", "go python", workers...)); got != want {
			t.Errorf("%s: the load is %s, want %s", when, got, want)
		}
	}

	s.submit("x", "x")
	expect("at first", "1 for 0+1", "a")

	s.do(ofClass("a", "threadpool", "go", "python"))
	s.withdraw("a")
	expect("after the withdrawal", "0 for 0+0", "a")

	s.leave("a")
	expect("without workers", "0 for 0+0")

	s.release("x")
	expect("without tasks", "0 for 0+0")

	s.submit("x y", "x", "y")
	expect("for a later task", "1 for 0+2", "b", "c")

	s.do(ofClass("b", "threadpool", "go", "python"))
	s.do(ofClass("c", "threadpool", "go", "python"))
	s.withdraw("c")
	expect("before b has started Python", "1 for 1+0", "b", "c")
	s.do(StartedRuntime{Worker: "b", Runtime: "python"})
	expect("if only one host lacks Python", "1 for 1+1", "b", "c")
}

func TestRuntimes_PreferNewestSchema(t *testing.T) {
	s := newScript(t)
	pool := poolOf("db", "sql")
	pool.Runtimes["sql"] = "described"
	pool.Runtimes["shell"] = "shell"
	s.loads(pool)

	for _, name := range []string{"old", "new"} {
		w := ofClass(name, "db", "go", "sql")
		w.Schemas = map[string]string{"sql": name}
		s.do(w)
	}

	want := map[string]RuntimeInfo{"go": {"", 2}, "sql": {"new", 2}, "shell": {"shell", 0}}
	if got, complete := s.m.Runtimes(); !maps.Equal(got, want) || !complete {
		t.Errorf("got %v and complete %t", got, complete)
	}
}

func TestUnsupportedTasks_PythonWaitsForALateWorker(t *testing.T) {
	s := newScript(t)
	s.loads(poolOf("", "go", "old"))
	s.do(ofClass("old", "plugin", "go"))

	s.contains(s.warningFor("x"), "scheduler.unsupported-tasks")
	s.wait(time.Minute)
	s.join("python")
	s.states("x processing")
}

// warningFor submits a Python task and returns the warning that its client gets.
func (s *script) warningFor(key string) string {
	s.t.Helper()

	s.m.Apply(s.now, graph(key, key))
	warnings := s.m.Drain().UnsupportedTasks
	if len(warnings) != 1 {
		s.t.Fatalf("got the warnings %v, want one", warnings)
	}
	return warnings[0].Problem
}
