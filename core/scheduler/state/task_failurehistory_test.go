package state

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestFailedTasks_IncludeClient(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("z", "x", "y<-x", "z<-y") // the client wants only z
	s.fail("w", "x")

	f, ok := s.m.Failure(ks("z")[0])
	if !ok || f.Key != ks("x")[0] || f.Client != "c" || f.ClientLeft || !f.Known || len(f.Dependents) != 1 {
		t.Errorf("%+v", f.Task)
	}

	s.do(RemoveClient{ID: "c"})
	if f, ok = s.m.Failure(ks("x")[0]); !ok || !f.ClientLeft || f.Known {
		t.Errorf("after its end: %+v", f)
	}
}

// The explanation is still available after the program exits and the task is forgotten.
func TestFailedTasks_ExplainedAfterForget(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("z", "x", "z<-x")
	s.fail("w", "x")
	s.wait(time.Minute)
	s.release("z")

	explain := func(key string) string {
		text := strings.Join(s.m.Explain(ks(key)[0]), "\n")
		return regexp.MustCompile(`at [-0-9T:]+Z, [0-9ms]+ ago`).ReplaceAllString(text, "T")
	}
	if got := explain("x"); got != "x failed T, on worker w, with: boom x\n"+
		"its program (client c) no longer holds a future for it, so the task is forgotten: submit it again" {
		t.Error(got)
	}

	s.do(RemoveClient{ID: "c"})
	if got := explain("z"); got != "z failed because it depends on x, which failed T, on worker w, with: boom x\n"+
		"its program exited (client c), so the task is forgotten: submit it again" {
		t.Error(got)
	}

	s.submit("x", "x")
	s.wait(time.Second)
	s.finish("w", "x")

	s.release("x")
	if got := explain("x"); strings.Contains(got, "boom") {
		t.Errorf("it has succeeded since: %s", got)
	}
}

func TestFailedTasks_IncludeKilledWorkers(t *testing.T) {
	s := newScript(t)
	s.m.config.AllowedFailures = 0
	s.do(AddWorker{Address: "w", Status: "running", NThreads: 1, Nanny: "n", Runtimes: []string{"go"}, Pid: 5})
	s.submit("x", goDef("x"))
	s.lose("w")
	s.do(WorkerExit{Address: "w", Pid: 5, ExitCode: -1, Signal: "killed"})

	f := s.m.Failures()
	if len(f) != 1 || f[0].Workers()[0] != "w" || !strings.Contains(f[0].Text(), "terminated by signal SIGKILL") {
		t.Fatalf("%+v", f)
	}
}

func TestFailedTasks_ConfigurableLimit(t *testing.T) {
	for _, n := range []int{0, 3} {
		m := New(Config{FailedTasksLength: n})
		m.Apply(time.Unix(1, 0), AddWorker{Address: "w", Status: "running", NThreads: 1, Runtimes: []string{"go"}})

		for _, k := range ks("a", "b", "d", "e") {
			m.Apply(time.Unix(2, 0), UpdateGraph{Client: "c", Keys: []wire.Key{k}, Tasks: []wire.TaskDef{goDef(k.String())}})
			info, _ := m.Task(k)
			m.Apply(time.Unix(3, 0), TaskErred{
				Worker:    "w",
				TaskErred: &wire.TaskErred{Key: k, RunID: info.RunID, ExceptionText: "no"},
			})
		}

		if got := len(m.Failures()); got != n {
			t.Errorf("%d are remembered, want %d", got, n)
		}
		if got := len(m.Drain().FailedTasks); got != 4 {
			t.Errorf("%d are to be logged, want 4", got)
		}
	}
}
