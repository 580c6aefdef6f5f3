package state

import (
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func (s *script) missing(worker string, keys ...string) {
	s.t.Helper()
	s.do(MissingData{Worker: worker, Keys: ks(keys...)})
}

func (s *script) dropped(worker, key string) {
	s.t.Helper()
	s.do(ReleaseWorkerData{Worker: worker, ReleaseWorkerData: &wire.ReleaseWorkerData{Key: wire.StrKey(key)}})
}

func TestDataLoss_RecomputesDependencies(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("z", "x", "y<-x", "z<-y")
	s.finish("w", "x")
	s.finish("w", "y")
	s.finish("w", "z")
	s.states("x released", "y released", "z memory")
	s.join("v")
	s.skip()
	s.lose("w")
	s.expect("v: gone w", "c: z lost", "v: compute x")

	s.states("x processing", "y waiting", "z waiting")
	s.finish("v", "x")
	s.finish("v", "y")
	s.finish("v", "z")
	s.said("c: z in memory")
}

func TestDataLoss_ReplicaAvoidsRecompute(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.submit("x", "x")
	s.finish("w", "x")
	s.replica("v", "x")
	s.replica("v", "x") // duplicate report
	s.skip()
	s.lose("w")
	s.expect("v: gone w")

	s.states("x memory")
	if a := s.m.WhoHas(ks("x"))[0].Addresses; len(a) != 1 || a[0] != "v" {
		t.Errorf("x is at %v", a)
	}
}

// The running task is cancelled, and restarts once the lost result has been recomputed.
func TestDataLoss_InputOfRunningTask(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("y", "x", "y<-x")
	s.finish("w", "x")
	s.run("w", "y")
	s.skip()
	s.missing("w", "x")
	s.expect("w: free x y", "w: compute x")

	s.states("x processing", "y waiting")
	s.finish("w", "x")
	s.expect("w: compute y")
}

func TestDataLoss_InputOfQueuedTask(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("y z", "x", "y<-x", "z<-x")
	s.finish("w", "x")
	s.states("y processing", "z queued")
	s.dropped("w", "x")
	s.states("x processing", "y waiting", "z waiting")
}

func TestDataLoss_InputOfWaitingTask(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("z", "x", "y", "z<-x,y")
	s.finish("w", "x")
	s.dropped("w", "x")
	s.states("x queued", "z waiting")
	s.finish("w", "y")
	s.finish("w", "x")
	s.states("z processing")
}

func TestDataLoss_FoundByGather(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.submit("x", "x")
	s.finish("w", "x")
	s.replica("v", "x")
	s.skip()
	s.missing("w", "x", "nobody")
	s.missing("nobody", "x")
	s.expect("w: free x") // the worker may have recomputed it in the meantime

	s.leave("w")
	s.skip()
	s.missing("v", "x")
	s.expect("v: free x", "c: x lost", "v: compute x")
}

func TestReconnect_KeepsResults(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("e", "e")
	s.fail("w", "e")
	s.submit("x y", "x", "y<-x")
	s.finish("w", "x")
	s.lose("w")
	s.states("x no-worker", "y waiting", "e erred")
	s.skip()

	s.do(AddWorker{Address: "w", Status: "running", Held: wire.KeySizes{
		{Key: ks("x")[0], Nbytes: 100},
		{Key: ks("e")[0], Nbytes: 1},
		{Key: ks("stranger")[0], Nbytes: 1},
	}})

	s.expect("w: free e stranger", "c: x in memory", "w: compute y")
	if i, _ := s.m.Worker("w"); i.Nbytes != 100 || i.Held != nil {
		t.Errorf("w holds %d bytes; Held %v", i.Nbytes, i.Held)
	}
}

func TestReconnect_CancelsRecompute(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.submit("x", "x")
	s.finish("w", "x")
	s.lose("w")

	run := s.run("v", "x")
	s.skip()
	s.do(AddWorker{Address: "w", Status: "running", Held: held("x")})
	s.expect("c: x in memory", "v: free x")

	s.do(TaskFinished{Worker: "v", TaskFinished: &wire.TaskFinished{Key: run.Key, RunID: run.RunID}})
	s.expect("v: free x") // the result of the cancelled run is discarded

	s.do(AddWorker{Address: "u", Status: "running", Held: held("x")})
	if a := s.m.WhoHas(ks("x"))[0].Addresses; len(a) != 2 {
		t.Errorf("x is at %v, want w and u", a)
	}
}

func TestDataLoss_CancelsScatteredData(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.scatter("c", "w", "data")
	s.desire("d", "data")
	s.submit("y", "y<-data")
	s.skip()
	s.lose("w")
	s.said("c: data lost")
	s.said("d: data lost")
	s.said("d: data cancelled: lost dependencies: the last copy of data was lost")
	s.contains(s.said("c: y cancelled"), "the last copy of data was lost", "scatter it again")
	s.states("data forgotten", "y forgotten")
}

func TestScatter_MultipleWorkers(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.do(UpdateData{Client: "c", WhoHas: wire.KeyAddresses{{Key: ks("d")[0], Addresses: []string{"w", "v"}}}, Nbytes: held("d")})
	s.expect("c: d in memory")

	s.scatter("c", "v", "d") // scattered a second time
	s.expect("c: d in memory")

	s.scatter("c", "gone", "e")
	s.contains(s.said("c: e cancelled"), "the last copy of e was lost")

	s.scatter("", "gone", "f")
	s.states("e forgotten", "f forgotten")
}

// Scattering a value under a task's key sets that task's result if the result is needed.
func TestScatter_SetsTaskResult(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("y z", "x", "y<-x", "z<-x")
	s.skip()
	s.do(AddWorker{Address: "v", Status: "paused"})
	s.scatter("", "v", "x")
	s.expect("w: free x", "w: compute y")

	s.states("x memory", "z queued")
	s.finish("w", "y")
	s.finish("w", "z")
	s.states("x released")
	s.skip()
	s.scatter("", "v", "x")
	s.expect("v: free x")

	s.states("x released")
	s.submit("e", "e")
	s.fail("w", "e")
	s.skip()
	s.scatter("", "v", "e")
	s.expect("v: free e")
	s.states("e erred")
}

// The worker that received the scattered data has just left, but the task can still
// compute the value.
func TestScatter_LostWorkerRunsTask(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("y", "x", "y<-x")
	s.finish("w", "x")
	s.finish("w", "y")
	s.states("x released")
	s.scatter("c", "gone", "x")
	s.states("x processing")
}

// Scattered data is kept until a client or a task has used it.
func TestScatter_KeptUntilUsed(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.scatter("", "w", "d")
	s.submit("x y", "x<-d", "y<-d")
	s.finish("w", "x")
	s.states("d memory")
	s.skip()
	s.finish("w", "y")
	s.expect("c: y in memory", "w: free d")
	s.states("d forgotten", "x memory", "y memory")
}

func TestWhoHas_FromWorker(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.submit("x p", "x", "p")
	s.finish("w", "x")
	s.replica("v", "x")
	s.skip()

	ask := func(keys ...string) RequestRefreshWhoHas {
		return RequestRefreshWhoHas{Worker: "v", RequestRefreshWhoHas: &wire.RequestRefreshWhoHas{Keys: ks(keys...)}}
	}
	s.do(ask("x", "p", "nobody"))
	s.expect("v: free nobody", "v: who has x=[w v] p=[]")

	s.do(ask("nobody"))
	s.expect("v: free nobody")
}

func TestActor_LostWithWorker(t *testing.T) {
	s := newScript(t)
	s.join("w")

	s.submit("a y", actorDef("a"), "y<-a")
	if !s.run("w", "a").Actor {
		t.Error("the worker is not told that it is an actor")
	}

	s.finish("w", "a")
	s.do(AddWorker{Address: "v", Status: "running"})
	s.skip()
	s.lose("w")
	const reported = "RuntimeError: Worker holding Actor was lost: the state of a is gone; create the actor again"
	s.expect("v: gone w", "c: a erred: "+reported, "c: y erred: "+reported)

	s.do(RetryKeys{Keys: ks("y")})
	s.expect("c: a retried", "c: y retried", "v: compute a")
}

func TestActor_LossFailsTasksThatOnlyDependOnIt(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("y", actorDef("a"), "y<-a")
	s.finish("w", "a")
	s.lose("w")
	s.states("a erred", "y erred")
}

func TestActor_LossFailsDependents(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.submit("a y", actorDef("a"), "b", "y<-a,b")
	s.finish("w", "a")
	s.states("b processing", "y waiting")
	s.lose("w")
	s.states("a erred", "y erred", "b released")
}

// Two results are lost at the same time. Losing the actor makes the other task
// unnecessary, so its dependencies must be released.
func TestDataLoss_ReleasesUnneededDependencies(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")
	a := restricted("a", "w")
	a.Actor = true
	s.submit("a end", restricted("d", "v"), a, restricted("mid<-d", "w"), "end<-mid,a")
	s.finish("v", "d")
	s.finish("w", "a")
	s.states("d memory", "a memory", "mid processing", "end waiting")
	s.skip()
	s.lose("w")

	s.states("a erred", "end erred", "mid released", "d released")
	if n := len(s.m.HasWhat("v")); n != 0 {
		t.Errorf("v keeps %d results", n)
	}
}

// The requested number of replicas is restored after a worker dies.
func TestReplicas_ReplacedAfterLoss(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.scatter("c", "u", "x")
	s.do(Replicate{ID: 1, Keys: ks("x"), N: 2, Timeout: time.Minute})
	s.replica("v", "x")
	s.skip()
	s.lose("u")
	s.skip()
	s.wait(2 * time.Second)
	s.expect("w: fetch x=[v]")

	s.wait(2 * time.Second) // the replica is pending
	s.expect()

	s.replica("w", "x")
	s.lose("v")
	s.skip()
	s.wait(2 * time.Second) // no other worker is available
	s.expect()

	s.join("z")
	s.skip()
	s.wait(2 * time.Second)
	s.expect("z: fetch x=[w]")

	s.replica("z", "x")
	s.do(Replicate{ID: 2, Keys: ks("x"), N: 1, Timeout: time.Minute})
	if got := s.holding("x"); len(got) != 1 {
		t.Errorf("x is on %s", got)
	}

	s.join("y")
	s.skip()
	s.wait(2 * time.Second) // one replica is enough now
	s.expect()
}

func TestReplicas_ReplacedOnce(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w", "z")
	s.scatter("c", "u", "x")
	s.do(Replicate{ID: 1, Keys: ks("x"), N: 2, Workers: []string{"u", "v"}, Timeout: time.Minute})
	s.replica("v", "x")
	s.lose("u")
	s.skip()
	s.wait(2 * time.Second)
	s.expect("w: fetch x=[v]")

	s.wait(2 * time.Second) // z could also take a replica
	s.expect()
}
