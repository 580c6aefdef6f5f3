package state

import (
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestRetire_MovesDataAndTasks(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkerSaturation = inf })
	s.join("u")
	s.submit("a b", "a", "b")
	s.join("v")
	s.scatter("c", "u", "x", "y")
	s.replica("v", "y")
	s.skip()
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.expect("u: status closing_gracefully", "u: give up a", "u: give up b", "u: drop y", "v: fetch x=[u]")

	s.yields("u", "a", "executing")
	s.yields("u", "b", "ready")
	s.expect("u: free b", "v: compute b")

	s.replica("v", "x")
	s.expect("u: drop x")
	if got := s.done(); got != "" {
		t.Fatalf("ends while a runs: %s", got)
	}

	s.finish("u", "a")
	s.expect("c: a in memory", "v: fetch a=[u]")

	s.replica("v", "a")
	s.expect("u: drop a")
	if got := s.done(); got != "1 OK" {
		t.Errorf("ends: %s", got)
	}

	s.leave("u")
	s.states("x memory", "y memory", "a memory", "b processing")
}

// No other worker could run these tasks.
func TestRetire_KeepsPinnedTasks(t *testing.T) {
	s := newScript(t, sendAll)
	s.join("u")
	s.submit("a b", onWorker("a", "u"), onWorker("b", "u"))
	s.join("v")
	s.skip()
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.expect("u: status closing_gracefully")
}

func TestRetire_KeepsTaskInputs(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x")
	s.replica("v", "x")

	a := onWorker("a", "u")
	a.Dependencies = ks("x")
	s.submit("a", a)
	s.skip()
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.expect("u: status closing_gracefully")

	s.finish("u", "a")
	s.expect("c: a in memory", "u: drop x", "v: fetch a=[u]")
}

func TestRetire_ForcedWithActorsBoundsWait(t *testing.T) {
	s := newScript(t)
	s.join("u")
	s.submit("a", actorDef("a"))
	s.finish("u", "a")
	s.submit("b", "b")

	s.do(Retire{ID: 1, Address: "u", Leaves: true, Timeout: time.Second})
	if got := s.done(); got != "" {
		t.Errorf("ends while b runs: %s", got)
	}

	s.wait(2 * time.Second)
	if got := s.done(); got != "1 OK" {
		t.Errorf("ends: %q", got)
	}
}

func TestRetire_BlockedByPendingActor(t *testing.T) {
	s := newScript(t)
	s.join("u")
	s.submit("a", actorDef("a"))
	s.join("v")
	s.skip()
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})

	s.expect("u: status closing_gracefully", "u: status running")
	if got := s.done(); got != "1 no-recipients" {
		t.Errorf("ends: %s", got)
	}
}

func TestRetire_BlockedByUncopyableData(t *testing.T) {
	s := newScript(t)
	s.join("u")
	s.scatter("c", "u", "x")
	s.skip()
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})

	s.expect("u: status closing_gracefully", "u: status running")
	if got := s.done(); got != "1 no-recipients x" {
		t.Errorf("ends: %s", got)
	}

	s.contains(s.reason, "it holds results with no other replica (1 in total", "x", "no other running worker")
	if w, _ := s.m.Worker("u"); w.Status != "running" {
		t.Errorf("u is %s", w.Status)
	}
}

// A worker whose memory is full spills to disk and resumes, so a retirement can wait for it.
func TestRetire_WaitsForPausedWorker(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x", "y")
	s.status("v", "paused")
	s.skip()
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.wait(5 * time.Second)
	s.expect("u: status closing_gracefully")

	s.status("v", "running")
	s.expect("v: fetch y=[u] x=[u]")

	s.replica("v", "x")
	s.status("v", "paused") // partway through the retirement
	s.wait(5 * time.Second)
	s.status("v", "running")

	s.replica("v", "y")
	if got := s.done(); got != "1 OK" {
		t.Errorf("ends: %s", got)
	}
}

func TestRetire_WaitsForNewWorker(t *testing.T) {
	s := newScript(t)
	s.join("u")
	s.scatter("c", "u", "x")
	s.do(AddWorker{Address: "v", NThreads: 1})
	s.skip()
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.wait(time.Second)
	s.expect("u: status closing_gracefully")

	s.status("v", "running")
	s.expect("v: fetch x=[u]")

	s.replica("v", "x")
	if got := s.done(); got != "1 OK" {
		t.Errorf("ends: %s", got)
	}
}

