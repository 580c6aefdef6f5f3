package state

import (
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func pythonVersions(version string) wire.Opaque {
	versions, _ := wire.OpaqueOf(map[string]any{"packages": map[string]any{"python": version + ".1.final.0", "distributed": "2026.1.0"}})
	return versions
}

// unbound returns a worker with a nanny that has not started Python.
func unbound(name string) AddWorker {
	capabilities := Capabilities{GDask: true, Engine: true, Environments: true}
	return AddWorker{Address: name, NThreads: 1, Status: "running", Capabilities: capabilities, Nanny: "nanny-" + name}
}

func boundTo(environment string, w AddWorker) AddWorker {
	w.Binding = environment
	return w
}

// senders connects Python 3.11 clients, each with an environment of its own name.
func (s *script) senders(names ...string) {
	s.t.Helper()
	for _, name := range names {
		s.do(AddClient{ID: name, Python: wire.PythonProgram{Version: "3.11", Environment: name}})
	}
}

func (s *script) submitAs(client, wants string, defs ...any) {
	s.t.Helper()
	g := graph(wants, defs...)
	g.Client = client
	s.do(g)
}

func (s *script) bindings(want ...string) {
	s.t.Helper()

	var got []string
	for _, w := range s.m.Workers() {
		got = append(got, w.Binding+">"+w.SwitchingTo)
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("the bindings are %q, want %q", got, want)
	}
}

func (s *script) waitsFor(obstacle string) EnvironmentWait {
	s.t.Helper()

	waits := s.m.EnvironmentWaits()
	if len(waits) != 1 || waits[0].Obstacle != obstacle {
		s.t.Fatalf("the waits are %+v, want one for %s", waits, obstacle)
	}
	if blocked := s.m.BlockedTasks(); len(blocked) != 1 || blocked[0].Missing != waits[0].Reason {
		s.t.Fatalf("the blocked tasks are %+v, want the reason %q", blocked, waits[0].Reason)
	}
	return waits[0]
}

func TestEnvironments_FirstTaskBindsOneWorker(t *testing.T) {
	s := newScript(t)
	s.do(unbound("v"))
	s.do(unbound("w"))
	s.senders("a", "b")

	for _, key := range []string{"x", "y"} {
		s.submitAs("a", key, key)
		s.finish("v", key)
	}
	s.bindings("a>", ">")

	s.submitAs("b", "z", "z<-x")
	if got := s.run("w", "z").Program; got != "python:3.11:b" {
		t.Errorf("the task has the program %q", got)
	}
	if got := slices.Sorted(slices.Values(s.m.TaskPrograms())); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("the programs in use are %q", got)
	}

	s.do(ReportBinding{Worker: "w", Binding: "a"})
	s.states("z no-worker")
}

func TestEnvironments_OtherPythonVersion(t *testing.T) {
	s := newScript(t)
	s.do(AddClient{ID: "c", Python: wire.PythonProgram{Version: "3.11"}})
	s.do(AddWorker{Address: "dask", NThreads: 1, Status: "running", Versions: pythonVersions("3.12")})
	s.do(AddWorker{Address: "own", NThreads: 1, Status: "running", Capabilities: Capabilities{GDask: true}})
	s.do(SetWorkerPools{Pools: []WorkerPool{{Workers: []string{"own"}, Maximum: 5}}})

	s.submit("x", "x")
	if got := s.run("own", "x").Program; got != "" {
		t.Errorf("a worker without gdask's engine received the program %q", got)
	}
	s.skip()

	s.do(StartedRuntime{Worker: "own", Runtime: "python", Versions: pythonVersions("3.12")})
	s.expect("own: free x")
	s.wait(time.Second)
	s.contains(s.said("c: x erred"), "Python 3.11", "Python 3.12", `send="environment"`)

	s.do(AddWorker{Address: "same", NThreads: 1, Status: "init", Versions: pythonVersions("3.11")})
	s.submit("y", "y")
	s.wait(time.Minute)
	s.status("same", "running")
	s.run("same", "y")
}

