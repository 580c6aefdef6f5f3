package state

import (
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestSecede_FreesSlot(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x y z", "x", "y", "z")
	s.skip()
	s.secede("w", "x")
	s.expect("w: compute y")

	i, _ := s.m.Worker("w")
	if i.Processing != 2 || i.Seceded != 1 || i.Occupancy != 0.5 {
		t.Errorf("w has %d tasks, %d seceded, occupancy %v", i.Processing, i.Seceded, i.Occupancy)
	}

	s.secede("w", "x") // duplicate report
	s.expect()

	s.do(Heartbeat{Address: "w", Executing: []KeyDuration{{Key: ks("x")[0], Seconds: 100}}})
	if i, _ := s.m.Worker("w"); i.Occupancy != 0.5 {
		t.Errorf("occupancy %v: a seceded task counts", i.Occupancy)
	}

	s.finish("w", "x")
	s.expect("c: x in memory") // its slot was already given to another task
	if i, _ := s.m.Worker("w"); i.Seceded != 0 || i.Occupancy != 0.5 {
		t.Errorf("%d seceded, occupancy %v", i.Seceded, i.Occupancy)
	}
}

func TestSecede_RecordsDuration(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x-1", "x-1")

	s.do(LongRunning{
		Worker:      "w",
		LongRunning: &wire.LongRunning{Key: ks("x-1")[0], RunID: s.run("w", "x-1").RunID, ComputeDuration: 3},
	})
	if p := s.m.Prefixes()[0]; p.MeanDuration != 3*time.Second {
		t.Errorf("mean %v", p.MeanDuration)
	}

	s.join("v")
	s.submit("x-2", "x-2")
	for _, d := range []float64{inf, nan, -1, 0} {
		s.do(LongRunning{Worker: s.where("x-2"), LongRunning: &wire.LongRunning{Key: ks("x-2")[0], ComputeDuration: d}})
	}
	if p := s.m.Prefixes()[0]; p.MeanDuration != 3*time.Second {
		t.Errorf("mean %v", p.MeanDuration)
	}
}

func TestSecede_AllOutcomes(t *testing.T) {
	for name, end := range map[string]func(s *script){
		"failure": func(s *script) {
			s.fail("w", "x")
			s.states("x erred")
		},
		"release": func(s *script) {
			s.release("x")
			s.states("x forgotten")
		},
		"worker lost": func(s *script) {
			s.lose("w")
			s.states("x no-worker")
		},
		"reschedule": func(s *script) {
			s.reschedule("w", "x")
			s.states("x processing")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.join("w")
			s.submit("x", "x")
			s.secede("w", "x")

			end(s)
			if i, ok := s.m.Task(ks("x")[0]); ok && i.LongRunning {
				t.Error("still long-running")
			}
			if i, ok := s.m.Worker("w"); ok && i.Seceded != 0 {
				t.Errorf("%d seceded tasks", i.Seceded)
			}
		})
	}
}

// late returns a worker's reports for the given run ID.
func (s *script) late(worker, key string, run int64) (finished, erred, seceded Event) {
	k := wire.StrKey(key)
	return TaskFinished{Worker: worker, TaskFinished: &wire.TaskFinished{Key: k, RunID: run, Nbytes: 5}},
		TaskErred{Worker: worker, TaskErred: &wire.TaskErred{Key: k, RunID: run, ExceptionText: "late"}},
		LongRunning{Worker: worker, LongRunning: &wire.LongRunning{Key: k, RunID: run, ComputeDuration: 1}}
}

func TestProcessing_FreesLateResult(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")

	old := s.run("w", "x").RunID
	s.status("w", "paused")
	s.reschedule("w", "x")
	s.join("v")
	s.states("x processing")
	s.skip()

	finished, erred, seceded := s.late("w", "x", old)
	s.do(finished)
	s.expect("w: free x")

	s.do(erred)
	s.do(seceded)
	s.expect()

	s.states("x processing")
	s.finish("v", "x")
	s.expect("c: x in memory")
}

func TestProcessing_StaleOutcomeRestartsTask(t *testing.T) {
	for name, choose := range map[string]func(finished, erred Event) Event{
		"finished": func(finished, _ Event) Event { return finished },
		"erred":    func(_, erred Event) Event { return erred },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.join("w")
			s.submit("x", "x")

			old := s.run("w", "x").RunID
			s.release("x")
			s.submit("x", "x") // while the worker is still computing the first x
			s.skip()
			finished, erred, seceded := s.late("w", "x", old)

			s.do(seceded)
			if i, _ := s.m.Task(ks("x")[0]); i.LongRunning {
				t.Error("seceded by an earlier run")
			}
			s.expect()

			s.do(choose(finished, erred))
			s.expect("w: free x", "w: compute x")

			s.finish("w", "x")
			s.expect("c: x in memory")
		})
	}
}

func TestProcessing_ReportWithoutRunID(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")
	finished, _, _ := s.late("w", "x", 0)
	s.do(finished)
	s.states("x memory")
}

