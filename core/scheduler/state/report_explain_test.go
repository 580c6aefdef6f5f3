package state

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// times matches the timestamps in explanations.
var times = regexp.MustCompile(`\(since [-0-9T:]+Z, for [0-9a-z.]+\)`)

// explanations holds the expected explanation of x in various situations. T is a
// placeholder for a timestamp.
var explanations = map[string]struct {
	before func(s *script)
	want   []string
}{
	"unknown": {func(*script) {}, []string{"x is unknown: it was never submitted, or it was forgotten and is no longer in the transition log"}},
	"forgotten": {func(s *script) {
		s.submit("x", "x")
		s.release("x")
	},
		[]string{"x is forgotten T after client-releases-keys: no client holds a future for it, or a dependency was lost and cannot be recomputed; submit it again"}},
	"released": {func(s *script) {
		s.join("w")
		s.submit("y", "x", "y<-x")
		s.finish("w", "x")
		s.finish("w", "y")
	},
		[]string{"x is released T: no client holds a future for it, and no pending task depends on it"}},
	"waiting for what is processing": {func(s *script) {
		s.join("w")
		s.submit("x", "a", "b", "x<-a,b")
		s.finish("w", "a")
	},
		[]string{"x is waiting T for 1 of its 2 dependencies: b", "b is processing on w T, which has 0 other tasks and 1 thread"}},
	"waiting for many": {func(s *script) {
		s.join("w")
		s.submit("x", "a", "b", "d", "e", "x<-a,b,d,e")
	}, []string{
		"x is waiting T for 4 of its 4 dependencies: a, b, d and 1 more",
		"a is processing on w T, which has 0 other tasks and 1 thread",
		"b is queued T: its dependencies are in memory, but all eligible workers are busy (1)",
		"d is queued T behind 1 task with the same restrictions: its dependencies are in memory, but all eligible workers are busy (1)",
	}},
	"waiting in a chain": {func(s *script) { s.submit("x", "a", "b<-a", "x<-b") }, []string{
		"x is waiting T for 1 of its 1 dependencies: b", "b is waiting T for 1 of its 1 dependencies: a",
		"no worker can run a T: it requires the runtime python, but no worker is connected",
	}},
	"queued": {func(s *script) {
		s.join("w")
		s.submit("a b c x", "a", "b", "c", "x")
	},
		[]string{"x is queued T behind 2 tasks with the same restrictions: its dependencies are in memory, but all eligible workers are busy (1)"}},
	"queued for a resource": {func(s *script) {
		s.do(AddWorker{Address: "w", NThreads: 8, Status: "running", Resources: map[string]float64{"GPU": 1}})
		s.submit("a b x", needing("a", 1), needing("b", 1), needing("x", 1))
		s.states("x queued")
	}, []string{
		"x is queued T behind 1 task with the same restrictions: its dependencies are in memory, but all eligible workers are busy (1)",
		"1 of these workers could take x, but the resources it requires are in use by other tasks: the resource GPU >= 1",
	}},
	"queued, and a worker paused": {func(s *script) {
		s.join("w", "v")
		s.status("v", "paused")
		s.submit("a x", "a", "x")
	}, []string{
		"x is queued T: its dependencies are in memory, but all eligible workers are busy (1)",
		"worker v could run x, but is paused",
	}},
	"no worker with the runtime": {func(s *script) {
		s.join("w")
		s.submit("x", goDef("x"))
	}, []string{
		"no worker can run x T: it requires the runtime go, but 0 of 1 workers support the runtime go (they support python); " +
			"if the `runtimes` key limits the workers, add \"go\" to it, or add workers of the default class with `gdask worker`",
		"x will fail unless a worker that can run it connects"}},
	"no worker with the resource": {func(s *script) {
		s.join("w")
		s.submit("x", needing("x", 2))
	}, []string{
		"no worker can run x T: it requires the resource GPU >= 2, but no worker has the required resources"}},
	"no worker of the name": {func(s *script) {
		s.join("w")
		s.submit("x", restricted("x", "nobody"))
	}, []string{
		"no worker can run x T: it requires the worker or host nobody, but no such worker is connected"}},
	"the only worker is absent": {func(s *script) {
		s.join("w")
		s.do(SetAbsent{Address: "w", Absent: true})
		s.submit("x", restricted("x", "w"))
	}, []string{
		"no worker can run x T: it requires the worker or host w, but an eligible worker is absent, and the scheduler is waiting for it to reconnect",
		"worker w could run x, but is absent (the scheduler is waiting for it to reconnect)"}},
	"the only worker is paused": {func(s *script) {
		s.join("w")
		s.status("w", "paused")
		s.submit("x", "x")
	}, []string{
		"no worker can run x T: it requires the runtime python, but all eligible workers are paused or shutting down",
		"worker w could run x, but is paused"}},
	"processing": {func(s *script) {
		s.join("w")
		s.submit("x", "x")
	}, []string{"x is processing on w T, which has 0 other tasks and 1 thread"}},
	"processing on a paused, silent worker": {func(s *script) {
		s.join("w")
		s.submit("x", "x")
		s.status("w", "paused")
		s.wait(time.Minute)
	}, []string{
		"x is processing on w T, which has 0 other tasks and 1 thread",
		"worker w is paused, so x will not run unless it has already started", "worker w has been unresponsive T"}},
	"executing": {func(s *script) {
		s.join("w")
		s.submit("x", "x")
		s.do(Heartbeat{Address: "w", Executing: []KeyDuration{{ks("x")[0], 2.5}}})
	}, []string{"x is processing on w T, which has 0 other tasks and 1 thread", "worker w reported 0s ago that it had been executing x for 2.5s"}},
	"assigned, but others execute": {func(s *script) {
		s.m.config.WorkerSaturation = 2
		s.join("w")
		s.submit("a x", "a", "x")
		s.do(Heartbeat{Address: "w", Executing: []KeyDuration{{ks("a")[0], 2.5}}})
	}, []string{"x is processing on w T, which has 1 other task and 1 thread", "worker w reported 0s ago that it was executing 1 other task, but not x"}},
	"assigned, but a thread is not free": {func(s *script) {
		s.join("w")
		s.submit("x", "x")
		s.do(Heartbeat{Address: "w", Metrics: wire.Metrics{Extra: map[string]any{wire.OverdueFunctions: "a (for 3s)"}}})
	}, []string{
		"x is processing on w T, which has 0 other tasks and 1 thread",
		"timed-out functions are still running on w and may be occupying its threads: a (for 3s)"}},
	"unlike all others": {func(s *script) { s.submit("count-words", "count-words") },
		[]string{"x is unknown: it was never submitted, or it was forgotten and is no longer in the transition log"}},
	"seceded": {func(s *script) {
		s.join("w")
		s.submit("x", "x")
		s.secede("w", "x")
	},
		[]string{"x is running on w T and has seceded from the thread pool: it may be waiting for other tasks"}},
	"being stolen": {func(s *script) {
		s.join("w", "v")
		s.submit("x", loosely(onWorker("x", "w")))
		s.status("w", "paused")
		s.wait(time.Second)
	}, []string{
		"x is processing on w T, which has 0 other tasks and 1 thread", "worker w was asked to give up x so that v can run it, but has not responded yet",
		"worker w is paused, so x will not run unless it has already started"}},
	"asked back from a worker that retires": {func(s *script) {
		s.join("w")
		s.submit("x", "x")
		s.join("v")
		s.do(Retire{ID: 1, Address: "w", Timeout: time.Minute})
	}, []string{
		"x is processing on w T, which has 0 other tasks and 1 thread", "worker w was asked to give up x, but has not responded yet",
		"worker w is closing_gracefully, so x will not run unless it has already started"}},
	"after deaths of workers": {func(s *script) {
		s.join("w", "v")
		s.submit("x", onWorker("x", "w"))
		s.lose("w")
		s.join("w")
	}, []string{
		"x is processing on w T, which has 0 other tasks and 1 thread", "1 worker died while processing x; it fails after more than 3 deaths (allowed-failures)"}},
	"in memory": {func(s *script) {
		ends(s)
		s.join("v")
		s.replica("v", "x")
	}, []string{"x is in memory T on w, v"}},
	"erred": {fails, []string{"x erred T: boom x"}},
	"an input failed": {func(s *script) {
		s.join("w")
		s.submit("x", "a", "x<-a")
		s.fail("w", "a")
	},
		[]string{"x erred T because its dependency a failed: boom a"}},
}

