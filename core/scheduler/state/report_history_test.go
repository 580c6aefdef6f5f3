package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// events checks the history events recorded after the workers joined.
func (s *script) events(want ...string) {
	s.t.Helper()

	var got []string
	for _, e := range s.m.History().Events(time.Time{}) {
		if !strings.Contains(e.Text, "joined") {
			got = append(got, strings.TrimSpace(fmt.Sprint(e.Type, ": ", e.Text, " ", e.By)))
		}
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestHistory_RecordsEachAttempt(t *testing.T) {
	s := newScript(t)
	s.do(AddClient{ID: "c", Program: "taxi (process 7 of ada@login)"})
	s.join("a")
	d := taskDef("x-1")
	d.Retries = 2
	s.submit("x-1", d)

	for range 3 {
		s.fail("a", "x-1")
	}

	s.do(RetryKeys{Keys: ks("x-1")})
	s.fail("a", "x-1")
	s.do(RemoveClient{ID: "c"})

	var got []string
	for _, a := range s.m.History().Errors(time.Time{})[0].Latest {
		got = append(got, fmt.Sprint(a.Number, a.Retried))
		if a.Key != "x-1" || a.Worker != "a" || a.Client != "c" || a.Program != "taxi (process 7 of ada@login)" ||
			a.Message != "boom x-1" || a.Time.IsZero() {
			t.Errorf("%+v", a)
		}
	}

	runs, _ := s.m.History().Stream(0, 10)
	if fmt.Sprint(got) != "[4 false 3 false 2 true 1 true]" || len(runs) != 4 || !runs[0].Failed ||
		s.m.History().Totals()["x"].Failed != 4 {
		t.Errorf("attempts %v, runs %v", got, runs)
	}
}

func TestHistory_SupervisorCorrectsExit(t *testing.T) {
	s := newScript(t)
	s.join("a")
	s.submit("load-1", "load-1")
	s.join("b", "c")
	s.do(RemoveWorker{Address: "c", Expected: true, Reason: "retired"})
	s.do(RemoveWorker{Address: "b", Reason: "connection reset"})
	s.do(RemoveWorker{Address: "a", Reason: "connection reset"})
	s.events("worker-left: worker c left: retired", "worker-lost: worker b was lost: connection reset",
		"worker-lost: worker a was lost while processing load: connection reset")
	s.do(WorkerExit{Address: "b", Expected: true})
	s.do(WorkerExit{Address: "a", ExitCode: 2})
	s.events("worker-left: worker c left: retired",
		"worker-left: worker b left: it was stopped", "worker-died: worker a died while processing load: exit code 2")
}

func TestHistory_ReconnectIsNotDeath(t *testing.T) {
	s := newScript(t)
	a := AddWorker{Address: "a", ServerID: "Worker-1"}
	s.do(a)
	s.do(RemoveWorker{Address: "a", Reason: "connection reset"})
	s.do(a)
	s.events("worker-left: worker a was temporarily disconnected: connection reset")
}

func TestHistory_CountsProgramDeathOnce(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "a", NThreads: 2, Status: "running"})
	s.submit("x-1 x-2", "x-1", "x-2")

	for _, key := range []string{"x-1", "x-2", "x-1"} {
		s.do(Reschedule{
			Worker:     "a",
			Reschedule: &wire.Reschedule{Key: wire.StrKey(key), Death: &wire.WorkerDeath{ProgramName: "taxi", ExitCode: 3}},
		})
	}

	const died = "program-died: program taxi died on worker a while running x: exit code 3"
	s.events(died, died)
	if g := s.m.History().Errors(time.Time{})[0]; g.Count != 3 || g.Latest[0].Number != 2 {
		t.Errorf("%+v", g)
	}
}

func TestHistory_CancellationsAndPauses(t *testing.T) {
	s := newScript(t)
	s.join("a")
	s.submit("done x-1 x-2 x-3", "done", "x-1<-done", "x-2<-done", "x-3<-done")
	s.finish("a", "done")
	s.status("a", "paused")
	s.status("a", "running")

	for _, key := range []string{"x-1", "x-2"} {
		s.do(CancelKeys{Client: "c", Keys: ks(key)})
	}

	s.wait(time.Minute)
	s.do(CancelKeys{Client: "c", Keys: ks("done")})
	s.events("worker-paused: worker a paused: memory usage is 8 B", "worker-resumed: worker a resumed",
		"cancelled: cancelled 2 tasks (e.g. x) c", "cancelled: cancelled 1 task (e.g. x) c")
}

func TestHistory_CountsCancelledRunTime(t *testing.T) {
	s := newScript(t)
	s.join("a")
	s.submit("x", "x")
	s.wait(10 * time.Second)
	s.do(Heartbeat{Address: "a", Executing: []KeyDuration{{wire.StrKey("x"), 10}}})

	computed := func() (sum float64) {
		for _, step := range s.m.Timeline(time.Time{}, s.now) {
			compute, _, _, _ := step.Time()
			sum += compute
		}
		return sum
	}

	running := computed()
	s.release("x")
	if after := computed(); running < 9.9 || running > 10.1 || after < 9.9 || after > 10.1 {
		t.Errorf("%g s while it runs, and %g s after that", running, after)
	}
}

func TestFindTasks_ByPrefixStateAndWorker(t *testing.T) {
	s := newScript(t)
	s.join("a")

	var defs []any
	var names []string
	for i := range 50 {
		names = append(names, fmt.Sprint("x-", i))
		defs = append(defs, names[i])
	}
	s.submit(strings.Join(names, " ")+" y", append(defs, "y<-x-49")...)

	for i, size := range []int64{5, 900, 70} {
		s.finish("a", names[i], size)
	}

	for filter, want := range map[TaskFilter]string{
		{State: "memory"}:                  "[x-1 x-2] 3",
		{State: "queued"}:                  "[x-4 x-5] 46",
		{Prefix: "y"}:                      "[y] 1",
		{Worker: "a", State: "processing"}: "[x-3] 1",
		{Worker: "b"}:                      "[] 0",
	} {
		if got := fmt.Sprint(s.m.FindTasks(filter, 2)); got != want {
			t.Errorf("%+v: %s, want %s", filter, got, want)
		}
	}

	if got := s.m.Prefixes()[1].Inputs; !slices.Equal(got, []string{"x"}) {
		t.Errorf("y needs %v", got)
	}
}