func TestProcessing_IgnoresRemovedWorkers(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")
	run := s.run("w", "x").RunID
	s.leave("w")
	s.skip()

	for _, e := range append(events(s.late("w", "x", run)),
		Reschedule{Worker: "w", Reschedule: &wire.Reschedule{Key: ks("x")[0]}},
		AddKeys{Worker: "w", AddKeys: &wire.AddKeys{Keys: ks("x")}},
		ReleaseWorkerData{Worker: "w", ReleaseWorkerData: &wire.ReleaseWorkerData{Key: ks("x")[0]}},
		RequestRefreshWhoHas{Worker: "w", RequestRefreshWhoHas: &wire.RequestRefreshWhoHas{Keys: ks("x")}},
		MissingData{Worker: "w", Keys: ks("x")}, WorkerStatus{Address: "w", Status: "running"},
		Heartbeat{Address: "w"}, RemoveWorker{Address: "w"},
	) {
		s.do(e)
	}

	s.expect()
	s.states("x no-worker")
}

func TestProcessing_FreesUnknownKeys(t *testing.T) {
	s := newScript(t)
	s.join("w")
	finished, erred, seceded := s.late("w", "nobody", 7)
	s.do(finished)
	s.expect("w: free nobody")

	s.do(erred)
	s.do(seceded)
	s.dropped("w", "nobody")
	s.expect()

	s.replica("w", "nobody")
	s.expect("w: free nobody")
}

func TestProcessing_DuplicateResultCountsOnce(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")
	s.finish("w", "x", 50)
	s.skip()
	s.finish("w", "x", 70)

	s.expect()
	if i, _ := s.m.Worker("w"); i.Nbytes != 50 || i.HasWhat != 1 {
		t.Errorf("w holds %d bytes in %d results", i.Nbytes, i.HasWhat)
	}
	if p := s.m.Prefixes()[0]; p.Finished != 1 {
		t.Errorf("%d results of x", p.Finished)
	}
}

func TestProcessing_IgnoresFailureAfterResult(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")

	run := s.run("w", "x").RunID
	s.finish("w", "x")
	_, erred, _ := s.late("w", "x", run)
	s.do(erred)
	s.states("x memory")
}

func TestProcessing_FreesPrematureReplicas(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.submit("x y", "x", "y<-x")
	s.skip()
	s.replica("w", "x") // the task is still running there
	s.expect()

	s.replica("v", "x", "y")
	s.expect("v: free x y") // batched into one message
}

func TestProcessing_DuplicateResultIsReplica(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.submit("x", "x")
	s.finish("w", "x")
	s.replica("v", "x")
	s.skip()

	finished, _, _ := s.late("v", "x", 99)
	s.do(finished)
	s.expect() // no free-keys: the result counts as a replica
}

func events(es ...Event) []Event { return es }

// The following tests check that a worker is told to drop a task that finished elsewhere
// or can no longer run. Otherwise it might wait for dependencies that never arrive.

func TestProcessing_CancelledByRejoinedResult(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("x", "x")
	s.skip()
	s.do(AddWorker{Address: "v", NThreads: 1, Status: "running", Held: held("x")})
	s.expect("c: x in memory", "w: free x")

	s.release("x")
	s.expect("v: free x")
}

func TestProcessing_CancelledByScatter(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.submit("x", "x")

	on := s.where("x")
	other := map[string]string{"w": "v", "v": "w"}[on]
	s.skip()
	s.scatter("c", other, "x")
	s.expect(on+": free x", "c: x in memory")
}

func TestProcessing_CancelledByFailedDependency(t *testing.T) {
	s := newScript(t, func(c *Config) { c.AllowedFailures = 0 })
	s.do(AddWorker{Address: "v", NThreads: 2, Status: "running"})
	s.submit("x", "p", "a<-p", onWorker("x<-a", "w"))
	s.finish("v", "p")
	s.finish("v", "a")
	s.do(AddWorker{Address: "w", NThreads: 1, Status: "running"})
	s.do(ClientDesiresKeys{Client: "c", Keys: ks("p")})
	s.states("a memory", "x processing", "p processing")
	s.release("p")
	s.do(ClientDesiresKeys{Client: "c", Keys: ks("p")})
	s.skip()
	s.lose("v") // the only replica of a is lost, and p fails permanently
	s.states("p erred", "a erred", "x erred")
	s.said("w: free x")
}

func TestRestart_DeterministicClientOrder(t *testing.T) {
	for range 20 {
		s := newScript(t)
		for _, id := range []string{"e", "d", "a", "b"} {
			s.do(AddClient{ID: id})
		}

		s.skip()
		s.do(Restart{})

		want := []string{"a: restart", "b: restart", "c: restart", "d: restart", "e: restart"}
		for i, l := range s.lines {
			if l != want[i] {
				t.Fatalf("the machine said %q", s.lines)
			}
		}
	}
}