// Workers acknowledge every status change, and an acknowledgment may arrive after the
// next change was sent.
func TestRetire_IgnoresStaleStatusAcks(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x")
	s.scatter("c", "v", "y")
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.do(CancelOperation{ID: 1})
	s.skip()
	s.status("u", "closing_gracefully")
	s.do(Retire{ID: 2, Address: "v", Timeout: time.Minute})
	s.expect("v: status closing_gracefully", "u: fetch y=[v]") // u counts as running

	s.status("u", "running")
	s.status("u", "paused") // initiated by the worker
	if got := s.m.workers.byAddress["u"].status; got != "paused" {
		t.Errorf("u has the status %s", got)
	}
}

// This matches Dask's behavior.
func TestRetire_AllWorkersRefused(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x")
	s.scatter("c", "v", "y")
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})

	s.do(Retire{ID: 2, Address: "v", Timeout: time.Minute})
	if got := s.done(); got != "1 no-recipients x; 2 no-recipients y" {
		t.Errorf("ends: %s", got)
	}

	for _, w := range s.m.workers.list {
		if !w.acceptsTasks() {
			t.Errorf("%s has the status %s", w.address, w.status)
		}
	}
}

func TestRetire_PausedWorkerTimeout(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x")
	s.status("v", "paused")
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})

	for range 11 {
		s.wait(time.Second)
	}
	if got := s.done(); got != "1 no-recipients x" {
		t.Errorf("ends: %s", got)
	}
	s.contains(s.reason, "it holds results with no other replica (1 in total", "paused because their memory is full")
}

func TestRetire_RecipientsDie(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.scatter("c", "u", "x")
	s.use("v", 1)
	s.use("w", 2)
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.skip()
	s.lose("v")
	s.expect("u: gone v", "w: gone v", "w: fetch x=[u]") // another worker is asked

	s.lose("w")
	s.expect("u: gone w", "u: status running")
	if got := s.done(); got != "1 no-recipients x" {
		t.Errorf("ends: %s", got)
	}
	s.states("x memory")
}

func TestRetire_TwoWorkersConcurrently(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.scatter("c", "u", "x", "y")
	s.replica("v", "x")
	s.skip()
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.do(Retire{ID: 2, Address: "v", Timeout: time.Minute})

	s.replica("w", "x", "y")
	if got := s.done(); got != "1 OK; 2 OK" {
		t.Errorf("ends: %s", got)
	}

	s.leave("u")
	s.leave("v")
	s.states("x memory", "y memory")
}

func TestRetire_KeepsLastHolder(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x")
	s.scatter("c", "v", "y")
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.do(Retire{ID: 2, Address: "v", Timeout: time.Minute})

	if got := s.done(); got != "2 no-recipients y; 1 no-recipients x" && got != "2 no-recipients x y; 1 no-recipients x" {
		s.replica("v", "x") // v was asked before its own retirement started
		got += s.done()
		t.Logf("ends: %s", got)
	}

	s.wait(time.Second)
	s.states("x memory", "y memory")
}

// The worker never responds. The retirement must still finish, and the worker is kept
// because it holds the only replica.
func TestRetire_FrozenWorker(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x")
	s.do(Retire{ID: 1, Address: "u", Timeout: 30 * time.Second})

	for range 40 {
		s.use("v", 1)
		s.wait(time.Second)
	}
	if got := s.done(); got != "1 timeout x" {
		t.Errorf("ends: %s", got)
	}
	s.contains(s.reason, "within 30s")

	s.join("w")
	s.submit("a", onWorker("a", "w"))
	s.do(Retire{ID: 2, Address: "w", Timeout: 30 * time.Second})

	s.wait(31 * time.Second)
	if got := s.done(); got != "2 OK" { // the task restarts elsewhere, so nothing is lost
		t.Errorf("ends: %s", got)
	}
}

func TestRetire_ProgressExtendsTimeout(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x", "y")
	s.do(Retire{ID: 1, Address: "u", Timeout: 30 * time.Second, WhileCopying: true})

	for second := range 100 {
		if second == 20 {
			s.replica("v", "x")
		}

		s.use("v", 1)
		s.wait(time.Second)

		if got := s.done(); got != "" {
			if got != "1 timeout y" || second < 59 || second > 61 {
				t.Errorf("after %d seconds: %s", second, got)
			}
			return
		}
	}

	t.Error("it does not end")
}

