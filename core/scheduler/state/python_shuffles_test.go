package state

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// shuffleTasks defines a shuffle with two input and two output partitions.
var shuffleTasks = []any{"in1", "in2", "shuffle-barrier-s<-in1,in2", "out1<-shuffle-barrier-s", "out2<-shuffle-barrier-s"}

// startShuffle starts a shuffle on behalf of the task key, as its worker would.
// Partitions go to the given workers, or to all workers by default.
func (s *script) startShuffle(id, key string, workers ...string) ShufflePlan {
	s.t.Helper()

	p, err := s.m.PlanShuffle(id, wire.StrKey(key))
	if err != nil {
		s.t.Fatal(err)
	}
	if workers == nil {
		workers = p.Workers
	}

	s.do(StartShuffle{
		ID:               id,
		RunID:            p.RunID,
		RunSpec:          wire.StringOpaque("run"),
		PartitionWorkers: []byte("of " + id),
		OutputWorkers:    workers,
	})

	if run, active := s.m.Shuffle(id); !active || run.RunID != p.RunID {
		s.t.Fatalf("run %d has not started: %+v", p.RunID, run)
	}
	return p
}

// runShuffle submits the shuffle and runs it until the output tasks are processing on
// workers v and w. The barrier and its inputs run on w.
func runShuffle(t *testing.T) *script {
	t.Helper()

	s := newScript(t, noFailFast)
	s.join("w")
	s.submit("out1 out2", shuffleTasks...)
	s.startShuffle("s", "in1")
	s.finish("w", "in1")
	s.finish("w", "in2")
	s.join("v")
	s.do(JoinShuffle{ID: "s", Worker: "v"})
	s.finish("w", "shuffle-barrier-s")
	s.states("out1 processing", "out2 processing")
	s.skip()
	return s
}

func TestShuffle_OutputsKeepAdmittedRestrictions(t *testing.T) {
	for _, admitted := range []wire.TaskDef{{Workers: []string{"gpu"}}, {Resources: wire.Resources{"GPU": 1}}} {
		g := graph("out1 out2", shuffleTasks...)
		output := &g.Tasks[len(g.Tasks)-1]
		output.Workers = admitted.Workers
		output.Resources = admitted.Resources
		output.Annotations = WithAdmissionNote(wire.Opaque{}, "changed")

		s := newScript(t, noFailFast)
		s.join("w")
		s.do(g)
		_, err := s.m.PlanShuffle("s", wire.StrKey("in1"))
		if err == nil || !strings.Contains(err.Error(), "admission") {
			t.Errorf("without an allowed worker: got %v", err)
		}

		s.do(AddWorker{Address: "gpu", NThreads: 1, Status: "running", Resources: wire.Resources{"GPU": 1}})
		if p := s.startShuffle("s", "in1"); !slices.Equal(p.Workers, []string{"gpu"}) {
			t.Errorf("partitions go to %v", p.Workers)
		}
	}
}

func TestShuffle_RescheduledBarrierRerunsTransfers(t *testing.T) {
	s := newScript(t, noFailFast)
	s.join("w")
	s.submit("out1 out2", shuffleTasks...)
	s.startShuffle("s", "in1")
	s.finish("w", "in1")
	s.finish("w", "in2")

	s.do(Reschedule{Worker: "w", Reschedule: &wire.Reschedule{Key: barrierKey("s")}})
	s.states("in1 processing", "in2 queued", "shuffle-barrier-s waiting")
}

func TestShuffle_BarrierStaysBehindOverdueTask(t *testing.T) {
	s := newScript(t, noFailFast, func(c *Config) { c.WorkerSaturation = 1.1 })
	s.wait(time.Millisecond)
	s.join("w")
	for _, key := range []string{"x-0", "shuffle-barrier-s-0"} { // only tasks that are known to be short are recalled
		s.submit(key, key)
		s.timed("w", key, 10*time.Microsecond)
	}

	s.submit("out", "in", "shuffle-barrier-s<-in", "out<-shuffle-barrier-s")
	s.startShuffle("s", "in")
	s.submit("x-1", "x-1")
	s.finish("w", "in")
	s.states("x-1 processing", "shuffle-barrier-s processing")

	s.join("v")
	for range 10 {
		s.wait(time.Second)
	}
	if s.m.tasks.Get(barrierKey("s")).is(flagStealing) {
		t.Error("the barrier was recalled, which ends its shuffle's run")
	}
}

