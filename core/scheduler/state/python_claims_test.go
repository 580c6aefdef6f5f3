package state

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// claim makes request 1, for all workers in an environment.
func (s *script) claim(environment string, claim Claim) {
	s.t.Helper()
	s.do(RequestEnvironment{ID: 1, Program: wire.PythonProgram{Environment: environment}, Claim: claim})
}

// reaches checks the workers that request 1 gets now, and those that it would miss. No workers mean that it waits.
func (s *script) reaches(want []string, missed ...string) {
	s.t.Helper()

	got, reason, final := s.m.EnvironmentRequest(1)
	if final || !slices.Equal(got, want) {
		s.t.Fatalf("the request has the workers %q, want %q: %s", got, want, reason)
	}
	if others := s.m.MissedWorkers(1, got); len(want) > 0 && !slices.Equal(others, missed) {
		s.t.Fatalf("the request misses %q, want %q", others, missed)
	}
}

// sharing returns a script in which the client b has the worker v, and w serves the environment a.
func sharing(t *testing.T) *script {
	s := newScript(t)
	s.do(boundTo("b", unbound("v")))
	s.do(boundTo("a", unbound("w")))
	s.senders("b")
	return s
}

func TestClaims_WaitForUnneededWorker(t *testing.T) {
	s := sharing(t)
	s.claim("b", ClaimNone)
	s.bindings("b>", "a>")

	s.claim("b", ClaimBusy)
	s.bindings("b>", "a>b")
	s.reaches(nil)

	s.claim("b", ClaimNone)
	s.reaches([]string{"v"}, "w")
}

func TestClaims_LeaveWorkersThatOthersNeed(t *testing.T) {
	for name, need := range map[string]func(*script){
		"idle client": func(s *script) { s.senders("a") },
		"request": func(s *script) {
			s.do(RequestEnvironment{ID: 2, Program: wire.PythonProgram{Environment: "a"}})
		},
		"task of a client that has left": func(s *script) {
			s.senders("a")
			s.submitAs("a", "x", "x")
			s.do(ClientDesiresKeys{Client: "b", Keys: []wire.Key{wire.StrKey("x")}})
			s.do(RemoveClient{ID: "a"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := sharing(t)
			need(s)
			s.claim("b", ClaimBusy)
			s.bindings("b>", "a>")
			s.reaches([]string{"v"}, "w")
		})
	}
}

func TestClaims_LeaveWorkersOfAnotherClientsEdit(t *testing.T) {
	s := editing(t)
	s.do(movedTo("c"))
	s.do(boundTo("b", unbound("x")))
	s.senders("b")

	s.claim("b", ClaimBusy)
	s.bindings("a>", "a>", "b>")
	s.reaches([]string{"x"}, "v", "w")
}

func TestClaims_LeaveWorkerToWaitingTasks(t *testing.T) {
	s := newScript(t)
	s.do(boundTo("b", unbound("v")))
	s.do(boundTo("a", unbound("w")))
	s.slowDownloads = true
	s.senders("b", "c")
	s.claim("b", ClaimNone)
	s.submitAs("c", "x", "x")

	s.claim("b", ClaimBusy)
	s.reaches([]string{"v"}, "w")
}

func TestClaims_WaitForOwnTaskOnlyIfAsked(t *testing.T) {
	s := editing(t)
	s.do(boundTo("b", unbound("x")))
	s.do(movedTo("b"))

	s.claim("b", ClaimIdle)
	s.bindings("a>", "a>b", "b>")

	s.claim("b", ClaimBusy)
	s.bindings("a>b", "a>b", "b>")

	s.claim("b", ClaimIdle)
	s.bindings("a>", "a>b", "b>")
}

func TestClaims_IgnoreWorkerThatCanNeverServe(t *testing.T) {
	s := newScript(t)
	s.do(boundTo("b", unbound("v")))
	fixed := boundTo("a", unbound("w"))
	fixed.Nanny = ""
	s.do(fixed)
	s.do(AddWorker{Address: "dask", NThreads: 1, Status: "running"})

	s.claim("b", ClaimBusy)
	s.reaches([]string{"v"})
}

func TestClaims_WorkerBetweenProcessesIsMissed(t *testing.T) {
	s := sharing(t)
	s.claim("b", ClaimBusy)
	s.do(RemoveWorker{Address: "w"})
	s.bindings("b>")
	s.reaches(nil)

	s.claim("b", ClaimNone)
	s.reaches([]string{"v"}, "w")
}
