package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// inputFails reports that a worker failed to fetch the given keys in a single request.
func (s *script) inputFails(worker, request, text string, keys ...string) {
	s.t.Helper()

	for _, k := range ks(keys...) {
		s.m.Apply(s.now, TaskErred{Worker: worker, TaskErred: &wire.TaskErred{
			Key:           k,
			RunID:         -1,
			StimulusID:    request,
			ExceptionText: text,
			Exception:     wire.BytesOpaque([]byte("cbuiltins\nValueError\n(tR.")),
		}})
	}

	out := s.m.Drain()
	if len(out.Errors) > 0 {
		s.t.Fatal(out.Errors)
	}
	s.note(out)
}

// outOfStep is the error that a Dask worker reports when the previous request on the same
// connection failed.
const outOfStep = "AssertionError({'op': 'get_data', 'keys': {'x'}})"

// on returns a task that is restricted to the given workers.
func on(text string, workers ...string) wire.TaskDef {
	d := taskDef(text)
	d.Workers = workers
	return d
}

func TestUnreadableInput_FailsTasks(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x")
	s.submit("y", on("y<-x", "v"))
	s.skip()
	s.inputFails("v", "1", "boom", "x")
	s.expect("v: free x", "v: fetch x=[u]")

	s.inputFails("v", "2", outOfStep, "x")
	s.expect("v: free x", "v: fetch x=[u]")

	s.inputFails("v", "3", "boom", "x")
	s.said("v: free x y")
	s.said("c: y erred: boom: worker v could not read x, an input of task y; the task cannot run on u")
	s.states("x memory", "y erred")

	i, _ := s.m.Task(ks("y")[0])
	if text := i.Exception.Text(); !strings.Contains(text, "__notes__") || !strings.Contains(text, "worker v could not read x") {
		t.Errorf("Python gets no note: %q", text)
	}

	s.do(RetryKeys{Keys: ks("y")})
	s.said("v: compute y") // the missing package may have been installed since
	s.skip()
	s.replica("v", "x")
	s.finish("v", "y")
	s.expect("c: y in memory")
}

func TestUnreadableInput_RunsWhereReadable(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.scatter("c", "u", "x")
	s.submit("a", on("a", "u")) // keeps u busy
	s.submit("y", on("y<-x", "v", "u"))
	s.skip()
	s.inputFails("v", "1", "boom", "x")
	s.inputFails("v", "2", "boom", "x")
	s.expect("v: free x", "v: fetch x=[u]", "v: free x y", "u: compute y")

	s.submit("z", taskDef("z<-x"))
	s.expect("u: compute z") // even though v and w are idle

	for range 10 {
		s.wait(time.Second) // z is not stolen either
	}
	s.expect()

	s.finish("u", "a")
	s.finish("u", "y")
	s.finish("u", "z")
	s.expect("c: a in memory", "c: y in memory", "c: z in memory")
}

// One unreadable value fails every value in its request, and the next request as well.
func TestUnreadableInput_SparesOtherInputs(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "v", NThreads: 3, Status: "running"})
	s.join("u")
	s.scatter("c", "u", "a", "x", "b")
	s.submit("p q r", on("p<-a", "v"), on("q<-x", "v"), on("r<-b", "v"))
	s.skip()
	s.inputFails("v", "1", "boom", "a", "x", "b")
	s.expect("v: free a", "v: fetch a=[u]")

	s.inputFails("v", "2", outOfStep, "a")
	s.expect("v: free x", "v: fetch x=[u]")

	s.inputFails("v", "3", "boom", "x")
	s.expect("v: free b", "v: fetch b=[u]")

	s.inputFails("v", "4", outOfStep, "b")
	s.expect("v: free a", "v: fetch a=[u]")

	s.replica("v", "a")
	s.said("c: q erred: boom: worker v could not read x")
	s.said("v: fetch b=[u]")
	s.skip()
	s.replica("v", "b")
	s.finish("v", "p")
	s.finish("v", "r")
	s.expect("c: p in memory", "c: r in memory")
}

func TestUnreadableInput_IsolatedAmongMany(t *testing.T) {
	s := newScript(t, func(c *Config) { c.Validate = false })
	s.join("u", "v")

	var keys []string
	for i := range 5000 {
		keys = append(keys, fmt.Sprint("k", i))
	}

	s.scatter("c", "u", keys...)
	s.submit("y", on("y<-"+strings.Join(keys, ","), "v"))
	s.skip()
	requests := 1
	broken := false
	s.inputFails("v", "0", "boom", keys...)

	for ; requests < 1000; requests++ {
		requested := ""
		for _, l := range s.lines {
			if strings.HasPrefix(l, "v: fetch ") {
				requested = l
			}
		}

		s.skip()
		if requested == "" {
			break
		}

		group := strings.Fields(strings.ReplaceAll(strings.TrimPrefix(requested, "v: fetch "), "=[u]", ""))
		bad := slices.Contains(group, "k3456")
		switch {
		case broken:
			s.inputFails("v", fmt.Sprint(requests), outOfStep, group...)
		case bad:
			s.inputFails("v", fmt.Sprint(requests), "boom", group...)
		default:
			s.replica("v", group...)
		}

		broken = bad && !broken
	}

	s.states("y erred")
	if i, _ := s.m.Task(ks("y")[0]); requests > 300 || !strings.Contains(i.ExceptionText, "could not read k3456") {
		t.Errorf("after %d requests: %s", requests, i.ExceptionText)
	}
}

