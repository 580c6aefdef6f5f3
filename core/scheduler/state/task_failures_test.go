package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestFailure_Recorded(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("z", "x", "z<-x")
	s.fail("w", "x")

	got := s.m.Failures()
	if len(got) != 1 || got[0].Key != ks("x")[0] || got[0].ExceptionText != "boom x" || got[0].At != s.now ||
		len(got[0].ErredOn) != 1 || got[0].ErredOn[0] != "w" {
		t.Errorf("%+v", got)
	}

	s.do(ClientReleasesKeys{Client: "c", Keys: ks("z")})
	s.states("x forgotten")

	for i := range 150 {
		k := fmt.Sprint("k", i)
		s.submit(k, k)
		s.fail("w", k)
	}

	got = s.m.Failures()
	if len(got) != 100 || got[0].Key != ks("k149")[0] || got[99].Key != ks("k50")[0] {
		t.Errorf("%d failures from %v to %v", len(got), got[0].Key, got[len(got)-1].Key)
	}
}

func TestFailure_DependentsBlameOrigin(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.submit("x y z a", "x", "y<-x", "z<-y,a", "a")
	s.skip()
	s.fail("w", "x")
	s.expect("c: x erred: boom x", "c: y erred: boom x", "c: z erred: boom x")

	s.states("x erred", "y erred", "z erred", "a processing")
	for _, k := range ks("x", "y", "z") {
		if i, _ := s.m.Task(k); i.Blame != ks("x")[0] || i.ExceptionText != "boom x" {
			t.Errorf("%v blames %v: %s", k, i.Blame, i.ExceptionText)
		}
	}
	if i, _ := s.m.Task(ks("x")[0]); len(i.ErredOn) != 1 || i.ErredOn[0] != "w" {
		t.Errorf("x erred on %v", i.ErredOn)
	}

	s.finish("v", "a")
	s.expect("c: a in memory")
}

func TestFailure_ReleasesDependencies(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("y", "x", "y<-x")
	s.finish("w", "x")
	s.skip()
	s.fail("w", "y")
	s.expect("c: y erred: boom y", "w: free x")

	s.states("x released", "y erred")
	s.release("y")
	s.expect("w: free y") // workers keep state for failed tasks too
	s.states("x forgotten", "y forgotten")
}

func TestFailure_FailsNewDependent(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")
	s.fail("w", "x")
	s.skip()
	s.submit("z", "y<-x", "z<-y")
	s.expect("c: z erred: boom x")
}

func TestRetry_Automatic(t *testing.T) {
	s := newScript(t)
	s.join("w")
	d := taskDef("x")
	d.Retries = 2
	s.submit("x", d)

	for left := 2; left > 0; left-- {
		if i, _ := s.m.Task(d.Key); i.Retries != left {
			t.Fatalf("%d retries left, want %d", i.Retries, left)
		}

		run := s.run("w", "x").RunID
		s.skip()
		s.fail("w", "x")
		s.expect("w: free x", "w: compute x")

		if s.run("w", "x").RunID == run {
			t.Fatal("the run has the number of the one before")
		}
	}

	s.fail("w", "x")
	s.expect("c: x erred: boom x")
}

// A retry starts from the task that failed, not from its dependents.
func TestRetry_StartsAtFailedTask(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x y z", "x", "y<-x", "z<-y")
	s.fail("w", "x")
	s.skip()
	s.do(RetryKeys{Keys: ks("z", "y", "nobody")})
	s.expect("w: free x", "w: compute x", "c: x retried", "c: y retried", "c: z retried")

	s.states("x processing", "y waiting", "z waiting")
	if i, _ := s.m.Task(ks("z")[0]); i.ExceptionText != "" || i.Blame != "" {
		t.Errorf("z still blames %v", i.Blame)
	}

	s.do(RetryKeys{Keys: ks("z")}) // z is already waiting
	s.expect()
}

// Dask recomputes a finished task if its client retries it. Scattered data is left alone
// because it cannot be recomputed.
func TestRetry_RerunsFinishedTasks(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x y", "x", "y<-x")
	s.do(UpdateData{Client: "c", WhoHas: wire.KeyAddresses{{Key: ks("d")[0], Addresses: []string{"w"}}}})
	s.finish("w", "x")
	s.finish("w", "y")
	s.skip()
	s.do(RetryKeys{Keys: ks("x", "d")})
	s.expect("c: x lost", "w: free x", "w: compute x")
	s.states("x processing", "y memory", "d memory")
}

