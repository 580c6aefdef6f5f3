package state

import (
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func submissionBy(client, wants string, defs ...any) UpdateGraph {
	g := graph(wants, defs...)
	g.Client = client
	return g
}

func TestRerun_WaitsOnlyForAbandonedTasksOfItsFunction(t *testing.T) {
	rerun := submissionBy("a", "write-2", "write-2")
	cancel := CancelKeys{Client: "a", Keys: ks("write-1")}
	drop := ClientReleasesKeys{Client: "a", Keys: ks("write-1")}
	abandon := AbandonKeys{Client: "a", Keys: ks("write-1")}
	reclaim := AbandonKeys{Client: "a", Keys: ks("write-1"), Reclaim: true}

	for name, c := range map[string]struct {
		events []Event
		want   string
	}{
		"cancelled":               {[]Event{cancel, rerun}, "write-2 waiting"},
		"dropped":                 {[]Event{drop, rerun}, "write-2 processing"},
		"dropped after a cancel":  {[]Event{CancelKeys{Client: "a", Keys: ks("other")}, drop, rerun}, "write-2 processing"},
		"before the cancellation": {[]Event{rerun, cancel}, "write-2 processing"},
		"other function":          {[]Event{cancel, submissionBy("a", "write-orders-2", "write-orders-2")}, "write-orders-2 processing"},
		"other client":            {[]Event{cancel, submissionBy("b", "write-2", "write-2")}, "write-2 processing"},
		"abandoned":               {[]Event{abandon, rerun}, "write-2 waiting"},
		"abandoned, then dropped": {[]Event{abandon, rerun, drop, Tick{}}, "write-2 waiting"},
		"another client's tasks":  {[]Event{AbandonKeys{Client: "b", Keys: ks("write-1")}, rerun}, "write-2 processing"},
		"reclaimed":               {[]Event{abandon, rerun, reclaim}, "write-2 processing"},
		"shared by the rerun":     {[]Event{abandon, submissionBy("a", "write-1 write-2", "write-1", "write-2")}, "write-2 processing"},
		"input of the rerun":      {[]Event{abandon, submissionBy("a", "sum write-2", "sum<-write-1", "write-2")}, "write-2 processing"},
	} {
		t.Run(name, func(t *testing.T) {
			s := writing(t)
			for _, e := range c.events {
				s.do(e)
			}
			s.states(c.want)
		})
	}
}

func TestRerun_WaitsForAFunctionThatItsKeyOmits(t *testing.T) {
	for function, want := range map[string]State{"write": Waiting, "read": Processing} {
		s := writing(t)
		s.cancelWrite()

		fused := wire.TupleKey(wire.StrKey("add-1f"), wire.IntKey(0))
		s.do(UpdateGraph{Client: "a", Keys: []wire.Key{fused}, Tasks: []wire.TaskDef{{Key: fused, Functions: []string{function}}}})
		if got := s.m.tasks.Get(fused).state; got != want {
			t.Errorf("a task that calls %s is %v, want %v", function, got, want)
		}
	}
}

func TestRerun_StartsWhenTheRunEnds(t *testing.T) {
	s := writing(t)
	s.cancelWrite()
	s.abandon(cancelledWrite)
	s.submitAs("a", "write-2", "write-2")
	s.contains(strings.Join(s.m.Explain(wire.StrKey("write-2")), "\n"), "write tasks that its client has abandoned")

	s.m.Apply(s.now.Add(rerunNoticeDelay), Tick{})
	if reruns := s.m.Drain().Reruns; len(reruns) != 1 || names(reruns[0].Running) != "write-1" {
		t.Errorf("the announcements are %+v", reruns)
	}

	s.abandon()
	s.states("write-2 processing")
	s.wait(2 * time.Second)
	if e := s.m.earlier; len(e.abandoned)+len(e.functions) > 0 {
		t.Errorf("left: %+v", e)
	}
}

func TestRerun_AsksForRunsThatAreNotListed(t *testing.T) {
	s := writing(t)
	s.cancelWrite()
	s.submitAs("a", "write-2", "write-2")
	s.yields("w", "write-1", "")
	s.states("write-2 processing")
}

func TestRerun_WaitsForWhatAFailureHasCancelled(t *testing.T) {
	s := abandoning(t, 4)
	s.submitAs("a", "all", "write-1", "bad", "all<-write-1,bad")
	s.fail("w", "bad")
	s.submitAs("a", "write-2", "write-2")
	s.states("write-2 waiting")
}

// Otherwise a program that keeps cancelling would never get a task started.
func TestRerun_IgnoresLaterCancellations(t *testing.T) {
	s := abandoning(t, 4)
	s.submitAs("a", "write-1 write-2", "write-1", "write-2")
	s.cancelWrite()
	s.abandon(cancelledWrite)
	s.submitAs("a", "write-3", "write-3")
	s.do(CancelKeys{Client: "a", Keys: ks("write-2")})

	s.abandon(wire.AbandonedRun{Key: wire.StrKey("write-2"), Threads: 1})
	s.states("write-3 processing")
}

func TestRerun_RelatesFusedTasks(t *testing.T) {
	s := abandoning(t, 4)
	submit := func(name string) wire.Key {
		g := submissionBy("a", name, name)
		g.Tasks[0].Key = wire.TupleKey(wire.StrKey(name), wire.IntKey(0))
		g.Keys[0] = g.Tasks[0].Key
		s.do(g)
		return g.Keys[0]
	}

	s.do(CancelKeys{Client: "a", Keys: []wire.Key{submit("read-write-1")}})
	for name, want := range map[string]State{"clean-from_sequence-write-2": Waiting, "sum-1": Processing} {
		if got, _ := s.m.State(submit(name)); got != want {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
}

func TestRerun_StopsTheRunAtTheLimit(t *testing.T) {
	s := writing(t)
	s.cancelWrite()
	s.abandon(cancelledWrite)
	s.submitAs("a", "write-2", "write-2")

	if orders := s.interruptsDuring(cancelledRunGrace + time.Second); len(orders) != 1 || names(orders[0].Keys) != "write-1" {
		t.Errorf("the orders are %+v", orders)
	}
	s.states("write-2 waiting")
}

func TestRerun_FailsRatherThanStopAWantedTask(t *testing.T) {
	s := writing(t)
	s.do(AbandonKeys{Client: "a", Keys: ks("write-1")})
	s.submitAs("a", "write-2", "write-2")

	if orders := s.interruptsDuring(cancelledRunGrace + 2*time.Second); len(orders) > 0 {
		t.Errorf("the orders are %+v", orders)
	}
	s.wantOverlapError("write-2", "cancel the earlier futures")
	s.states("write-1 processing")
}

func TestRerun_WaitsWhileWantedTasksKeepFinishing(t *testing.T) {
	s := abandoning(t, 4)
	s.submitAs("a", "write-1 write-2", "write-1", "write-2")
	s.do(AbandonKeys{Client: "a", Keys: ks("write-1", "write-2")})
	s.submitAs("a", "write-3", "write-3")

	for _, key := range []string{"write-1", "write-2"} {
		s.wait(cancelledRunGrace * 2 / 3)
		s.states("write-3 waiting")
		s.finish("w", key)
	}
	s.wait(time.Second)
	s.states("write-3 processing")
}
