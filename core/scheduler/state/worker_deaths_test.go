package state

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// deathTest holds a machine with one wanted task, and the error that the client received.
type deathTest struct {
	m     *Machine
	now   time.Time
	erred string // error message
}

func newDeathTest(t *testing.T, forgiven int) *deathTest {
	t.Helper()

	c := DefaultConfig()
	c.Validate = true
	c.AllowedFailures = forgiven
	c.FailFastGrace = time.Hour
	w := &deathTest{m: New(c), now: time.Unix(1e9, 0)}
	w.apply(t, AddClient{ID: "c"})

	w.apply(t, UpdateGraph{
		Client: "c",
		Keys:   []wire.Key{wire.StrKey("x")},
		Tasks:  []wire.TaskDef{{Key: wire.StrKey("x"), Runtime: "go", RunSpec: wire.StringOpaque("x")}},
	})
	return w
}

func (w *deathTest) apply(t *testing.T, e Event) {
	t.Helper()

	w.now = w.now.Add(time.Millisecond)
	w.m.Apply(w.now, e)

	out := w.m.Drain()
	if len(out.Errors) > 0 {
		t.Fatalf("%#v: %q", e, out.Errors)
	}

	for _, m := range out.ClientMessages {
		if erred, ok := m.Msg.(*wire.TaskErred); ok {
			w.erred = erred.ExceptionText
		}
	}
}

// join adds worker n with PID n. The task is assigned to it.
func (w *deathTest) join(t *testing.T, n int) string {
	t.Helper()
	a := fmt.Sprintf("tcp://w:%d", n)
	w.apply(t, AddWorker{Address: a, NThreads: 1, Status: "running", Runtimes: []string{"go"}, Pid: n})
	return a
}

// A worker that is stopped for exceeding its memory limit may still unregister cleanly.
// Its tasks are blamed regardless.
func TestWorkerDeath_OOMIsUnexpected(t *testing.T) {
	for _, oom := range []bool{true, false} {
		w := newDeathTest(t, 0)
		a := w.join(t, 1)
		w.apply(t, WorkerExit{Address: a, Pid: 1, ExitCode: -1, Signal: "terminated", OOM: oom})
		w.apply(t, WorkerStatus{Address: a, Status: "closing_gracefully"})
		w.apply(t, RemoveWorker{Address: a, Expected: true})
		if blamed := strings.Contains(w.erred, "terminated by signal SIGTERM, out of memory"); blamed != oom {
			t.Errorf("out of memory: %v, the client was told %q", oom, w.erred)
		}
	}
}

func TestWorkerDeath_SecondReportReplacesFirst(t *testing.T) {
	w := newDeathTest(t, 1)
	a := w.join(t, 1)
	w.apply(t, WorkerExit{Address: a, Pid: 1, ExitCode: -1, Signal: "terminated", OOM: true})
	w.apply(t, RemoveWorker{Address: a})
	w.apply(t, WorkerExit{Address: a, Pid: 1, ExitCode: -1, Signal: "killed", OOM: true, LastLog: []string{"too big"}})
	w.apply(t, WorkerExit{Address: a, Pid: 9, ExitCode: 5}) // a later process with the same address

	w.apply(t, RemoveWorker{Address: w.join(t, 2)})
	if want := "tcp://w:1: terminated by signal SIGKILL, out of memory; last output:\n  too big"; !strings.Contains(w.erred, want) {
		t.Errorf("the client was told %q, want %q in it", w.erred, want)
	}
}

func TestWorkerDeath_IgnoresUnknownWorkers(t *testing.T) {
	w := newDeathTest(t, 0)
	for n := range 100 {
		w.apply(t, WorkerExit{Address: fmt.Sprintf("tcp://stranger:%d", n), Pid: 1000 + n, ExitCode: 1})
	}

	a := w.join(t, 1)
	w.apply(t, WorkerExit{Pid: 1, ExitCode: 7})

	w.apply(t, RemoveWorker{Address: a})
	if !strings.Contains(w.erred, "exit code 7") || len(w.m.workers.lost) != 1 {
		t.Errorf("the client was told %q; %d reports are kept", w.erred, len(w.m.workers.lost))
	}
}

// When a host or partition is lost, the exit reports for its workers arrive later, and
// the workers may also reconnect.
func TestWorkerDeath_RecordsSimultaneousLosses(t *testing.T) {
	const n = 3 * maxLostWorkers
	w := newDeathTest(t, n)
	for i := range n {
		w.join(t, i+1)
	}

	for i := range n {
		w.apply(t, RemoveWorker{Address: fmt.Sprintf("tcp://w:%d", i+1)})
	}

	w.apply(t, WorkerExit{Address: "tcp://w:1", Pid: 1, ExitCode: 3})
	if lost := w.m.workers.lost; len(lost) != n || !lost[0].death.Reported {
		t.Errorf("%d of %d workers are remembered, the first one: %+v", len(lost), n, lost[0].death)
	}

	w.now = w.now.Add(rejoinTimeout)
	w.apply(t, RemoveWorker{Address: w.join(t, n+1)})
	if got := len(w.m.workers.lost); got != maxLostWorkers {
		t.Errorf("%d workers are remembered for ever, want %d", got, maxLostWorkers)
	}
}