func TestShuffle_RejoinDropsStaleResults(t *testing.T) {
	s := runShuffle(t)
	s.lose("w")

	s.do(AddWorker{
		Address:  "w",
		Status:   "running",
		NThreads: 1,
		Held:     slices.Concat(held("in1"), held("in2"), held("shuffle-barrier-s")),
	})
	s.states("in1 processing", "in2 processing", "shuffle-barrier-s waiting", "out1 waiting")
}

func TestShuffle_OutputsStartOnPartitionOwner(t *testing.T) {
	s := newScript(t, noFailFast)
	s.join("w")

	g := graph("", "in", "shuffle-barrier-s<-in")
	name := wire.StrKey("out")
	want := map[wire.Key]string{}
	for i, worker := range []string{"v", "v", "v", "w"} {
		index := wire.IntKey(int64(i))
		for _, key := range []wire.Key{wire.TupleKey(name, index), wire.TupleKey(name, wire.IntKey(0), index)} {
			d := taskDef("out<-shuffle-barrier-s")
			d.Key = key
			want[key] = worker
			g.Tasks = append(g.Tasks, d)
			g.Keys = append(g.Keys, key)
		}
	}

	s.do(g)
	s.join("v")
	workers := `{"0": "v", "1": "v", "2": "v", "3": "w", "[0, 0]": "v", "[0, 1]": "v", "[0, 2]": "v", "[0, 3]": "w"}`
	s.do(StartShuffle{ID: "s", RunID: 1, PartitionWorkers: []byte(workers), OutputWorkers: []string{"v", "w"}})
	s.finish("w", "in")
	s.finish(s.workerOf("shuffle-barrier-s"), "shuffle-barrier-s")

	for key, worker := range want {
		if found, _ := s.m.Task(key); found.ProcessingOn != worker {
			t.Errorf("%s is on %q, want %s", key, found.ProcessingOn, worker)
		}
	}
}

// Otherwise all outputs would be in memory before the first one is consumed.
func TestShuffle_ConsumersBeforeOutputs(t *testing.T) {
	s := newScript(t, noFailFast)
	s.join("w")

	g := graph("", "in", "shuffle-barrier-s<-in")
	workers := map[string]string{}
	output := func(i int) wire.Key { return wire.TupleKey(wire.StrKey("out"), wire.IntKey(int64(i))) }
	for i := range 4 * maxWaitingAtInputs {
		out := taskDef("out<-shuffle-barrier-s")
		consumer := taskDef(fmt.Sprintf("use%d", i))
		out.Key = output(i)
		consumer.Dependencies = []wire.Key{output(i)}
		workers[fmt.Sprint(i)] = "w"
		g.Tasks = append(g.Tasks, out, consumer)
		g.Keys = append(g.Keys, consumer.Key)
	}

	s.do(g)
	plan, err := json.Marshal(workers)
	if err != nil {
		t.Fatal(err)
	}

	s.do(StartShuffle{ID: "s", RunID: 1, PartitionWorkers: plan, OutputWorkers: []string{"w"}})
	s.finish("w", "in")
	s.finish("w", "shuffle-barrier-s")
	first, _ := s.m.Task(output(0))
	s.do(TaskFinished{Worker: "w", TaskFinished: &wire.TaskFinished{Key: first.Key, RunID: first.RunID, Nbytes: 1 << 20}})
	s.states("use0 processing")
}

func TestShuffle_StartsWithAllWorkersPaused(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("out1 out2", shuffleTasks...)
	s.status("w", "paused")
	if p := s.startShuffle("s", "in1"); !slices.Equal(p.Workers, []string{"w"}) {
		t.Errorf("the shuffle has the workers %v", p.Workers)
	}
}

func TestShuffle_TaskKillsWorkers(t *testing.T) {
	s := newScript(t, noFailFast, func(c *Config) { c.AllowedFailures = 0 })
	s.join("v", "w")
	s.submit("sum", append(slices.Clone(shuffleTasks), "sum<-out1,out2")...)
	s.startShuffle("s", "in1")
	s.lose(s.where("in1"))
	s.states("in1 erred", "shuffle-barrier-s erred", "out1 erred", "out2 erred", "sum erred", "in2 released")
}

