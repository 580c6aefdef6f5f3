package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// joinOn adds workers for batches on a host.
func (s *script) joinOn(host string, names ...string) {
	s.t.Helper()
	for _, n := range names {
		s.do(AddWorker{
			Address: n, Name: n, Hostname: host, NThreads: 1, Status: "running",
			Runtimes: []string{"command"}, Capabilities: Capabilities{RunsBatches: true},
		})
	}
}

func (s *script) addCommand(key string, failedAt Location) {
	s.t.Helper()
	s.do(AddBatchTasks{
		Client:   "batch-1",
		Tasks:    []wire.TaskDef{{Key: wire.StrKey(key), Runtime: "command"}},
		Items:    []*wire.BatchItem{{Attempt: 1, Task: wire.BatchTask{Batch: 1}}},
		Retried:  []bool{true},
		FailedAt: []Location{failedAt},
	})
}

func (s *script) wantOn(key, worker string) {
	s.t.Helper()
	if got := s.m.CurrentRun(wire.StrKey(key)).Worker; got != worker {
		s.t.Fatalf("%s is on %q, want %q", key, got, worker)
	}
}

// failNext fails n new commands on a worker, which must be the only one with room.
func (s *script) failNext(worker string, n int) {
	s.t.Helper()
	for range n {
		key := fmt.Sprint("f-", s.m.Transitions())
		s.addCommand(key, Location{})
		s.fail(worker, key)
	}
}

func TestRetry_OfCommandWaitsForBestWorker(t *testing.T) {
	s := newScript(t)
	s.joinOn("b", "b1")
	s.addCommand("long", Location{})
	s.joinOn("a", "a1", "a2")

	failedAt := Location{Worker: "a1", Host: "a"}
	s.addCommand("r", failedAt)
	s.wait(time.Hour / 30)
	s.wantOn("r", "")

	s.finish("b1", "long")
	s.do(ClientReleasesKeys{Client: "batch-1", Keys: ks("long")})
	s.wantOn("r", "b1")

	s.leave("b1")
	s.wantOn("r", "a2")
	s.leave("a2")
	s.wantOn("r", "a1")
}

func TestRetry_OfCommandWaitsForStartingWorker(t *testing.T) {
	s := newScript(t)
	s.do(SetWorkerPools{Pools: []WorkerPool{{Name: "p", Workers: []string{"p-0", "p-1"}, Maximum: 9, Remote: true, Next: AddWorker{NThreads: 1}}}})
	s.joinOn("a", "p-0")
	s.failNext("p-0", 1)
	if load := s.m.PoolLoads(nil)[0]; load.Workers != 3 || !slices.Equal(load.FailingHosts, []string{"a"}) {
		t.Errorf("during the retry's delay, the load is %+v", load)
	}

	s.addCommand("r", Location{Worker: "p-0", Host: "a"})
	s.wait(poolRetryWait / 2)
	s.wantOn("r", "")
	s.wait(poolRetryWait / 2)
	s.wantOn("r", "p-0")
}

func TestRetry_OfCommandWaitsWhileWorkerSetsUp(t *testing.T) {
	s := newScript(t)
	s.do(SetWorkerPools{Pools: []WorkerPool{{Name: "p", Workers: []string{"p-0"}, Maximum: 2, Remote: true, Next: AddWorker{NThreads: 1}}}})
	s.joinOn("a", "p-0")
	s.failNext("p-0", 1)
	s.addCommand("r", Location{Worker: "p-0", Host: "a"})

	s.do(SetWorkerPools{Pools: []WorkerPool{{Name: "p", Workers: []string{"p-0", "p-1"}, Maximum: 2, Remote: true, Next: AddWorker{NThreads: 1}}}})
	s.do(AddWorker{Address: "p-1", Name: "p-1", Hostname: "b", NThreads: 1, Runtimes: []string{"command"}, Capabilities: Capabilities{RunsBatches: true}})
	s.wantOn("r", "")
	s.status("p-1", "running")
	s.wantOn("r", "p-1")
}

func TestRetry_OfFunctionPrefersAnotherWorker(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	d := taskDef("x")
	d.Retries = 3
	s.submit("x", d)

	first := s.m.CurrentRun(wire.StrKey("x")).Worker
	other := map[string]string{"u": "v", "v": "u"}[first]
	s.fail(first, "x")
	s.wantOn("x", other)

	// The task on the first worker may be waiting for this one.
	s.submit("y", "y")
	s.fail(other, "x")
	s.wantOn("x", "")
	s.wait(2 * retryWaitPerTask)
	s.wantOn("x", other)
}

func TestRest_LastsUntilWorkerSucceeds(t *testing.T) {
	s := newScript(t)
	s.joinOn("b", "good")
	s.addCommand("long", Location{})
	s.joinOn("a", "bad")
	s.failNext("bad", minFailureStreak)

	want := []Rest{{Worker: "bad", Host: "a", Failures: minFailureStreak, LastFailure: wire.BatchTask{Batch: 1}}}
	if got := s.m.TakeNewRests(); !slices.Equal(got, want) || !slices.Equal(s.m.Rests(), want) {
		t.Fatalf("got %+v", got)
	}

	s.addCommand("x", Location{})
	s.wantOn("x", "")
	s.wait(firstRest)
	s.fail("bad", "x")

	s.addCommand("y", Location{})
	s.wait(firstRest)
	s.wantOn("y", "")
	s.wait(firstRest)
	s.finish("bad", "y")
	if rests := append(s.m.TakeNewRests(), s.m.Rests()...); len(rests) > 0 {
		t.Errorf("after a success: %+v", rests)
	}
}

func TestRest_EndsWithoutHealthierWorker(t *testing.T) {
	for name, change := range map[string]func(*script){
		"the other fails too": func(s *script) { s.fail("good", "long") },
		"the other leaves":    func(s *script) { s.leave("good") },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.joinOn("b", "good")
			s.addCommand("long", Location{})
			s.joinOn("a", "bad")
			s.failNext("bad", minFailureStreak)

			change(s)
			s.wait(time.Second)
			if rests := s.m.Rests(); len(rests) > 0 {
				t.Errorf("got %+v", rests)
			}
		})
	}
}

func TestRest_ExpectsTheOthersFailureRate(t *testing.T) {
	g := groupHealth{succeeding: 9, failing: 1, outcomes: 1000, failures: 500}
	if g.blames(10) || !g.blames(25) {
		t.Error("with half of all tasks failing, 10 in a row are chance, and 25 are not")
	}
}

func TestRest_CoversLaterWorkersOfHost(t *testing.T) {
	s := newScript(t)
	s.joinOn("b", "good")
	s.addCommand("long", Location{})
	s.joinOn("a", "first")
	s.failNext("first", minFailureStreak-1)
	s.leave("first")

	s.joinOn("a", "second")
	s.addCommand("x", Location{})
	s.fail("second", "x")
	s.leave("second")
	s.wait(time.Second)

	s.joinOn("a", "third")
	s.addCommand("y", Location{})
	s.wantOn("y", "")
	s.wait(firstRest)
	s.wantOn("y", "third")
}