func TestExplain(t *testing.T) {
	for name, c := range explanations {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			c.before(s)

			got := s.m.Explain(ks("x")[0])
			for i := range got {
				got[i] = times.ReplaceAllString(got[i], "T")
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got\n  %s\nwant\n  %s", strings.Join(got, "\n  "), strings.Join(c.want, "\n  "))
			}
		})
	}
}

func TestExplain_IncludesTimes(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")
	s.wait(90 * time.Second)

	got := s.m.Explain(ks("x")[0])
	if want := "x is processing on w (since 2001-09-09T01:46:40Z, for 1m30.001s), which has 0 other tasks and 1 thread"; got[0] != want {
		t.Errorf("got  %s\nwant %s", got[0], want)
	}

	quiet := newScript(t, func(c *Config) { c.TransitionLogLength = 1 })
	quiet.join("w")

	quiet.submit("x y", "x", "y") // x's transitions are evicted from the log
	if got := quiet.m.Explain(ks("x")[0])[0]; strings.Contains(got, "since") {
		t.Errorf("got %s", got)
	}
}

func TestExplain_LengthLimit(t *testing.T) {
	s := newScript(t)
	defs := []any{"t-0"}
	for i := range 100 {
		defs = append(defs, fmt.Sprintf("t-%d<-t-%d", i+1, i))
	}

	s.submit("t-100", defs...)
	if n := len(s.m.Explain(ks("t-100")[0])); n != maxExplanationLines {
		t.Errorf("%d sentences, want %d", n, maxExplanationLines)
	}
}