func TestShuffle_RestartsFusedTransfers(t *testing.T) {
	s := newScript(t, noFailFast)
	s.join("w")
	s.submit("out", "read", "merge-send<-read", "send<-merge-send", "shuffle-barrier-s<-send", "out<-shuffle-barrier-s")
	s.finish("w", "read")
	s.join("v")
	s.startShuffle("s", "merge-send")
	s.skip()
	before := s.run("w", "merge-send").RunID
	s.lose("v")

	s.states("read memory", "merge-send processing")
	if s.run("w", "merge-send").RunID == before {
		t.Error("the task goes on with the ended run, and so will fail")
	}
}

func (s *script) bind(key, worker string) {
	s.t.Helper()
	s.do(BindShuffleOutput{Key: wire.StrKey(key), Worker: worker})
}

func (s *script) shuffles(want ...string) {
	s.t.Helper()
	for _, id := range []string{"s", "left", "right"} {
		if _, active := s.m.Shuffle(id); active != slices.Contains(want, id) {
			s.t.Fatalf("shuffle %s active: %v", id, active)
		}
	}
}

func TestShuffle_ReleasedWithGraph(t *testing.T) {
	s := runShuffle(t)
	s.finish(s.workerOf("out1"), "out1")
	s.shuffles("s")
	s.skip()
	s.finish(s.workerOf("out2"), "out2")
	s.shuffles()
	s.contains(strings.Join(s.lines, "\n"), "w: end run 1 of shuffle s", "v: end run 1 of shuffle s", "c: out2 in memory")
}

func (s *script) workerOf(key string) string {
	s.t.Helper()
	i, _ := s.m.Task(wire.StrKey(key))
	return i.ProcessingOn
}

func TestShuffle_ResubmitStartsNewRun(t *testing.T) {
	s := runShuffle(t)
	for _, k := range []string{"out1", "out2"} {
		s.finish(s.workerOf(k), k)
	}

	s.release("out1", "out2")
	s.submit("out1 out2", shuffleTasks...)
	if p := s.startShuffle("s", "in1"); p.RunID != 2 || len(p.Workers) != 2 {
		t.Errorf("planned %+v", p)
	}
}

func TestShuffle_CannotStart(t *testing.T) {
	s := newScript(t, noFailFast)
	s.join("w")
	s.submit("out1 out2", shuffleTasks...)

	for _, c := range []struct{ id, key, want string }{
		{"other", "in1", "unknown shuffle barrier task shuffle-barrier-other"},
		{"s", "out1", "its state is waiting instead of processing"},
		{"s", "nobody", "its state is forgotten instead of processing"},
	} {
		if _, err := s.m.PlanShuffle(c.id, wire.StrKey(c.key)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s for %s: %v, want %q", c.id, c.key, err, c.want)
		}
	}

	s.status("w", "closing_gracefully")
	if _, err := s.m.PlanShuffle("s", wire.StrKey("in1")); err == nil || !strings.Contains(err.Error(), "no running worker") {
		t.Error(err)
	}

	s.do(StartShuffle{ID: "s", RunID: 1, OutputWorkers: []string{"w", "gone"}}) // the worker left after the plan was created
	s.shuffles()
}

// Without rotation, several small shuffles would all use the same worker.
func TestShuffle_RotatesPreferredWorker(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")
	s.submit("out1 out2", shuffleTasks...)
	first := s.startShuffle("s", "in1").Workers
	s.do(RestartShuffle{ID: "s", RunID: 1})
	if second := s.startShuffle("s", "in1").Workers; len(second) != 2 || first[0] == second[0] {
		t.Errorf("%q, then %q", first, second)
	}
}

func TestShuffle_EligibleWorkersOnly(t *testing.T) {
	s := newScript(t)
	s.do(AddWorker{Address: "g", NThreads: 1, Status: "running", Runtimes: []string{"go"}})
	s.join("u", "v", "w")
	barrier := taskDef("shuffle-barrier-s<-in1,in2")
	barrier.Workers = []string{"v", "w"}

	s.submit("out1", "in1", "in2", barrier, "out1<-shuffle-barrier-s")
	if got := slices.Sorted(slices.Values(s.startShuffle("s", "in1").Workers)); !slices.Equal(got, []string{"v", "w"}) {
		t.Errorf("planned %q", got)
	}
}