func TestEnvironments_RefusalFailsOnlyItsTasks(t *testing.T) {
	s := newScript(t)
	s.join("dask")
	s.do(unbound("v"))
	s.do(boundTo(wire.OwnEnvironment, unbound("w")))
	s.senders("a", "b")

	s.submitAs("a", "x", "x")
	s.do(ReportBinding{Worker: "v", Refused: "a", Refusal: "another platform"})
	s.bindings("own>", ">", "own>a")

	s.do(ReportBinding{Worker: "w", Binding: wire.OwnEnvironment, Refused: "a", Refusal: "another platform"})
	s.do(ReportBinding{Worker: "w", Binding: wire.OwnEnvironment, SwitchFailure: "another platform"})
	s.wait(time.Second)
	s.contains(s.said("a: x erred"), "worker v cannot use environment a: another platform")

	s.submitAs("b", "y z", "y", "z")
	s.run("v", "y")
	s.wait(time.Second)
	s.bindings("own>", "b>", "own>b")

	s.do(ClientReleasesKeys{Client: "a", Keys: ks("x")})
	s.do(unbound("u"))
	s.do(AddWorker{Address: "t", NThreads: 1, Status: "running"})
	named := taskDef("named")
	named.Workers = []string{"t"}
	s.submitAs("a", "named", named)
	s.wait(time.Second)
	s.contains(s.said("a: named erred"), "worker t is a Dask worker")
}

func TestEnvironments_WorkerWithoutOwnPythonSwitches(t *testing.T) {
	s := newScript(t)
	s.do(unbound("w"))
	s.senders("a")
	s.submit("x", "x")
	s.do(WithdrawRuntime{Worker: "w", Runtime: "python", Reason: "no interpreter"})

	s.submitAs("a", "y", "y")
	s.leave("w")
	successor := boundTo("a", unbound("w"))
	successor.Address = "w2"
	s.do(successor)
	s.finish("w2", "y")

	s.wait(time.Minute)
	s.bindings("a>")
	s.contains(s.said("c: x erred"), "no interpreter")
}

func TestEnvironments_Obstacles(t *testing.T) {
	actor := taskDef("actor")
	actor.Actor = true

	for obstacle, prepare := range map[string]func(*script){
		WaitBusy:    func(s *script) { s.submitAs("a", "x", "x") },
		WaitNoNanny: func(s *script) { s.m.workers.list[0].registration.Nanny = "" },
		WaitActors: func(s *script) {
			s.submitAs("a", "actor", actor)
			s.finish("w", "actor")
		},
		WaitShuffle: func(s *script) {
			s.submitAs("a", "out1 out2", shuffleTasks...)
			s.startShuffle("s", "in1")
		},
		WaitFailedSwitch: func(s *script) {
			s.do(ReportBinding{Worker: "w", Binding: "a", SwitchFailure: "it cannot move"})
		},
	} {
		s := newScript(t, func(c *Config) { c.NoWorkersTimeout = time.Second })
		s.do(boundTo("a", unbound("w")))
		s.senders("a", "b")
		prepare(s)

		s.submitAs("b", "y", "y")
		s.wait(time.Second)
		s.m.Apply(s.now.Add(6*time.Second), Tick{})
		if warned := len(s.m.Drain().EnvironmentWaits) > 0; warned == (obstacle == WaitBusy) {
			t.Errorf("%s: warned is %t", obstacle, warned)
		}

		if wait := s.waitsFor(obstacle); wait.Tasks != 1 || !slices.Equal(wait.Clients, []string{"b"}) {
			t.Errorf("%s: got %+v", obstacle, wait)
		}
		s.bindings("a>")

		if obstacle != WaitFailedSwitch && s.m.AdaptiveTarget(0) != 2 {
			t.Errorf("%s: the adaptive target is %d", obstacle, s.m.AdaptiveTarget(0))
		}
	}
}

