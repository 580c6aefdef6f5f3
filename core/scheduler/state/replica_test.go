package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// holding returns the sorted names of the workers that hold a key.
func (s *script) holding(key string) string {
	s.t.Helper()
	i, _ := s.m.Task(wire.StrKey(key))
	return strings.Join(slices.Sorted(slices.Values(i.WhoHas)), " ")
}

// use sends a heartbeat that reports the given process memory.
func (s *script) use(worker string, bytes int64) {
	s.t.Helper()
	s.do(Heartbeat{Address: worker, Metrics: wire.Metrics{Memory: bytes}})
}

// done returns the results of finished operations, such as "1 OK".
func (s *script) done() string {
	r := strings.Join(s.ends, "; ")
	s.ends = nil
	return r
}

func (s *script) runManager() {
	s.t.Helper()
	s.do(ManageMemory{Method: ManagerRunOnce})
}

func TestMemoryUse_MatchesDask(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.data("x", "w", 100)

	beat := func(process, spilledMem, spilledDisk int64) MemoryUse {
		t.Helper()
		s.now = s.now.Add(9 * time.Second)
		s.do(Heartbeat{Address: "w", Metrics: wire.Metrics{Memory: process, SpilledMem: spilledMem, SpilledDisk: spilledDisk}})
		w, _ := s.m.Worker("w")
		return w.Memory
	}

	for i, c := range []struct {
		process, spilledMem, spilledDisk int64
		want                             MemoryUse
	}{
		{1000, 0, 0, MemoryUse{Process: 1000, Managed: 100, UnmanagedOld: 900}},
		{1500, 0, 0, MemoryUse{Process: 1500, Managed: 100, UnmanagedOld: 900, UnmanagedRecent: 500}},
		{1500, 60, 20, MemoryUse{Process: 1500, Managed: 40, UnmanagedOld: 900, UnmanagedRecent: 560, Spilled: 20}},
		{1500, 0, 0, MemoryUse{Process: 1500, Managed: 100, UnmanagedOld: 900, UnmanagedRecent: 500}},
		{1500, 0, 0, MemoryUse{Process: 1500, Managed: 100, UnmanagedOld: 1400}}, // the smaller values are older than 30 seconds
		{700, 0, 0, MemoryUse{Process: 700, Managed: 100, UnmanagedOld: 600}},
		{10, 0, 0, MemoryUse{Process: 100, Managed: 100}}, // this heartbeat predates the result
	} {
		if got := beat(c.process, c.spilledMem, c.spilledDisk); got != c.want {
			t.Errorf("heartbeat %d: %+v, want %+v", i, got, c.want)
		}
	}

	for name, want := range map[string]int64{
		"process":          15,
		"managed":          5,
		"managed_total":    7,
		"unmanaged":        10,
		"unmanaged_old":    4,
		"unmanaged_recent": 6,
		"spilled":          2,
		"optimistic":       9,
	} {
		u := MemoryUse{Process: 15, Managed: 5, UnmanagedOld: 4, UnmanagedRecent: 6, Spilled: 2}
		if got, ok := u.Measure(name); got != want || !ok {
			t.Errorf("%s is %d, want %d", name, got, want)
		}
	}
}

func TestMemoryManager_DropsUnneededReplicas(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.use("u", 100)
	s.use("v", 300)
	s.use("w", 200)
	s.scatter("c", "u", "x")
	s.replica("v", "x")
	s.replica("w", "x")
	s.skip()
	s.wait(2 * time.Second)

	s.expect("v: drop x", "w: drop x") // the worker with the lowest memory usage keeps its replica
	if s.holding("x") != "u" {
		t.Errorf("x is on %s", s.holding("x"))
	}

	s.do(ManageMemory{Method: ManagerStop})
	s.replica("v", "x")
	s.wait(time.Minute)
	s.expect()

	s.use("u", 100)
	s.do(ManageMemory{Method: ManagerStart})
	s.wait(0)
	s.expect("v: drop x")

	s.replica("v", "x") // the worker refused
	s.wait(time.Second)
	s.expect()

	s.wait(time.Second)
	s.expect("v: drop x")
}