func TestShuffle_RestartsOnWorkerLoss(t *testing.T) {
	for name, remove := range map[string]func(*script, string){"lost": (*script).lose, "retired": (*script).leave} {
		t.Run(name, func(t *testing.T) {
			s := runShuffle(t)
			one := s.workerOf("out1")
			s.finish(one, "out1")
			s.bind("out2", "v")
			s.reschedule(s.workerOf("out2"), "out2")
			s.states("out1 memory", "out2 processing")
			s.skip()
			remove(s, "v")
			s.shuffles()
			s.said("w: end run 1 of shuffle s")
			s.said("w: compute in") // all inputs are rerun

			s.states("out1 waiting", "out2 waiting", "shuffle-barrier-s waiting")
			if run := s.startShuffle("s", "in1").RunID; run != 2 {
				t.Errorf("run %d", run)
			}

			s.finish("w", "in1")
			s.finish("w", "in2")
			s.finish("w", "shuffle-barrier-s")
			s.finish("w", "out1")
			s.finish("w", "out2") // no longer bound to the lost worker
			s.states("out1 memory", "out2 memory")
		})
	}
}

func TestShuffle_NonParticipantLeaves(t *testing.T) {
	s := runShuffle(t)
	s.join("u")
	s.lose("u")
	s.shuffles("s")
	s.states("out1 processing", "out2 processing", "shuffle-barrier-s memory")
}

func TestShuffle_FailedNotRestarted(t *testing.T) {
	s := runShuffle(t)
	failed := s.workerOf("out1")
	s.now = s.now.Add(1)

	s.m.Apply(s.now, TaskErred{
		Worker:    failed,
		TaskErred: &wire.TaskErred{Key: wire.StrKey("out1"), RunID: s.run(failed, "out1").RunID, ExceptionText: "boom"},
	})
	if out := s.m.Drain(); len(out.FailedShuffles) != 1 || out.FailedShuffles[0].ID != "s" {
		t.Errorf("reported %+v", out.FailedShuffles)
	}

	s.finish(s.workerOf("out2"), "out2")
	s.lose("w")
	s.states("out1 erred", "in1 released", "in2 released")
}

func TestShuffle_RestartsOnMixedRuns(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("out1 out2", shuffleTasks...)
	s.startShuffle("s", "in1")
	s.finish("w", "in1")
	s.finish("w", "in2")
	s.skip()
	s.do(RestartShuffle{ID: "s", RunID: 7}) // refers to a different run
	s.expect()

	s.do(RestartShuffle{ID: "s", RunID: 1})
	s.shuffles()
	s.states("shuffle-barrier-s waiting", "out1 waiting")
	s.startShuffle("s", "in1")
}

func TestShuffle_OutputsFollowPartition(t *testing.T) {
	s := runShuffle(t)
	for _, k := range []string{"out1", "out2"} {
		s.bind(k, "v")
		s.bind(k, "w") // as the other side of a join would; the first binding wins
		s.reschedule(s.workerOf(k), k)
		if on := s.workerOf(k); on != "v" {
			t.Errorf("%s runs on %q", k, on) // both are assigned, although the worker has only one slot
		}
	}

	s.finish("v", "out1")
	s.finish("v", "out2")
	if i, _ := s.m.Task(wire.StrKey("out1")); len(i.Workers) != 0 {
		t.Errorf("bound to %q after the shuffle", i.Workers)
	}
}

func TestShuffle_BoundTaskWaitsForPausedWorker(t *testing.T) {
	s := runShuffle(t)
	s.status("v", "paused")
	s.bind("out1", "v")
	s.reschedule(s.workerOf("out1"), "out1")
	s.states("out1 no-worker")
	s.status("v", "running")
	s.states("out1 processing")
	s.status("v", "paused")
	s.bind("out2", "v")
	s.reschedule(s.workerOf("out2"), "out2")
	s.lose("v")
	s.states("out1 waiting", "out2 waiting")
}

// joinTasks defines a hash join, whose output tasks read partitions from two shuffles.
var joinTasks = []any{
	"l", "shuffle-barrier-left<-l", "r", "shuffle-barrier-right<-r",
	"out1<-shuffle-barrier-left,shuffle-barrier-right", "out2<-shuffle-barrier-left,shuffle-barrier-right",
}

