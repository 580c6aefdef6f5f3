package state

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func (s *script) desire(client string, keys ...string) {
	s.t.Helper()
	s.do(ClientDesiresKeys{Client: client, Keys: ks(keys...)})
}

func (s *script) cancel(client string, force bool, keys ...string) {
	s.t.Helper()
	s.do(CancelKeys{Client: client, Keys: ks(keys...), Force: force, Reason: "user", Msg: "asked"})
}

func TestClients_LastReleaseFreesResult(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")
	s.desire("d", "x")
	s.skip()
	s.finish("w", "x")
	s.expect("c: x in memory", "d: x in memory")

	s.release("x")
	s.release("x") // a second release has no effect
	s.states("x memory")
	s.expect()

	s.do(RemoveClient{ID: "d"})
	s.do(RemoveClient{ID: "d"})
	s.states("x forgotten")
	s.expect("w: free x")
}

func TestClients_RemovalForgetsTasks(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("z", "x", "y<-x", "z<-y")
	s.finish("w", "x")
	s.skip()
	s.do(RemoveClient{ID: "c"})

	s.expect("w: free y x")
	if k := s.m.Keys(); len(k) > 0 {
		t.Errorf("%v are left", k)
	}

	s.do(ClientReleasesKeys{Client: "c", Keys: ks("z")}) // late message
	s.do(ReportKey{Client: "c", Key: ks("z")[0]})

	s.expect()
	if n := len(s.m.Clients()); n != 0 {
		t.Errorf("%d clients; late words of one that left make it come back", n)
	}
}

func TestClients_SharedTasksKept(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")

	u := graph("y", "y<-x")
	u.Client = "d"
	s.do(u)
	s.release("x")
	s.states("x processing", "y waiting")
	s.finish("w", "x")
	s.finish("w", "y")
	s.states("x released", "y memory")
}

func TestClients_GetFinishedResultsImmediately(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x e", "x", "e")
	s.finish("w", "x")
	s.fail("w", "e")
	s.skip()
	s.desire("d", "x", "e", "nobody")
	s.expect("d: x in memory", "d: e erred: boom e", "d: nobody cancelled: unknown: the key is not known to the scheduler")

	for _, k := range ks("x", "e", "nobody") {
		s.do(ReportKey{Client: "d", Key: k})
	}
	s.expect("d: x in memory", "d: e erred: boom e", "d: nobody cancelled: unknown: the key is not known to the scheduler")

	s.submit("p", "p")
	s.skip()
	s.do(ReportKey{Client: "d", Key: ks("p")[0]}) // still running, so there is nothing to report
	s.expect()
}

func TestCancel_SparesOtherClients(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x y", "x", "y<-x")
	s.desire("d", "x")
	s.skip()
	s.cancel("c", false, "x", "nobody")
	s.expect("c: x cancelled: user: asked", "c: nobody cancelled: user: asked")
	s.states("x processing", "y waiting") // d still wants x, and y needs it
}

func TestCancel_IncludesDependents(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x y z", "x", "y<-x", "z<-x,y")
	s.skip()
	s.cancel("c", false, "x")
	s.expect("w: free x", "c: x cancelled: user: asked", "c: y cancelled: user: asked", "c: z cancelled: user: asked")
	s.states("x forgotten", "y forgotten", "z forgotten")
}

func TestCancel_Force(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x y", "x", "y<-x")
	s.desire("d", "x")
	s.desire("e", "x")
	s.skip()
	s.cancel("c", true, "x")
	s.expect("w: free x", "c: x cancelled: user: asked", "d: x cancelled: user: asked", "e: x cancelled: user: asked",
		"c: y cancelled: user: asked")
	s.states("x forgotten", "y forgotten")
}

func TestCancel_UnknownClient(t *testing.T) {
	s := newScript(t)
	s.submit("x", "x")
	s.cancel("stranger", false, "x", "nobody")
	s.expect()
	s.states("x no-worker")
}

// The worker may still be handling the release when the same task is resubmitted.
func TestResubmit_AfterRelease(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")

	first := s.run("w", "x").RunID
	s.skip()
	s.release("x")
	s.submit("x", "x")

	s.expect("w: free x", "w: compute x")
	if again := s.run("w", "x").RunID; again <= first {
		t.Fatalf("run %d after %d", again, first)
	}

	s.do(TaskFinished{Worker: "w", TaskFinished: &wire.TaskFinished{Key: ks("x")[0], RunID: first}})
	s.expect("w: free x", "w: compute x") // stale report from the first run; the worker might not start another

	s.states("x processing")
	s.finish("w", "x")
	s.expect("c: x in memory")
}