// killer runs task x on a series of workers, each of which is then lost.
func killer(s *script, deaths int) {
	s.t.Helper()

	for i := range deaths {
		a := fmt.Sprintf("w%d", i+1)
		s.do(AddWorker{Address: a, NThreads: 1, Status: "running", Pid: 100 + i})
		s.run(a, "x")
		s.skip()
		s.lose(a)
	}
}

func TestWorkerDeath_FourthFailsTask(t *testing.T) {
	s := newScript(t)
	s.submit("x y", "x", "y<-x")

	killer(s, 3)
	if i, _ := s.m.Task(ks("x")[0]); i.State != NoWorker || i.Suspicious != 3 {
		t.Fatalf("%v after %d deaths", i.State, i.Suspicious)
	}

	s.do(AddWorker{Address: "w4", Status: "running"})
	s.skip()
	s.lose("w4")
	reported := s.said("c: x erred")

	s.contains(reported, "KilledWorker", "4 workers died while processing task x", "allowed-failures is 3", "the last one was w4",
		"w1: lost; its exit status is unknown", "w4: lost")
	if s.said("c: y erred") != strings.Replace(reported, "c: x", "c: y", 1) {
		t.Error("y was not told the reason of x")
	}

	i, _ := s.m.Task(ks("x")[0])
	if p := i.Exception.Text(); !strings.HasPrefix(p, "cdistributed.scheduler\nKilledWorker\n(Vx\nctypes\nSimpleNamespace\n(tR(dVaddress\nVw4\nsbI3\ntR.") {
		t.Errorf("pickled %q", p)
	}
	if p := s.m.Prefixes(); p[0].Name != "x" || p[0].Suspicious != 4 {
		t.Errorf("prefix %+v", p[0])
	}
}

func TestWorkerDeath_RetryResetsCount(t *testing.T) {
	s := newScript(t, func(c *Config) { c.AllowedFailures = 0 })
	s.submit("x", "x")
	killer(s, 1)
	s.states("x erred")

	s.do(RetryKeys{Keys: ks("x")})
	if i, _ := s.m.Task(ks("x")[0]); i.Suspicious != 0 || i.State != NoWorker {
		t.Fatalf("%v after %d deaths", i.State, i.Suspicious)
	}

	s.do(AddWorker{Address: "v", Status: "running"})
	s.skip()

	s.lose("v")
	if reported := s.said("c: x erred"); strings.Contains(reported, "w1") {
		t.Errorf("a forgiven death is told again: %s", reported)
	}
}

func TestWorkerDeath_ExpectedRemovalBlamesNoTask(t *testing.T) {
	s := newScript(t, func(c *Config) { c.AllowedFailures = 0 })
	s.submit("x", "x")
	s.join("w")
	s.leave("w")
	s.leave("w") // a second removal has no effect
	if i, _ := s.m.Task(ks("x")[0]); i.State != NoWorker || i.Suspicious != 0 {
		t.Fatalf("%v after %d deaths", i.State, i.Suspicious)
	}
}

func TestWorkerDeath_SparesQueuedTasks(t *testing.T) {
	s := newScript(t, func(c *Config) { c.AllowedFailures = 0 })
	s.join("w")
	s.submit("x q y d", "x", "q", "d<-x", "y<-q")
	s.lose("w")
	s.states("x erred", "d erred", "q queued", "y waiting")
}

func TestWorkerDeath_CapsAllowedFailures(t *testing.T) {
	s := newScript(t, func(c *Config) { c.AllowedFailures = 1000 })
	s.submit("x", "x")
	killer(s, 254)
	s.states("x no-worker")
	s.do(AddWorker{Address: "last", Status: "running"})
	s.skip()
	s.lose("last")
	s.contains(s.said("c: x erred"), "255 workers died", "allowed-failures is 254")
}