func TestShuffle_JoinRestartsBothSides(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")

	s.submit("out1 out2", joinTasks...)
	if p := s.startShuffle("left", "l", "w"); len(p.PartitionWorkers) != 0 {
		t.Errorf("%+v", p)
	}

	p := s.startShuffle("right", "r", "v", "w")
	if len(p.PartitionWorkers) != 1 || string(p.PartitionWorkers[0]) != "of left" {
		t.Errorf("planned with the partitions %q", p.PartitionWorkers)
	}

	s.lose("v") // v participates only in the right shuffle
	s.shuffles()
	s.states("out1 waiting", "out2 waiting")
}

func TestShuffle_Cancel(t *testing.T) {
	for name, end := range map[string]func(*script){
		"cancelled": func(s *script) { s.cancel("c", true, "out1", "out2") },
		"released":  func(s *script) { s.release("out1", "out2") },
		"restart":   func(s *script) { s.do(Restart{}) },
	} {
		t.Run(name, func(t *testing.T) {
			s := runShuffle(t)
			s.bind("out1", "v")
			end(s)
			s.shuffles()
			s.said("v: end run 1 of shuffle s")
			s.states("in1 forgotten", "out1 forgotten", "shuffle-barrier-s forgotten")
		})
	}
}

func TestShuffle_PreventsWorkerClose(t *testing.T) {
	s := runShuffle(t)
	s.join("idle")
	if got := s.m.WorkersToClose(ScaleDown{N: 3}); !slices.Equal(got, []string{"idle"}) {
		t.Errorf("would close %q", got)
	}

	s.release("out1", "out2")
	if got := s.m.WorkersToClose(ScaleDown{N: 3}); len(got) != 3 {
		t.Errorf("would close %q after the shuffle", got)
	}
}

func TestShuffle_RestartsOnPythonWithdrawal(t *testing.T) {
	s := newScript(t, func(c *Config) { c.AllowedFailures = 0 })
	s.do(ofBoth("w"))
	s.submit("out1 out2", shuffleTasks...)
	s.do(ofBoth("v"))

	first := s.startShuffle("s", "in1")
	s.finish("w", "in1")
	stale := s.run("w", "in2")
	s.withdraw("v") // when it received its first shard

	s.do(TaskErred{
		Worker:    "w",
		TaskErred: &wire.TaskErred{Key: stale.Key, RunID: stale.RunID, ExceptionText: "failed to send a shard"},
	})

	s.states("in1 processing", "in2 processing", "out1 waiting")
	s.do(StartShuffle{ID: "s", RunID: first.RunID + 1, OutputWorkers: first.Workers})
	if _, active := s.m.Shuffle("s"); active {
		t.Error("a plan from before the withdrawal was started")
	}
	if p := s.startShuffle("s", "in1"); !slices.Equal(p.Workers, []string{"w"}) {
		t.Errorf("the shuffle has the workers %v", p.Workers)
	}
}

func TestShuffle_PostponesDrainThatKeepsIt(t *testing.T) {
	s := newScript(t, noFailFast)
	s.join("w")
	s.submit("out1 out2", shuffleTasks...)
	s.startShuffle("s", "in1")
	s.join("u", "v")
	s.do(JoinShuffle{ID: "s", Worker: "v"})

	// w has the partitions, and v has only sent shards.
	s.do(Retire{ID: 1, Address: "w", Timeout: time.Hour, KeepsShuffles: true})
	s.do(Retire{ID: 2, Address: "v", Timeout: time.Hour, KeepsShuffles: true})
	s.wantLifecycle("w", Connected, Running)
	if got := s.done(); got != "1 in-shuffle" {
		t.Errorf("ends: %s", got)
	}
	if p, err := s.m.PlanShuffle("s", wire.StrKey("in1")); err != nil || !slices.Equal(p.Workers, []string{"u"}) {
		t.Errorf("the next shuffle would use %v, %v", p.Workers, err)
	}

	s.release("out1", "out2")
	s.wait(2 * time.Second)
	if got := s.done(); got != "2 OK" {
		t.Errorf("ends: %s", got)
	}
}