func TestMemoryManager_KeepsReplicasInUse(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.data("x", "u", 10)
	s.replica("v", "x")
	s.replica("w", "x")

	pinTo := func(key, worker string) wire.TaskDef {
		d := onWorker(key, worker)
		d.Dependencies = ks("x")
		return d
	}
	s.submit("a b", pinTo("a", "v"), pinTo("b", "v")) // both run on v, sequentially
	s.skip()

	s.runManager()
	if got := s.holding("x"); !strings.Contains(got, "v") || len(strings.Fields(got)) != 2 {
		t.Errorf("x is on %s; want v, and one more for the task in the queue", got)
	}

	s.finish("v", "a")
	s.runManager()
	if got := s.holding("x"); got != "v" {
		t.Errorf("x is on %s, want v, where b runs", got)
	}
}

// A replica that a departing worker still needs for a task does not count. Otherwise the
// other replica would be dropped and then copied again.
func TestMemoryManager_AvoidsRecopying(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.data("x", "u", 10)

	d := onWorker("a", "u")
	d.Dependencies = ks("x")
	s.submit("a", d)
	s.status("u", "paused")
	s.replica("v", "x")

	s.runManager()
	if got := s.holding("x"); got != "u v" {
		t.Errorf("x is on %s", got)
	}

	s.status("u", "running") // a running worker keeps its replica regardless
	s.runManager()
	if got := s.holding("x"); got != "u" {
		t.Errorf("x is on %s", got)
	}
}

// Tasks on the same worker share a replica, and finished tasks do not need one.
func TestMemoryManager_KeepsReplicaPerConsumer(t *testing.T) {
	s := newScript(t, sendAll)
	s.join("u", "v", "w")
	s.data("x", "u", 10)

	var defs []any
	for _, k := range []string{"a", "b", "c"} {
		d := onWorker(k, "v")
		d.Dependencies = ks("x")
		defs = append(defs, d)
	}

	s.submit("a b c", defs...)
	s.replica("v", "x")
	s.replica("w", "x")
	s.finish("v", "a")

	s.runManager()
	if got := s.holding("x"); got != "v" {
		t.Errorf("x is on %s", got)
	}
}

// The tasks on u and v need their replicas, but u's replica does not count because u is leaving.
func TestMemoryManager_KeepsOneStableReplica(t *testing.T) {
	for status, want := range map[string]string{"running": "u v", "paused": "u v w"} {
		s := newScript(t)
		s.join("u", "v", "w")
		s.data("x", "u", 10)

		a, b := onWorker("a", "u"), onWorker("b", "v")
		a.Dependencies = ks("x")
		b.Dependencies = ks("x")
		s.submit("a b", a, b)
		s.replica("v", "x")
		s.replica("w", "x")
		s.status("u", "paused")
		s.status("v", status)

		s.runManager()
		if got := s.holding("x"); got != want {
			t.Errorf("v is %s: x is on %s, want %s", status, got, want)
		}
	}
}

// Neither worker is running, so one replica is as good as two.
func TestMemoryManager_DropsFromPausedWorkers(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.data("x", "u", 10)

	a := onWorker("a", "u")
	a.Dependencies = ks("x")
	s.submit("a", a)
	s.replica("v", "x")
	s.status("u", "paused")
	s.status("v", "paused")

	s.runManager()
	if got := s.holding("x"); got != "u" {
		t.Errorf("x is on %s", got)
	}
}

func TestMemoryManager_IgnoresActors(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	d := onWorker("a", "u")
	d.Actor = true
	s.submit("a", d)
	s.finish("u", "a")
	s.replica("v", "a")
	s.skip()
	s.runManager()
	s.do(Replicate{ID: 1, Keys: ks("a"), Timeout: time.Second})
	s.expect()

	s.do(Retire{ID: 2, Address: "u", Timeout: time.Second})
	if got := s.done(); !strings.Contains(got, "2 "+OperationNoRecipients) {
		t.Errorf("ends: %s", got)
	}
}