// The report may arrive before or after the connection closes, and may identify the
// worker by address or only by PID.
func TestKilledWorker_DescribesDeaths(t *testing.T) {
	const last, lost = 4, "lost; its exit status is unknown"
	oom := WorkerExit{Signal: "SIGKILL", OOM: true, LastLog: []string{"line 1", "line 2"}}
	const story = "terminated by signal SIGKILL, out of memory; last output:\n  line 1\n  line 2"
	for name, c := range map[string]struct {
		exit  func(e WorkerExit) WorkerExit
		first bool // whether the report arrives before RemoveWorker
		want  string
	}{
		"after, by address": {func(e WorkerExit) WorkerExit {
			e.Address = "w1"
			return e
		}, false, "w1: " + story},
		"after, by process": {func(e WorkerExit) WorkerExit {
			e.Pid = 100
			return e
		}, false, "w1: " + story},
		"before, by address": {func(e WorkerExit) WorkerExit {
			e.Address = "w1"
			return e
		}, true, "w1: " + story},
		"before, by process": {func(e WorkerExit) WorkerExit {
			e.Pid = 100
			return e
		}, true, "w1: " + story},
		"of another address": {func(e WorkerExit) WorkerExit {
			e.Address = "v"
			return e
		}, false, "w1: " + lost},
		"of another process": {func(e WorkerExit) WorkerExit {
			e.Pid = 99
			return e
		}, true, "w1: " + lost},
		"of nobody":    {func(e WorkerExit) WorkerExit { return e }, false, "w1: " + lost},
		"an exit code": {func(WorkerExit) WorkerExit { return WorkerExit{Address: "w1", ExitCode: 3} }, false, "w1: exit code 3"},
		"the address counts": {func(e WorkerExit) WorkerExit {
			e.Address = "w1"
			e.Pid = 77
			return e
		}, true, "w1: " + story},
		"the address counts II": {func(e WorkerExit) WorkerExit {
			e.Address = "v"
			e.Pid = 100
			return e
		}, false, "w1: " + lost},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, func(c *Config) { c.AllowedFailures = 1 })
			s.submit("x", "x")
			s.do(AddWorker{Address: "w1", Status: "running", Pid: 100})

			if c.first {
				s.do(c.exit(oom))
			}

			s.lose("w1")
			if !c.first {
				s.do(c.exit(oom))
			}

			s.do(AddWorker{Address: "w2", Status: "running", Pid: 200})
			s.skip()
			s.lose("w2")
			s.contains(s.said("c: x erred"), c.want, "w2: "+lost)
		})
	}
}

func TestWorkerDeath_SendsFirstReport(t *testing.T) {
	s := newScript(t, func(c *Config) { c.AllowedFailures = 1 })
	s.submit("x", "x")
	killer(s, 1)
	s.do(WorkerExit{Address: "w1", Pid: 8, ExitCode: 1})
	s.do(WorkerExit{Address: "w1", Pid: 9, ExitCode: 2}) // a later process with the same address
	s.do(AddWorker{Address: "w2", Status: "running"})
	s.skip()
	s.lose("w2")
	s.contains(s.said("c: x erred"), "w1: exit code 1")
}

// An expected exit must not be attributed to the next worker with the same address, or
// displace reports that matter.
func TestWorkerDeath_DropsExpectedExits(t *testing.T) {
	s := newScript(t, func(c *Config) { c.AllowedFailures = 0 })
	for i := range 2 * maxLostWorkers {
		a := fmt.Sprintf("e%d", i)
		s.join(a)
		s.leave(a)
		s.do(WorkerExit{Address: a, ExitCode: 7})
	}

	s.submit("x", "x")
	s.do(AddWorker{Address: "e0", Status: "running"})
	s.skip()
	s.lose("e0")
	s.contains(s.said("c: x erred"), "e0: lost; its exit status is unknown")

	s.release("x")
	s.submit("y", "y")
	s.do(AddWorker{Address: "w", Status: "running"})
	s.do(WorkerExit{Address: "w", ExitCode: 5})
	s.skip()
	s.lose("w")
	s.contains(s.said("c: y erred"), "w: exit code 5")
}

func TestWorkerDeath_KeepsOnlyLatest(t *testing.T) {
	s := newScript(t, func(c *Config) { c.AllowedFailures = 254 })
	s.submit("x", "x")
	killer(s, maxLostWorkers+5)
	s.wait(rejoinTimeout) // until then, any of them may reconnect
	s.join("last")

	s.lose("last")
	if n := len(s.m.workers.lost); n != maxLostWorkers {
		t.Fatalf("%d lost workers are remembered", n)
	}
	if first := s.m.workers.lost[0].address; first != "w7" {
		t.Errorf("the oldest one is %s", first)
	}
}