// Story finds an event's transitions by the event's name or stimulus ID.
func TestStory_ByEvent(t *testing.T) {
	for want, events := range map[string]func(s *script){
		"update-graph": func(s *script) { s.submit("x", "x") },
		"add-worker": func(s *script) {
			s.submit("x", "x")
			s.join("w")
		},
		"task-finished": ends, "task-erred": fails,
		"remove-worker": func(s *script) {
			runs(s)
			s.lose("w")
		},
		"worker-status-change": func(s *script) {
			s.submit("x", "x")
			s.do(AddWorker{Address: "w"})
			s.status("w", "running")
		},
		"long-running": func(s *script) {
			full(s)
			s.secede("w", "a")
		},
		"reschedule": func(s *script) {
			runs(s)
			s.reschedule("w", "x")
		},
		"steal-1": func(s *script) {
			s.join("w", "v")
			s.submit("x", loosely(onWorker("x", "w")))
			s.status("w", "paused")
			s.wait(time.Second)
			s.yields("w", "x", "ready")
		},
		"steal-response": func(s *script) {
			s.join("w", "v")
			s.submit("x", loosely(onWorker("x", "w")))
			s.status("w", "paused")
			s.wait(time.Second)
			s.requested["x"].StimulusID = ""

			for _, q := range s.m.stealing.inFlight {
				q.id = ""
			}
			s.yields("w", "x", "ready")
		},
		"client-desires-keys": func(s *script) {
			s.join("w")
			s.submit("y", "x", "y<-x")
			s.finish("w", "x")
			s.finish("w", "y")
			s.do(ClientDesiresKeys{Client: "c", Keys: ks("x")})
		},
		"client-releases-keys": func(s *script) {
			runs(s)
			s.release("x")
		},
		"cancel-keys": func(s *script) {
			runs(s)
			s.do(CancelKeys{Client: "c", Keys: ks("x")})
		},
		"remove-client": func(s *script) {
			runs(s)
			s.do(RemoveClient{ID: "c"})
		},
		"retry-keys": func(s *script) {
			fails(s)
			s.do(RetryKeys{Keys: ks("x")})
		},
		"update-data": func(s *script) {
			s.join("w")
			s.scatter("c", "w", "x")
		},
		"missing-data": func(s *script) {
			ends(s)
			s.do(MissingData{Worker: "w", Keys: ks("x")})
		},
		"release-worker-data": func(s *script) {
			ends(s)
			s.do(ReleaseWorkerData{Worker: "w", ReleaseWorkerData: &wire.ReleaseWorkerData{Key: ks("x")[0]}})
		},
		"set-resources": func(s *script) {
			s.join("w")
			s.submit("x", needing("x", 1))
			s.do(SetResources{"w", map[string]float64{"GPU": 1}})
		},
		"set-restrictions": func(s *script) {
			s.join("w")
			s.submit("x", restricted("x", "v"))
			s.do(SetRestrictions{Workers: map[wire.Key][]string{ks("x")[0]: nil}})
		},
		"restart": func(s *script) {
			runs(s)
			s.do(Restart{})
		},
		"tick": func(s *script) {
			s.join("w")
			s.submit("x", goDef("x"))
			s.wait(time.Hour)
		},
	} {
		t.Run(want, func(t *testing.T) {
			s := newScript(t)
			events(s)

			got := s.m.Story(wire.StrKey(want))
			if len(s.last) == 0 || len(got) < len(s.last) || !slices.Equal(got[len(got)-len(s.last):], s.last) {
				t.Errorf("found %v, the last event caused %v", got, s.last)
			}

			for _, l := range s.m.Story() {
				if l.Stimulus == "" {
					t.Errorf("%v has no reason", l)
				}
			}
		})
	}
}