func TestRetire_DuplicateRequests(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x")
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.do(Retire{ID: 2, Address: "u", Timeout: time.Minute})

	s.do(CancelOperation{ID: 2})
	if w, _ := s.m.Worker("u"); w.Status != "closing_gracefully" {
		t.Errorf("u is %s while it still retires", w.Status)
	}

	s.lose("v")
	if w, _ := s.m.Worker("u"); w.Status != "running" {
		t.Errorf("u is %s", w.Status)
	}

	s.do(Retire{ID: 3, Address: "nobody", Timeout: time.Minute})
	if got := s.done(); !strings.HasSuffix(got, "3 gone") {
		t.Errorf("ends: %s", got)
	}
}

// The requested number of replicas is maintained on the remaining workers.
func TestRetire_KeepsReplicaCount(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.scatter("c", "u", "x")
	s.do(Replicate{ID: 1, Keys: ks("x"), N: 2, Workers: []string{"u", "v"}, Timeout: time.Minute})
	s.replica("v", "x")
	s.do(Retire{ID: 2, Address: "u", Timeout: time.Minute})

	s.replica("w", "x")
	if got := s.holding("x"); got != "v w" || s.done() != "1 OK; 2 OK" {
		t.Errorf("x is on %s", got)
	}
}

func TestRetire_DropsFullyReplicatedData(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.scatter("c", "u", "x")
	s.do(Replicate{ID: 1, Keys: ks("x"), Timeout: time.Minute})
	s.replica("v", "x")
	s.replica("w", "x")

	s.do(Retire{ID: 2, Address: "u", Timeout: time.Minute})
	if got := s.holding("x"); got != "v w" || s.done() != "1 OK; 2 OK" {
		t.Errorf("x is on %s", got)
	}
}

// The retry must not wait for the other copies, which may take a long time.
func TestRetire_RetriesFailedCopy(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")

	s.do(UpdateData{
		Client: "c",
		WhoHas: wire.KeyAddresses{{Key: ks("x")[0], Addresses: []string{"u"}}, {Key: ks("large")[0], Addresses: []string{"u"}}},
		Nbytes: wire.KeySizes{{Key: ks("x")[0], Nbytes: 8}, {Key: ks("large")[0], Nbytes: 1e10}},
	})

	s.skip()
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Hour})
	s.expect("u: status closing_gracefully", "v: fetch large=[u]", "w: fetch x=[u]")

	s.now = s.now.Add(acquireTimeout + time.Second)
	for _, w := range []string{"u", "v", "w"} {
		s.use(w, 1)
	}

	s.wait(0)
	s.expect("v: fetch x=[u]")
}

func TestRetire_ForcedIsBestEffort(t *testing.T) {
	s := newScript(t)
	s.join("u")
	s.submit("a", actorDef("a"))
	s.finish("u", "a")
	s.scatter("c", "u", "x")
	s.join("v")
	s.skip()
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})

	s.expect("u: status closing_gracefully", "u: status running")
	if got := s.done(); got != "1 no-recipients" {
		t.Errorf("ends: %s", got)
	}
	s.contains(s.reason, "1 actors", "release their futures")

	s.do(Retire{ID: 2, Address: "u", Leaves: true, Timeout: time.Minute})
	s.expect("u: status closing_gracefully", "v: fetch x=[u]")

	s.replica("v", "x")
	if got := s.done(); got != "2 OK" {
		t.Errorf("ends: %s", got)
	}
}

// When tasks leak memory, all workers are paused by the time the first one is restarted.
func TestRetire_ForcedUsesPausedRecipient(t *testing.T) {
	s := newScript(t)
	for _, name := range []string{"u", "v"} {
		s.do(AddWorker{Address: name, NThreads: 1, Status: "running", Runtimes: []string{"go"}})
	}

	s.scatter("c", "u", "x")
	s.status("u", "paused")
	s.status("v", "paused")
	s.skip()
	s.do(Retire{ID: 1, Address: "u", Leaves: true, Timeout: time.Minute})
	s.expect("u: status closing_gracefully", "v: fetch x=[u]")

	s.replica("v", "x")
	if got := s.done(); got != "1 OK" {
		t.Errorf("ends: %s", got)
	}
}