func TestKilledWorker_StructuredDeaths(t *testing.T) {
	s := newScript(t, func(c *Config) { c.AllowedFailures = 1 })
	s.submit("x y", "x", "y<-x")

	for _, a := range []string{"tcp://h1:1", "tcp://h2:2"} {
		s.do(AddWorker{Address: a, Name: "name-" + a[6:8], Host: a[6:8], Status: "running"})
		s.do(RemoveWorker{Address: a})
		s.do(WorkerExit{Address: a, ExitCode: 3, Signal: "SIGKILL", OOM: true, LastLog: []string{"last"}})
	}

	for _, k := range ks("x", "y") { // the task's error includes later reports
		s.m.Apply(s.now, ReportKey{Client: "c", Key: k})
		m, ok := s.m.Drain().ClientMessages[0].Msg.(*wire.TaskErred)
		want := []wire.WorkerDeath{death("h1", "tcp://h1:1"), death("h2", "tcp://h2:2")}
		if !ok || !reflect.DeepEqual(m.Deaths, want) {
			t.Errorf("%v is told %+v", k, m)
		}
	}
}

func death(host, address string) wire.WorkerDeath {
	return wire.WorkerDeath{
		Name:        "name-" + host,
		Address:     address,
		Host:        host,
		Reported:    true,
		ExitCode:    3,
		Signal:      "SIGKILL",
		OutOfMemory: true,
		LastLog:     []string{"last"},
	}
}

// A death counts unless the worker, its supervisor or the request that removed it reports
// that it was expected.
func TestWorkerDeath_ExpectedBlamesNoTask(t *testing.T) {
	const pid = 7
	wanted := WorkerExit{Address: "w", Pid: pid, Expected: true}

	killed := WorkerExit{Address: "w", Pid: pid, ExitCode: -1, Signal: "killed"}
	oom := WorkerExit{Address: "w", Pid: pid, Expected: true, OOM: true}
	unsaid := RemoveWorker{Address: "w"}
	said := RemoveWorker{Address: "w", Expected: true}
	for name, c := range map[string]struct {
		events []Event
		count  int
	}{
		"nobody knows":                        {[]Event{unsaid}, 1},
		"killed":                              {[]Event{unsaid, killed}, 1},
		"killed, told first":                  {[]Event{killed, unsaid}, 1},
		"another one was to end":              {[]Event{WorkerExit{Address: "v", Expected: true}, unsaid}, 1},
		"out of memory while it said goodbye": {[]Event{oom, said}, 1},
		"out of memory":                       {[]Event{unsaid, oom}, 1},
		"it said so":                          {[]Event{said}, 0},
		"frozen, asked and killed":            {[]Event{wanted, unsaid}, 0},
		"asked and killed, told twice":        {[]Event{wanted, unsaid, killed}, 0},
		"its work was done, told late":        {[]Event{unsaid, wanted}, 0},
		"told late by its process only":       {[]Event{unsaid, WorkerExit{Pid: pid, Expected: true}}, 0},
		"told late, twice":                    {[]Event{unsaid, wanted, wanted}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.submit("x", "x")
			s.do(AddWorker{Address: "w", Status: "running", Pid: pid})

			for _, e := range c.events {
				s.do(e)
			}

			x := s.m.tasks.Get(ks("x")[0])
			if int(x.suspicious) != c.count || x.prefix.suspicious-x.prefix.cleared != int64(c.count) ||
				(x.rare != nil && len(x.rare.deaths) != c.count) {
				t.Errorf("%d deaths count, %d of its prefix, want %d",
					x.suspicious, x.prefix.suspicious-x.prefix.cleared, c.count)
			}
			s.states("x no-worker")
		})
	}
}

// The task's clients have already received the error.
func TestWorkerDeath_LateReportKeepsFailure(t *testing.T) {
	s := newScript(t, func(c *Config) { c.AllowedFailures = 0 })
	s.submit("x", "x")
	s.join("w")
	s.lose("w")
	s.do(WorkerExit{Address: "w", Expected: true})

	s.states("x erred")
	if x := s.m.tasks.Get(ks("x")[0]); x.suspicious != 1 || len(x.cause().Deaths) != 1 {
		t.Errorf("%d deaths count", x.suspicious)
	}
}

// A worker survives the death of a program host. The running task is blamed just as it
// would be for a worker death.
func TestProgramDeath_BlamesTasks(t *testing.T) {
	w := newDeathTest(t, 2)
	a := w.join(t, 1)
	for i := range 3 {
		if w.erred != "" {
			t.Fatalf("the task failed after %d deaths: %s", i, w.erred)
		}

		death := &wire.WorkerDeath{
			ProgramName: "words",
			ExitCode:    -1,
			Signal:      "killed",
			Cause:       "it was frozen",
			LastLog:     []string{"bye"},
		}
		w.apply(t, Reschedule{Worker: a, Reschedule: &wire.Reschedule{Key: wire.StrKey("x"), Death: death}})
	}

	for _, want := range []string{
		"KilledWorker: 3 processes died",
		`program "words" at worker tcp://w:1: killed by its supervisor: it was frozen`,
		"bye",
	} {
		if !strings.Contains(w.erred, want) {
			t.Errorf("the error is %q, want %q in it", w.erred, want)
		}
	}
}