func TestReplicate_UsesAllHoldersAndSetsTarget(t *testing.T) {
	s := newScript(t)
	var names []string
	for i := range 8 {
		names = append(names, fmt.Sprintf("w%d", i))
	}

	s.join(names...)
	s.scatter("c", "w0", "x")
	s.skip()
	s.do(Replicate{ID: 1, Keys: ks("x"), Timeout: time.Minute})
	s.expect("w1: fetch x=[w0]", "w2: fetch x=[w0]") // two at a time

	s.replica("w1", "x")
	if n := len(s.lines); n != 3 {
		t.Errorf("with two holders %d more were asked: %q", n, s.lines)
	}

	for range 3 {
		for _, l := range slices.Clone(s.lines) {
			name, _, _ := strings.Cut(l, ":")
			s.replica(name, "x")
		}
	}

	s.replica("w2", "x")
	for _, n := range names {
		s.replica(n, "x")
	}
	if got := s.done(); got != "1 OK" {
		t.Fatalf("ends: %s", got)
	}

	s.skip()
	s.wait(time.Minute)
	s.expect() // the memory manager keeps all of them

	s.do(Replicate{ID: 2, Keys: ks("x"), N: 3, Timeout: time.Minute})
	if n := len(strings.Fields(s.holding("x"))); n != 3 || s.done() != "2 OK" {
		t.Errorf("x has %d copies, want 3", n)
	}

	s.wait(time.Minute)
	if n := len(strings.Fields(s.holding("x"))); n != 3 {
		t.Errorf("the manager left %d copies, want 3", n)
	}

	s.replica("w7", "x")
	s.do(Replicate{ID: 3, Keys: ks("x"), N: 1, Timeout: time.Minute})
	if n := len(strings.Fields(s.holding("x"))); n != 1 || s.done() != "3 OK" {
		t.Errorf("x has %d copies, want 1", n)
	}
}

func TestReplicate_WorkerSubsetAndFailures(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.scatter("c", "u", "x")
	s.do(Replicate{ID: 1, Keys: ks("x"), N: 1, Workers: []string{"w"}, Timeout: time.Minute})

	s.replica("w", "x")
	if got := s.holding("x"); got != "u w" || s.done() != "1 OK" {
		t.Errorf("x is on %s", got)
	}

	s.submit("y", "y")
	s.do(Replicate{ID: 2, Keys: ks("x", "y", "z"), Timeout: time.Minute})
	if got := s.done(); got != "2 partial-fail y z" {
		t.Errorf("ends: %s", got)
	}

	s.do(Replicate{ID: 3, Keys: ks("x"), Workers: []string{"nobody"}, Timeout: time.Minute})
	if got := s.done(); got != "3 partial-fail" {
		t.Errorf("ends: %s", got)
	}

	s.do(Replicate{ID: 4, Keys: ks("x"), Timeout: time.Minute})
	s.release("x") // no longer wanted by any client
	if got := s.done(); got != "4 OK" {
		t.Errorf("ends: %s", got)
	}
}

// If a worker does not respond, another one is asked, so the operation still finishes.
func TestReplicate_Timeout(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.scatter("c", "u", "x")
	s.use("v", 1)
	s.use("w", 100)
	s.skip()
	s.do(Replicate{ID: 1, Keys: ks("x"), N: 2, Timeout: time.Minute})
	s.expect("v: fetch x=[u]")

	s.now = s.now.Add(9 * time.Second)
	s.use("w", 100)
	s.wait(2 * time.Second)
	s.expect("w: fetch x=[u]")

	s.replica("w", "x")
	if got := s.done(); got != "1 OK" {
		t.Errorf("ends: %s", got)
	}

	s.skip()
	s.do(Replicate{ID: 2, Keys: ks("x"), Timeout: 20 * time.Second})

	s.lose("v") // v had a pending replica
	if got := s.done(); got != "2 OK" {
		t.Errorf("ends: %s", got) // all remaining workers have a replica
	}

	s.join("z")
	s.do(Replicate{ID: 3, Keys: ks("x"), Timeout: 5 * time.Second})

	s.wait(6 * time.Second)
	if got := s.done(); got != "3 partial-fail x" {
		t.Errorf("ends: %s", got)
	}
}