func TestEnvironments_PoolGrowsForWaitingEnvironment(t *testing.T) {
	s := newScript(t)
	w := unbound("w")
	w.NThreads = 8
	s.do(w)
	s.senders("a", "b")
	s.submitAs("a", "x", "x")
	s.submitAs("b", "y", "y")

	if got := s.loads(WorkerPool{Workers: []string{"w"}, Next: w, Maximum: 5}); got != "2 for 1+1" {
		t.Errorf("the load is %s", got)
	}
}

func TestEnvironments_SwitchRespectsRestrictions(t *testing.T) {
	s := newJournaled(t)
	s.do(boundTo("a", unbound("v")))
	s.do(boundTo("a", unbound("w")))
	s.senders("b")

	named := taskDef("x")
	named.Workers = []string{"w"}
	s.submitAs("b", "x", named)
	s.bindings("a>", "a>b")

	s.crash()
	s.do(boundTo("a", unbound("v")))
	successor := boundTo("b", unbound("w"))
	successor.Address = "w2"
	s.do(successor)
	s.wait(2 * recoveryTimeout) // its predecessor may still be running

	if got := s.run("w2", "x").Program; got != "python:3.11:b" {
		t.Errorf("the recovered task has the program %q", got)
	}
}

func TestEnvironments_WithdrawalAfterBinding(t *testing.T) {
	s := newScript(t)
	s.do(unbound("w"))
	s.senders("a")
	s.submitAs("a", "y", "y")

	s.do(WithdrawRuntime{Worker: "w", Runtime: "python", Reason: "no interpreter"})
	s.wait(time.Second)
	s.bindings("a>a")
}

func TestEnvironments_RefusalExpires(t *testing.T) {
	s := newScript(t)
	s.do(unbound("w"))
	s.senders("a")
	s.submitAs("a", "x", "x")
	s.do(ReportBinding{Worker: "w", Refused: "a", Refusal: "disk full"})
	s.wait(time.Second)
	s.contains(s.said("a: x erred"), "disk full")

	s.wait(time.Second)
	s.wait(refusalTime)
	s.submitAs("a", "y", "y")
	s.run("w", "y")
}

func TestEnvironments_SwitchKeepsCopiedResults(t *testing.T) {
	s := newScript(t)
	s.do(boundTo("a", unbound("w")))
	s.senders("a", "b")
	s.scatter("a", "w", "data")
	s.submitAs("b", "y", "y")
	s.wait(time.Second)
	if !s.m.IsSwitching("w") {
		t.Fatal("the worker was not asked to switch")
	}

	successor := boundTo("b", unbound("w"))
	successor.Address = "w2"
	s.do(successor)
	s.do(Retire{ID: 1, Address: "w", Replaced: true})
	s.replica("w2", "data")
	if got := s.holding("data"); got != "w w2" {
		t.Errorf("the result is on %q", got)
	}

	s.leave("w")
	if s.m.IsSwitching("w") || !s.m.HasSwitched("w") {
		t.Error("the switch is not reported as complete")
	}
}

func TestEnvironments_DownloadPrecedesSwitch(t *testing.T) {
	s := newScript(t)
	s.slowDownloads = true
	s.do(boundTo("a", unbound("w")))
	s.senders("a", "b")
	s.submitAs("b", "y", "y")
	s.wait(time.Second)
	s.wait(2 * switchTimeout)

	s.submitAs("a", "x", "x")
	s.wantOn("x", "w")
	s.finish("w", "x")
	s.wait(minBindingTime)
	s.wantLifecycle("w", Connected, Running)
	s.contains(s.m.EnvironmentWaits()[0].Reason, "is downloading")

	s.do(ReportBinding{Worker: "w", Binding: "a", Downloaded: "b"})
	s.wantLifecycle("w", Connected, Draining)
}

func TestEnvironments_SwitchOutlastsSchedulerPause(t *testing.T) {
	s := newScript(t)
	s.do(boundTo("a", unbound("w")))
	s.senders("a", "b")
	s.submitAs("b", "y", "y")
	s.wait(time.Second)

	s.pauseScheduler(2 * switchTimeout)
	if !s.m.IsSwitching("w") {
		t.Error("the pause counted against the switch")
	}
}

