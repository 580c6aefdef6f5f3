package state

import (
	"fmt"
	"testing"
	"time"
)

// A restarted worker gets a new address each time, but keeps its name or its nanny.
func TestWorkerExits_CountRestarts(t *testing.T) {
	for name, test := range map[string]struct {
		worker AddWorker
		report *WorkerExit
		wait   time.Duration
		want   string
	}{
		"reported": {
			AddWorker{Name: "0", Nanny: "n", Runtimes: []string{"go"}},
			&WorkerExit{ExitCode: -1, Signal: "killed"},
			0,
			"2 killed: terminated by signal SIGKILL",
		},
		"frozen": {AddWorker{Name: "0"}, &WorkerExit{ExitCode: -1, Signal: "killed", Reason: "frozen"}, 0, "2 frozen: terminated by signal SIGKILL"},
		"out of memory": {AddWorker{Name: "0"}, &WorkerExit{ExitCode: -1, Signal: "killed", OOM: true}, 0,
			"2 out-of-memory: terminated by signal SIGKILL, out of memory"},
		"host lost": {AddWorker{Name: "0"}, &WorkerExit{Expected: true, Reason: "node-lost", LastLog: []string{"no answer from h"}}, 0,
			"2 host-lost: its host was lost: no answer from h"},
		"Dask's nanny":      {AddWorker{Nanny: "tcp://n:1"}, nil, 0, "2 connection-lost: its connection closed"},
		"expected":          {AddWorker{Name: "0"}, &WorkerExit{Expected: true}, time.Hour, "0"},
		"Dask's, not asked": {AddWorker{Name: "0"}, nil, 2 * time.Second, "2 connection-lost: its connection closed"},
		"without a reporter": {
			AddWorker{Name: "0", Runtimes: []string{"go"}},
			nil,
			time.Minute,
			"2 connection-lost: its connection closed",
		},
	} {
		s := newScript(t)
		for i := range 3 {
			w := test.worker
			w.Address = fmt.Sprint("w", i)
			w.ServerID = fmt.Sprint("id", i)
			w.Status = "running"
			s.do(w)

			if i == 2 {
				break
			}

			s.do(RemoveWorker{Address: w.Address, Reason: "its connection closed"})
			if test.report != nil {
				e := *test.report
				e.Address = w.Address
				s.do(e)
			}
			s.wait(test.wait)
		}

		ends := s.m.RestartsOf("w2")
		got := fmt.Sprint(ends.Count)
		if ends.Last != nil {
			got += " " + ends.Last.Kind() + ": " + ends.Last.Summary()
		}
		if got != test.want {
			t.Errorf("%s: %s, want %s", name, got, test.want)
		}
		if reasons, latest := s.m.UnexpectedExits(); len(latest) != ends.Count ||
			(ends.Count > 0 && reasons[ends.Last.Kind()] != 2) {
			t.Errorf("%s: %v, %v", name, reasons, latest)
		}
	}
}

func TestWorkerExits_ReconnectIsNotRestart(t *testing.T) {
	s := newScript(t)
	w := AddWorker{Address: "w", Name: "0", ServerID: "id", Status: "running", Runtimes: []string{"go"}}
	for range 3 {
		s.do(w)
		s.lose("w")
		s.wait(10 * time.Second)
	}

	s.do(w)
	s.wait(time.Hour)
	if ends := s.m.RestartsOf("w"); ends.Count != 0 || ends.Last != nil {
		t.Errorf("%+v", ends)
	}

	s.leave("w")
	s.wait(time.Hour)
	if reasons, _ := s.m.UnexpectedExits(); len(reasons) != 0 {
		t.Errorf("a worker that left counts: %v", reasons)
	}
}

func TestWorkerExits_Bounded(t *testing.T) {
	s := newScript(t)
	for i := range 5000 {
		a := fmt.Sprint("w", i)
		s.do(AddWorker{Address: a, Name: "name" + a, Nanny: "nanny" + a, Status: "running"})
		s.do(RemoveWorker{Address: a})
		s.do(WorkerExit{Address: a, ExitCode: 1})
	}

	exits := &s.m.records.exits
	reasons, latest := s.m.UnexpectedExits()
	if len(exits.crashed) > 2*maxCrashed+2 || len(latest) != maxExits || len(exits.unconfirmed) != 0 ||
		reasons["exited"] != 5000 || latest[0].Address != "w4999" {
		t.Errorf("%d workers, %d ends, %d unsure, %v", len(exits.crashed), len(latest), len(exits.unconfirmed), reasons)
	}
}