func TestExplain_SuggestsSimilarKey(t *testing.T) {
	s := newScript(t)
	s.submit("count-words", "count-words")
	if got := s.m.Explain(wire.StrKey("count-wrods")); len(got) != 1 ||
		!strings.HasSuffix(got[0], `; did you mean "count-words"?`) {
		t.Error(got)
	}
}

func TestExplain_SuggestsPrefixOfCurrentTasks(t *testing.T) {
	s := newScript(t)
	s.submit("parse-0123abcd", "parse-0123abcd")
	if got := s.m.Explain(wire.StrKey("prase")); len(got) != 1 || !strings.HasSuffix(got[0], `; did you mean "parse"?`) {
		t.Error(got)
	}

	s.release("parse-0123abcd")
	if got := s.m.Explain(wire.StrKey("prase")); len(got) != 1 || strings.Contains(got[0], "did you mean") {
		t.Error(got)
	}
}

// Users know their function names but usually not their task keys.
func TestExplain_ByFunction(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("load-3", "load-1", "load-2", "load-3<-load-1")

	explain := func() string {
		return times.ReplaceAllString(strings.Join(s.m.Explain(wire.StrKey("load")), "\n"), "T")
	}

	got := explain()
	for _, want := range []string{"load tasks: 1 waiting, ", " processing. One example per state:\n", "\nload-1 is processing on w T"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}

	s.fail("w", "load-1")
	if got := explain(); !strings.Contains(got, "2 erred") || !strings.Contains(got, "boom load-1") {
		t.Error(got)
	}

	s.release("load-3")
	s.release("load-2")

	s.do(RemoveClient{ID: "c"})
	if got := explain(); !strings.HasPrefix(got, "load-1 failed at ") {
		t.Errorf("after the end of the program: %s", got)
	}
}