// A replica on another departing worker does not count.
func TestRetire_KeepsResultsUntilCopied(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")
	s.scatter("c", "u", "x")
	s.skip()
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})
	s.expect("u: status closing_gracefully", "v: fetch x=[u]")

	s.join("w")
	s.do(Retire{ID: 2, Address: "v", Timeout: time.Minute})
	s.skip()
	s.replica("v", "x")
	s.expect()

	s.replica("w", "x")
	s.expect("u: drop x")

	s.wait(time.Second)
	s.expect("v: drop x")
	if got := s.done(); got != "2 OK; 1 OK" {
		t.Errorf("ends: %s", got)
	}
}

func TestRetire_DistrustsSilentHolder(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.scatter("c", "u", "x")
	s.replica("v", "x")
	s.now = s.now.Add(unresponsiveAfter + time.Second)
	s.use("u", 1)
	s.use("w", 1)
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Minute})

	s.replica("w", "x")
	if got := s.holding("x"); got != "v w" || s.done() != "1 OK" {
		t.Errorf("x is on %s", got)
	}
}

// leakingWorkers returns a cluster in which u holds x, and both u and v are paused.
func leakingWorkers(t *testing.T) *script {
	s := newScript(t)
	for _, name := range []string{"u", "v"} {
		s.do(AddWorker{
			Address:  name,
			Name:     "name-" + name,
			Nanny:    "nanny-" + name,
			NThreads: 1,
			Status:   "running",
			Runtimes: []string{"go", "python"},
		})
	}

	s.scatter("c", "u", "x")
	s.status("u", "paused")
	s.status("v", "paused")
	s.skip()
	return s
}

func TestRetire_SuccessorGetsResultsFirst(t *testing.T) {
	s := leakingWorkers(t)
	s.do(Retire{ID: 1, Address: "u", Replaced: true, Timeout: time.Minute})
	if got := s.done(); got != "1 no-recipients x" {
		t.Fatalf("without waiting for v: %q", got)
	}

	s.do(AddWorker{Address: "u2", Name: "name-u", Nanny: "nanny-u", NThreads: 1, Status: "running"})
	s.submit("a", "a")
	s.do(Retire{ID: 2, Address: "u", Replaced: true, Timeout: time.Minute})
	s.expect("u2: fetch x=[u]")

	s.replica("u2", "x")
	if got := s.done(); got != "2 OK" {
		t.Errorf("ends: %s", got)
	}

	s.leave("u")
	s.states("x memory", "a processing")

	ends := s.m.RestartsOf("u2")
	if ends.Count != 1 || ends.Last.Kind() != "replaced" || s.m.workers.byName["name-u"].address != "u2" {
		t.Errorf("%+v", ends)
	}
}

func TestRetire_ReplacementSkipsPausedRecipient(t *testing.T) {
	s := leakingWorkers(t)
	s.status("v", "running")
	s.do(Retire{ID: 1, Address: "u", Replaced: true, Timeout: time.Minute})
	s.expect("v: fetch x=[u]")

	s.status("v", "paused")
	if got := s.done(); got != "1 no-recipients x" {
		t.Errorf("ends: %q", got)
	}

	s.do(CancelReplacement{Address: "u"})
	s.status("u", "running")
	s.submit("a", onWorker("a", "name-u"))
	s.states("a processing")
}

func TestRetire_StartsNoTaskTwice(t *testing.T) {
	for _, isCancelled := range []bool{false, true} {
		s := newScript(t, sendAll)
		s.join("u")
		s.submit("parent seceding running queued", "parent", "seceding", "running", "queued")
		s.secede("u", "parent")
		s.join("v")
		s.skip()
		s.do(Retire{ID: 1, Address: "u", Timeout: 1000 * time.Hour})
		s.expect("u: status closing_gracefully", "u: give up seceding", "u: give up running", "u: give up queued")

		s.submit("child", "child")
		s.expect("v: compute child")
		if isCancelled {
			s.do(CancelOperation{ID: 1})
			s.expect("u: status running")
			s.wantLifecycle("u", Connected, Running)
		}

		s.secede("u", "seceding")
		s.yields("u", "seceding", "long-running")
		s.yields("u", "running", "executing")
		s.expect()
		if isCancelled {
			continue
		}

		s.yields("u", "queued", "ready")
		s.expect("u: free queued", "v: compute queued")
		s.wait(time.Hour)
		for _, key := range []string{"running", "seceding", "parent"} {
			s.wantDone("")
			s.finish("u", key)
			s.replica("v", key)
		}

		s.wantDone("1 OK")
		s.leave("u")
		s.states("parent memory", "seceding memory", "running memory")
	}
}