func TestOperations_Exclusive(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.scatter("c", "u", "x", "y")
	s.do(Replicate{ID: 1, Keys: ks("x"), N: 2, Workers: []string{"u", "v"}, Timeout: time.Minute})
	s.skip()
	s.do(Retire{ID: 2, Address: "u", Timeout: time.Minute})
	s.do(Retire{ID: 3, Address: "v", Timeout: time.Minute})
	s.do(Rebalance{ID: 4, Timeout: time.Minute})

	s.expect()
	if w, _ := s.m.Worker("u"); w.Status != "running" {
		t.Errorf("u is %s while it is being copied from", w.Status)
	}

	s.replica("v", "x")
	s.expect("u: status closing_gracefully", "v: status closing_gracefully", "w: fetch y=[u] x=[u v]") // x must have two replicas
	if got := s.done(); got != "1 OK" {
		t.Errorf("ends: %s", got)
	}

	s.replica("w", "x", "y")
	if got := s.done(); got != "2 OK; 3 OK; 4 OK" {
		t.Errorf("ends: %s", got)
	}

	s.join("z")
	s.do(Replicate{ID: 5, Keys: ks("x"), N: 9, Timeout: time.Minute})
	s.do(Rebalance{ID: 6, Timeout: time.Minute})
	s.do(CancelOperation{ID: 6})

	s.replica("z", "x")
	if got := s.done(); got != "5 OK" {
		t.Errorf("ends: %s", got)
	}
}

func TestWhoHas_AllHolders(t *testing.T) {
	s := newScript(t)
	s.scatter("c", "nobody", "nothing")
	for i := range 30 {
		s.join(fmt.Sprint("w", i))
	}
	s.scatter("c", "w0", "x")

	for i := range 30 {
		s.replica(fmt.Sprint("w", i), "x")
	}
	if n := len(s.m.WhoHas(ks("x"))[0].Addresses); n != 30 {
		t.Errorf("%d of 30 holders are told", n)
	}
}

// An unresponsive worker may be dead, so the last replica on a responsive worker is kept.
func TestReplicas_KeepLastResponsive(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x")
	s.replica("v", "x")
	s.use("u", 100)
	s.use("v", 300)
	s.skip()
	s.now = s.now.Add(time.Minute)
	s.use("v", 300) // u sends no heartbeats
	s.wait(0)
	s.expect("u: drop x") // u drops the surplus replica once it is responsive again

	s.replica("u", "x") // u refuses because a task needs the replica
	s.now = s.now.Add(time.Minute)
	s.use("u", 100)
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})

	s.skip()
	if got := s.done(); got != "1 OK" || s.holding("x") != "u v" {
		t.Errorf("ends: %q, x is on %s; want both, as only u is heard of", got, s.holding("x"))
	}
}

func TestOperations_LimitPendingReplicas(t *testing.T) {
	l := largeOf(3, 3*maxPendingReplicas)
	most := 0
	l.watch = func() {
		if n := len(l.m.replicas.pending); n > most {
			most = n
		}
	}

	l.scatter(1, 1)
	l.retire(0, 1)
	if n := len(l.m.workers.byAddress[l.worker(0)].hasWhat); n > 0 || most > maxPendingReplicas {
		t.Errorf("%d results are left, %d copies were on their way at a time; want at most %d", n, most, maxPendingReplicas)
	}
	if e := l.m.Check(); e != nil {
		t.Error(e)
	}

	l.obey(l.do(Rebalance{ID: 9, Timeout: time.Hour}))
	if len(l.m.operations.running) > 0 || most > maxPendingReplicas {
		t.Errorf("%d operations run, %d replicas were pending at a time", len(l.m.operations.running), most)
	}
	if e := l.m.Check(); e != nil {
		t.Error(e)
	}
}

// With many replicas, a run spans several ticks but still visits all of them.
func TestMemoryManager_ResumesNextTick(t *testing.T) {
	l := largeOf(4, 3*maxManagerWork/replicaChangeWork)
	l.scatter(4, 2)

	l.tick(2)
	if n := len(l.m.replicas.duplicated.list); n == 0 || n == l.keys {
		t.Fatalf("%d of %d have two copies after the first step", n, l.keys)
	}

	l.tick(8)
	if n := len(l.m.replicas.duplicated.list); n > 0 {
		t.Errorf("%d have two copies still", n)
	}
}

func TestSteal_ManyIdleWorkers(t *testing.T) {
	l := halfBusy(60, 3000)
	requested := 0
	for range 4 {
		l.now = l.now.Add(time.Second)
		requested += len(l.do(Tick{}).WorkerMessages)
	}

	thieves := map[*worker]bool{}
	for _, s := range l.m.stealing.inFlight {
		thieves[s.thief] = true
	}
	if len(thieves) < 30 {
		t.Errorf("%d requests are for %d workers, of which 30 are idle", requested, len(thieves))
	}
	if e := l.m.Check(); e != nil {
		t.Error(e)
	}
}
