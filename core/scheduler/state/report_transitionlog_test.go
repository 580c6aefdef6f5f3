package state

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func recorded(s *script, first int64) (keys []string) {
	for _, r := range s.m.TaskStream(first) {
		keys = append(keys, r.Key.String())
	}
	return keys
}

func TestTaskStream_StartsOnFirstRequest(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("a", "a")

	s.finish("w", "a")
	if s.m.TaskStreamTotal() != 0 || s.m.TaskStream(0) != nil {
		t.Error("a machine that nobody asked records")
	}

	s.m.StartTaskStream(3)
	d := taskDef("bad")
	d.Retries = 1
	s.submit("b bad", "b", d)
	s.timed("w", "b", time.Second)
	s.fail("w", "bad") // not recorded, since the task will be retried
	s.fail("w", "bad")

	if got := recorded(s, 0); !slices.Equal(got, []string{"b", "bad"}) {
		t.Fatal(got)
	}

	runs := s.m.TaskStream(0)
	if r := runs[0]; r.Worker != "w" || r.Erred || r.Nbytes != 8 || len(r.StartStops) != 1 ||
		r.StartStops[0].Action != "compute" || r.At != s.now.Add(-2*time.Millisecond) {
		t.Errorf("%+v", r)
	}
	if !runs[1].Erred {
		t.Errorf("%+v", runs[1])
	}

	s.do(TaskFinished{Worker: "w", TaskFinished: &wire.TaskFinished{Key: wire.StrKey("b"), RunID: 1}}) // stale run
	if s.m.TaskStreamTotal() != 2 {
		t.Error("a run that was given up is recorded")
	}
}

func TestTaskStream_KeepsLatestRuns(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.m.StartTaskStream(3)
	s.m.StartTaskStream(100) // only the first call has an effect

	for i := range 5 {
		k := "t" + strconv.Itoa(i)
		s.submit(k, k)
		s.finish("w", k)
	}

	for first, want := range map[int64][]string{0: {"t2", "t3", "t4"}, 3: {"t3", "t4"}, 5: {}, 99: {}, -1: {"t2", "t3", "t4"}} {
		if got := recorded(s, first); !slices.Equal(got, want) {
			t.Errorf("from %d on: %v", first, got)
		}
	}
	if s.m.TaskStreamTotal() != 5 {
		t.Error(s.m.TaskStreamTotal())
	}
}

func TestProcessingFor_IncludesDependencies(t *testing.T) {
	s := newScript(t)
	s.join("w", "v")
	s.submit("y z", "a", "b", "x<-a,b", "y<-x", "z")

	on, unknown := s.m.ProcessingFor(ks("y", "nowhere"))
	if len(on) != 2 || len(on["w"])+len(on["v"]) != 2 || !slices.Equal(unknown, ks("nowhere")) {
		t.Errorf("%v, unknown %v", on, unknown)
	}
	if on, unknown := s.m.ProcessingFor(ks("z")); len(on)+len(unknown) != 0 { // queued
		t.Errorf("%v, %v", on, unknown)
	}
}

func TestErred_OmitsDependents(t *testing.T) {
	s := newScript(t)
	s.join("w")
	if got := s.m.Erred(0); len(got) != 0 {
		t.Error(got)
	}

	s.submit("y", "x", "y<-x")
	s.fail("w", "x")

	s.states("y erred")
	if got := s.m.Erred(0); !slices.Equal(got, ks("x")) {
		t.Error(got)
	}
}

func TestCollectors_RecordOutcomes(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("before", "before")
	s.m.CollectTasks("first")
	s.submit("b bad z", "a", "b<-a", "bad", "z<-bad")
	s.finish("w", "before")
	s.finish("w", "a")
	s.m.CollectTasks("second")

	s.do(TaskFinished{Worker: "w", TaskFinished: &wire.TaskFinished{
		Key:      wire.StrKey("b"),
		RunID:    s.run("w", "b").RunID,
		Metadata: wire.StringOpaque("noted"),
	}})

	s.fail("w", "bad")
	s.submit("late", "late")

	got, ok := s.m.StopCollectingTasks("first")
	if !ok || len(got) != 3 {
		t.Fatalf("%v, %v", got, ok)
	}

	for i, want := range []FinishedTask{{"b", Memory, wire.StringOpaque("noted")}, {"bad", Erred, wire.Opaque{}}, {"z", Erred, wire.Opaque{}}} {
		if got[i].Key.String() != string(want.Key) || got[i].State != want.State ||
			got[i].Metadata.Text() != want.Metadata.Text() {
			t.Errorf("%+v, want %+v", got[i], want)
		}
	}
	if _, ok := s.m.StopCollectingTasks("first"); ok {
		t.Error("a collector was stopped twice")
	}

	s.finish("w", "late")
	if got, ok := s.m.StopCollectingTasks("second"); !ok || len(got) != 1 {
		t.Errorf("%v, %v", got, ok)
	}
}

func TestCollectors_Bounded(t *testing.T) {
	s := newScript(t)
	for i := range maxCollectors + 1 {
		s.m.CollectTasks(strconv.Itoa(i))
	}
	if _, ok := s.m.StopCollectingTasks("0"); ok {
		t.Error("the oldest collector was kept")
	}
	if _, ok := s.m.StopCollectingTasks("1"); !ok {
		t.Error("the second collector was dropped")
	}
}