// A value that only ever fails together with others is not blamed, but its retries are limited.
func TestUnreadableInput_BoundedFetches(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x", "other")
	s.submit("y", on("y<-x", "v"))

	for i := range 1 + maxFetches {
		s.states("y processing")
		s.inputFails("v", strings.Repeat("i", i+1), "boom", "x", "other")
	}
	s.states("y erred")
}

// A worker may never respond, because it already has the value or no longer needs it.
func TestUnreadableInput_ForgottenWithTasks(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x", "a")
	s.submit("y z", on("y<-x", "v"), on("z<-a", "v"))
	s.inputFails("v", "1", "boom", "x", "a")
	s.release("y")
	s.skip()
	s.wait(2 * fetchTimeout)
	s.expect("v: free x a", "v: fetch a=[u]")

	s.wait(2 * fetchTimeout)
	s.expect("v: free a", "v: fetch a=[u]")

	s.lose("u")
	s.wait(time.Second)
	s.states("z forgotten")
}

func TestRetire_BlockedByUnreadableResults(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.scatter("c", "u", "x")
	s.skip()
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})

	for i, w := range []string{"v", "w"} {
		s.said(w + ": fetch x=[u]")
		s.skip()
		for j := range 3 {
			s.inputFails(w, strings.Repeat("i", 3*i+j+1), "boom", "x")
		}
	}

	if got := s.done(); got != "1 no-recipients x" {
		t.Errorf("ends: %s", got)
	}

	s.contains(s.reason, "it holds results with no other replica (1 in total", "no other worker could read them: boom")
	if w, _ := s.m.Worker("u"); w.Status != "running" {
		t.Errorf("u is %s", w.Status)
	}
}

// failOnInput reports that a gdask worker could not start a task because of an input.
func (s *script) failOnInput(worker, key, input string) {
	s.t.Helper()

	s.do(TaskErred{Worker: worker, TaskErred: &wire.TaskErred{
		Key:           wire.StrKey(key),
		RunID:         s.run(worker, key).RunID,
		ExceptionText: "boom",
		FailedTask:    wire.StrKey(input),
	}})
}

func TestUnsendableInput_TasksMoveToHolder(t *testing.T) {
	for name, c := range map[string]struct {
		before func(s *script) // runs while y is assigned to v and x is on the busy worker u
		after  func(s *script) // runs after v reported that it cannot read x
	}{
		"retries are kept": {after: func(s *script) {
			s.fail("u", "y")
			s.states("y processing")
			s.fail("u", "y")
			s.states("y erred")
		}},
		"other tasks of the worker move too, and their late reports are ignored": {
			before: func(s *script) {
				s.secede("v", "y") // makes room for z
				s.submit("z", "z<-x")
			},
			after: func(s *script) {
				s.said("u: compute z")
				s.skip()
				s.failOnInput("v", "z", "x")
				s.expect()
			},
		},
		"queued tasks do not go to the idle worker": {
			before: func(s *script) {
				s.submit("q", on("q<-x", "u", "v"))
				s.states("q queued")
			},
			after: func(s *script) { s.said("u: compute q") },
		},
		"nothing is stolen": {after: func(s *script) {
			s.skip()
			for range 10 {
				s.wait(time.Second)
			}
			s.expect()
		}},
		"a copy that cannot be deserialized is dropped": {
			before: func(s *script) { s.replica("v", "x") },
			after: func(s *script) {
				if got := s.holding("x"); got != "u" {
					s.t.Errorf("x is on %s", got)
				}
			},
		},
		"the holder is retiring": {
			before: func(s *script) { s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute}) },
			after: func(s *script) {
				if got := s.done(); got != "1 no-recipients x" {
					s.t.Errorf("retirement: %s", got)
				}
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.join("u", "v")
			s.scatter("c", "u", "x")
			s.submit("a", on("a", "u"))

			y := taskDef("y<-x")
			y.Retries = 1
			s.submit("y", y)

			if c.before != nil {
				c.before(s)
			}

			s.skip()
			s.failOnInput("v", "y", "x")
			s.said("u: compute y")
			c.after(s)
		})
	}
}

func TestUnsendableInput_FailsUnmovableTasks(t *testing.T) {
	for _, c := range []struct {
		name    string
		task    wire.TaskDef
		reports [][2]string // worker and input
		want    string
	}{
		{"restricted", on("y<-x", "v"), [][2]string{{"v", "x"}}, "cannot run on u, which holds the input, because its restrictions exclude that worker"},
		{"two holders", taskDef("y<-x,z"), [][2]string{{"u", "z"}, {"v", "x"}}, "cannot run on u, which holds the input, because it also needs z"},
		{"the only copy", taskDef("y<-x"), [][2]string{{"u", "x"}}, "y erred: boom"},
		{"not an input", taskDef("y<-x"), [][2]string{{"u", "z"}}, "y erred: boom"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newScript(t)
			s.join("u", "v")
			s.scatter("c", "u", "x")
			s.scatter("c", "v", "z")
			s.submit("y", c.task)

			for _, r := range c.reports {
				s.failOnInput(r[0], "y", r[1])
			}
			s.contains(s.said("c: y erred"), c.want)
			s.states("x memory", "z memory", "y erred")
		})
	}
}