func TestRetry_NotifiesAllClients(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")
	s.desire("d", "x")
	s.skip()
	s.fail("w", "x")
	s.expect("c: x erred: boom x", "d: x erred: boom x")

	s.do(RetryKeys{Keys: ks("x")})
	s.expect("w: free x", "w: compute x", "c: x retried", "d: x retried")
}

func TestRetry_OtherFailureKeepsDependentErred(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.submit("x y z", "x", "y", "z<-x,y")
	s.fail("w", "x")
	s.fail("v", "y")
	s.do(RetryKeys{Keys: ks("x")})

	s.states("x processing", "y erred", "z erred")
	if i, _ := s.m.Task(ks("z")[0]); i.Blame != ks("y")[0] {
		t.Errorf("z blames %v, want y", i.Blame)
	}
}

func TestRetry_UnwantedTask(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("z", "x", "y<-x", "z<-y")
	s.fail("w", "x")
	s.states("x erred", "y erred")
	s.do(RetryKeys{Keys: ks("z")})
	s.states("x processing", "y waiting", "z waiting")
}

func TestOversizedInputs_FailTask(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "w", Status: "running", MemoryLimit: 1000})
	s.submit("z x y", "x", "y", "z<-x,y")
	s.finish("w", "x", 600)
	s.skip()
	s.finish("w", "y", 500)
	s.contains(s.said("c: z erred"), "MemoryError",
		"Task z has 1.07 kiB worth of input dependencies, but worker w has memory_limit set to 0.98 kiB", "raise memory_limit")
	s.states("z erred", "x memory", "y memory")
}

func TestOversizedInputs_AllowedIfLimitUnenforced(t *testing.T) {
	s := newScript(t)
	s.m.config.Terminate = 0
	s.do(AddWorker{Address: "w", Status: "running", MemoryLimit: 1000})
	s.submit("y x", "x", "y<-x")
	s.finish("w", "x", 1100)
	s.states("y processing")
}

func TestReschedule_RerunsTask(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")
	s.skip()
	s.reschedule("w", "x")
	s.expect("w: free x", "w: compute x")

	s.reschedule("w", "nobody")
	s.do(Reschedule{Worker: "nobody", Reschedule: &wire.Reschedule{Key: ks("x")[0]}})
	s.expect()
}

// The number of paths through this graph is exponential. A retry must still visit each
// task only once, and must skip tasks that are blocked by another failure.
func TestRetry_SkipsTasksBlockedByOtherFailure(t *testing.T) {
	const depth = 24
	s := newScript(t)
	s.join("v", "w")

	defs := []any{onWorker("r", "v"), onWorker("q", "w"), "a0<-r", "b0<-q"}
	wants := "r q"
	for i := 1; i < depth; i++ {
		defs = append(defs, fmt.Sprintf("a%d<-a%d,b%d", i, i-1, i-1), fmt.Sprintf("b%d<-b%d,a%d", i, i-1, i-1))
		wants += fmt.Sprintf(" a%d b%d", i, i)
	}

	s.submit(wants, defs...)
	s.fail("v", "r")
	s.fail("w", "q")
	s.skip()
	s.do(RetryKeys{Keys: ks("r")})
	s.said("v: compute r")
	s.count(" retried", 1)
	s.count(" erred: boom q", 2*(depth-1)) // now blamed on q instead of r
	s.skip()
	s.states("r processing", "a0 released", "q erred", "a1 erred", "b9 erred")
	s.do(RetryKeys{Keys: ks("a9")}) // this retries q too
	s.states("q processing", "a9 waiting", "b9 waiting", fmt.Sprintf("b%d waiting", depth-1))
	s.count(" retried", 2*(depth-1)+1) // q and all of its dependents
	s.finish("v", "r")
	s.finish("w", "q")
	s.states("a0 processing", "b0 processing", "a1 waiting", "b1 waiting")
}

// count checks how many lines since the last skip have the given suffix.
func (s *script) count(ending string, want int) {
	s.t.Helper()

	n := 0
	for _, l := range s.lines {
		if strings.HasSuffix(l, ending) {
			n++
		}
	}
	if n != want {
		s.t.Errorf("%d lines end with %q, want %d", n, ending, want)
	}
}