func TestResubmit_ForgottenKeyWithNewDependencies(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")
	s.finish("w", "x")
	s.release("x")
	s.skip()
	s.submit("x", "a", "x<-a") // this time with different dependencies
	s.expect("w: compute a")
}

func TestResubmit_KnownKeyKeepsDefinition(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")
	s.finish("w", "x")
	s.skip()

	u := graph("x", "x<-nobody")
	u.Client = "d"
	s.do(u)
	s.expect("d: x in memory")
}

// Resubmitting a released task reruns it along with its dependencies.
func TestResubmit_RerunsReleasedTask(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("y", "x", "y<-x")
	s.finish("w", "x")
	s.finish("w", "y")
	s.states("x released")
	s.skip()
	s.submit("x", "x")
	s.expect("w: compute x")
}

func TestFireAndForget_ReleasedWhenDone(t *testing.T) {
	const pseudo = "fire-and-forget"
	for name, c := range map[string]struct {
		run  func(s *script)
		done string
	}{
		"success": {func(s *script) {
			s.desire(pseudo, "x")
			s.release("x")
			s.states("x processing")
			s.finish("w", "x")
		}, "free"},
		"failure": {func(s *script) {
			s.desire(pseudo, "x")
			s.release("x")
			s.fail("w", "x")
		}, "free"},
		"asked for late": {func(s *script) {
			s.finish("w", "x")
			s.desire(pseudo, "x")
			s.release("x")
		}, "free"},
		"asked for failed": {func(s *script) {
			s.fail("w", "x")
			s.desire(pseudo, "x")
			s.release("x")
		}, "free"},
		"an input failed": {func(s *script) {
			s.submit("y", "y<-x")
			s.desire(pseudo, "y")
			s.release("x", "y")
			s.fail("w", "x")
		}, "free"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.do(AddClient{ID: pseudo})
			s.join("w")
			s.submit("x", "x")

			c.run(s)
			if left := s.m.Keys(); len(left) > 0 {
				t.Errorf("%v are left", left)
			}
			if n := len(s.m.Wants(pseudo)); n > 0 {
				t.Errorf("%d wishes are left", n)
			}
		})
	}
}

// A single event both starts the task, because a client wants it, and finishes it,
// because its data arrives.
func TestFireAndForget_DropsScatteredData(t *testing.T) {
	s := newScript(t)
	s.do(AddClient{ID: fireAndForget})
	s.join("w")
	s.submit("y", "x", "y<-x")
	s.finish("w", "x")
	s.finish("w", "y")
	s.scatter(fireAndForget, "w", "x")
	s.states("x released")

	x := ks("x")[0]
	s.do(UpdateData{
		Client: fireAndForget,
		WhoHas: wire.KeyAddresses{{Key: x, Addresses: []string{"gone"}}, {Key: x, Addresses: []string{"w"}}},
	})
	s.states("x released")
}

func TestRestart_ClearsState(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.submit("x e z", "x", "e", "y<-x", "z<-y")
	s.desire("d", "x")
	s.finish("w", "x")
	s.fail("v", "e")
	s.scatter("c", "w", "wished")
	s.scatter("", "v", "unwished")
	s.submit("q", "q<-unwished")
	s.skip()
	s.do(Restart{})

	for _, c := range []string{"c", "d"} {
		if got := s.said(c + ": "); got != c+": restart" {
			t.Errorf("told %q", got)
		}
	}
	if k := s.m.Keys(); len(k) > 0 {
		t.Errorf("%v are left", names(k))
	}
	if n := len(s.m.HasWhat("w")) + len(s.m.HasWhat("v")) + len(s.m.Processing("w")) + len(s.m.Processing("v")); n > 0 {
		t.Errorf("workers keep %d keys", n)
	}

	s.submit("x", "x")
	s.states("x processing")
}

// blamed returns a scenario in which x and y are blamed for the death of a worker that
// has a nanny.
func blamed(t *testing.T, runtime string) *script {
	t.Helper()

	s := newScript(t, func(c *Config) { c.AllowedFailures = 0 })
	s.do(AddWorker{Address: "w", Status: "running", Nanny: "n", Runtimes: []string{runtime}})

	g := graph("x y", "x", "y<-x")
	for i := range g.Tasks {
		g.Tasks[i].Runtime = runtime
	}

	s.do(g)
	s.skip()
	s.lose("w")
	s.states("x erred", "y erred")
	return s
}