func TestEnvironments_LateSwitchSparesActors(t *testing.T) {
	s := newScript(t)
	s.do(boundTo("a", unbound("w")))
	s.senders("a", "b")
	s.submitAs("b", "y", "y")
	s.wait(time.Second)
	s.waitsFor(WaitSwitching)

	s.wait(switchTimeout)
	s.waitsFor(WaitFailedSwitch)

	actor := taskDef("actor")
	actor.Actor = true
	s.submitAs("a", "actor", actor)
	s.finish("w", "actor")

	s.do(Retire{ID: 1, Address: "w", Replaced: true})
	s.contains(s.reason, "actors")
}

func TestEnvironments_TimeStartsWithFirstFinishedTask(t *testing.T) {
	s := newScript(t)
	s.do(boundTo("a", unbound("w")))
	s.senders("a", "b")
	s.submitAs("a", "x1 x2", "x1", "x2")

	s.now = s.now.Add(minBindingTime) // the first task imports a large package
	s.finish("w", "x1")
	s.submitAs("b", "y", "y")
	s.wait(time.Second)
	s.bindings("a>")

	s.wait(minBindingTime)
	s.bindings("a>b")
}

func TestEnvironments_ShuffleBindsItsWorkers(t *testing.T) {
	s := newScript(t)
	s.do(boundTo("b", unbound("u")))
	s.do(unbound("v"))
	s.do(unbound("w"))
	s.senders("a", "b")
	s.submitAs("b", "x", "x")

	s.submitAs("a", "out", "in", "shuffle-barrier-s<-in", "out<-shuffle-barrier-s")
	s.startShuffle("s", "in")
	s.bindings("b>", "a>", "a>")

	s.do(ReportBinding{Worker: "w", Refused: "a"})
	s.shuffles()
}

func TestEnvironments_RequestHoldsItsWorkers(t *testing.T) {
	s := newScript(t)
	s.do(unbound("w"))
	s.do(RequestEnvironment{ID: 1, Program: wire.PythonProgram{Environment: "a"}})
	s.do(RequestEnvironment{ID: 2, Program: wire.PythonProgram{Environment: "b"}})
	s.wait(time.Minute)
	s.expect()

	if workers, _, _ := s.m.EnvironmentRequest(1); !slices.Equal(workers, []string{"w"}) {
		t.Errorf("the first request has the workers %q", workers)
	}

	s.do(FinishEnvironmentRequest{ID: 1})
	s.expect("w: *wire.SwitchEnvironment")
}

func TestKeyConflicts_FailOnlyTheLaterSubmission(t *testing.T) {
	s := newJournaled(t)
	s.do(unbound("v"))
	s.do(unbound("w"))
	s.senders("a", "b")
	s.submitAs("a", "x", "x")
	s.finish("v", "x")
	s.skip()

	s.submitAs("b", "z x other", "z<-y", "y<-x", "x", "other")
	s.contains(s.said("b: x erred"), "key x belongs to a task of another Python environment")
	s.contains(s.said("b: z erred"), "key x belongs")
	s.states("x memory", "y forgotten", "z forgotten", "other processing")

	s.crash()
	s.senders("a", "b")
	holder := boundTo("a", unbound("v"))
	holder.Held = wire.KeySizes{{Key: wire.StrKey("x"), Nbytes: 8}}
	s.do(holder)
	s.do(unbound("w"))
	s.skip()

	s.do(ClientDesiresKeys{Client: "b", Keys: ks("x")})
	s.said("b: x erred")
	s.submitAs("b", "later", "later<-x")
	s.said("b: later erred")
	s.do(CancelKeys{Client: "b", Keys: ks("x"), Force: true})
	s.states("x memory")

	s.do(RemoveClient{ID: "a"})
	s.submitAs("b", "x", "x")
	s.states("x queued")
}