func (s *script) hasFailureMessages() bool {
	return strings.Contains(strings.Join(s.lines, "\n"), "erred")
}

func TestKilledWorker_IncludesSupervisorReport(t *testing.T) {
	for name, c := range map[string]struct {
		after time.Duration
		then  Event
		want  string
	}{
		"it comes":       {0, WorkerExit{Address: "w", ExitCode: 9}, "w: exit code 9"},
		"it never comes": {exitReportTimeout, Tick{}, "w: lost; its exit status is unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			s := blamed(t, "go")
			s.do(Tick{})
			if s.hasFailureMessages() {
				t.Fatalf("told before the report: %q", s.lines)
			}

			s.now = s.now.Add(c.after)
			s.do(c.then)
			s.contains(s.said("c: x erred"), c.want)
			s.contains(s.said("c: y erred"), c.want)

			s.skip()
			s.now = s.now.Add(time.Minute)

			s.do(Tick{})
			if s.hasFailureMessages() {
				t.Errorf("told twice: %q", s.lines)
			}
		})
	}
}

func TestKilledWorker_NoWaitForDaskNanny(t *testing.T) {
	s := blamed(t, "python")
	s.contains(s.said("c: x erred"), "w: lost; its exit status is unknown")
}

func TestKilledWorker_RetryDropsPendingError(t *testing.T) {
	s := blamed(t, "go")
	s.do(RetryKeys{Keys: ks("x")})
	s.do(WorkerExit{Address: "w", ExitCode: 9})
	if s.hasFailureMessages() {
		t.Errorf("told of a failure that is tried again: %q", s.lines)
	}
}

// The scheduler forwards small results to the clients that want them, without storing them.
func TestClients_ReceiveInlineResults(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")
	s.desire("d", "x")

	value := wire.StringOpaque("v")
	s.m.Apply(s.now, TaskFinished{
		Worker:       "w",
		TaskFinished: &wire.TaskFinished{Key: ks("x")[0], Status: "OK", Nbytes: 1, Value: &value},
	})

	got := map[string]string{}
	for _, m := range s.m.Drain().ClientMessages {
		if msg, ok := m.Msg.(*wire.KeyInMemory); ok && msg.Value != nil {
			got[m.Client] = msg.Value.Text()
		}
	}
	if len(got) != 2 || got["d"] != "v" {
		t.Errorf("clients got %v", got)
	}
}

// A dependent may modify a list on the worker, so clients must then fetch it from there.
func TestClients_KeepNoCopyOfModifiableInput(t *testing.T) {
	// reports returns whether each report about x that an event causes has a value.
	reports := func(s *script, e Event) (inlined []bool) {
		s.m.Apply(s.now, e)
		for _, m := range s.m.Drain().ClientMessages {
			if msg, ok := m.Msg.(*wire.KeyInMemory); ok && msg.Key == wire.StrKey("x") {
				inlined = append(inlined, msg.Value != nil)
			}
		}
		return inlined
	}

	for _, tt := range []struct {
		typename       string
		dependentFirst bool
		want           []bool
	}{
		{"list", true, []bool{false}},
		{"list", false, []bool{true, false}},
		{"int", true, []bool{true}},
		{"int", false, []bool{true}},
	} {
		s := newScript(t)
		s.join("w")
		s.submit("x", "x")

		value := wire.StringOpaque("v")
		finished := &wire.TaskFinished{Key: ks("x")[0], Status: "OK", Nbytes: 1, Typename: tt.typename, Value: &value}
		events := []Event{TaskFinished{Worker: "w", TaskFinished: finished}, graph("y", "y<-x")}
		if tt.dependentFirst {
			slices.Reverse(events)
		}

		if got := append(reports(s, events[0]), reports(s, events[1])...); !slices.Equal(got, tt.want) {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}

func TestWorkerDeath_BlamesOnlyReportedTasks(t *testing.T) {
	s := newScript(t, func(c *Config) { c.AllowedFailures = 0 })
	s.do(AddWorker{Address: "w", Status: "running", NThreads: 2, Nanny: "n", Runtimes: []string{"go"}})
	s.submit("x y", goDef("x"), goDef("y"))
	s.states("x processing", "y processing")
	s.do(WorkerExit{Address: "w", Pid: 6, Signal: "segmentation fault", Running: ks("y")})
	s.do(WorkerExit{Address: "w", Pid: 5, ExitCode: 1}) // the supervisor's report may arrive before the connection closes
	s.lose("w")
	s.states("x no-worker", "y erred")
	s.contains(s.said("c: y erred"), "segmentation fault")
}
