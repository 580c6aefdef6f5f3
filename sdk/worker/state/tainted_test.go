package state

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func pythonTask(k int, graphPriority float64) *wire.ComputeTask {
	c := task(k, 0)
	c.Runtime = "python"
	c.Priority[1] = graphPriority
	return c
}

func TestTainted_ReturnsPythonTasksAfterItsReport(t *testing.T) {
	m := New(Config{NThreads: 1})
	m.SetReportAbandoned(true)
	m.SetReplaceInterrupted(true)
	apply(t, m, pythonTask(1, 1), pythonTask(2, 1))

	if err := m.Handle(Interrupted{Key: key(1)}); err != nil { // in one batch with the failure
		t.Fatal(err)
	}
	o := apply(t, m, &Done{Key: key(1), Failure: &Failure{Text: "timeout"}})
	if report, ok := o.Send[0].(*wire.AbandonedRuns); !ok || report.TaintedBy != key(1) {
		t.Errorf("the first message is %+v", o.Send[0])
	}
	if !slices.Equal(rescheduled(o), []wire.Key{key(2)}) || len(o.Execute) > 0 {
		t.Errorf("%v are returned, and %d tasks start", rescheduled(o), len(o.Execute))
	}

	for _, c := range []*wire.ComputeTask{pythonTask(3, -1), task(4, 0)} { // a nested task and a Go task
		if o := apply(t, m, c); len(o.Execute) != 1 {
			t.Errorf("task %v does not start", c.Key)
		}
		apply(t, m, &Done{Key: c.Key, Data: 1})
	}

	m.SetReportAbandoned(true) // as for a new scheduler
	if report := sent[*wire.AbandonedRuns](t, apply(t, m, Unpause{})); report.TaintedBy != key(1) {
		t.Errorf("a new scheduler gets %+v", report)
	}
}

func TestTainted_ReportsTheRunThatIsCleaningUp(t *testing.T) {
	m := New(Config{NThreads: 1})
	m.SetReportAbandoned(true)
	m.SetReplaceInterrupted(true)
	keys := []wire.Key{key(1)}
	apply(t, m, pythonTask(1, 1), &wire.FreeKeys{Keys: keys}, &wire.InterruptRuns{Keys: keys})

	if report := sent[*wire.AbandonedRuns](t, apply(t, m, Interrupted{Key: key(1)})); len(report.Runs) != 1 {
		t.Errorf("the report is %+v", report)
	}
}

func TestTainted_OnlyIfTheSchedulerAsks(t *testing.T) {
	m := New(Config{NThreads: 1})
	m.SetReportAbandoned(true)
	if o := apply(t, m, Interrupted{Key: key(1)}, pythonTask(2, 1)); len(o.Execute) != 1 || len(o.Send) > 0 {
		t.Errorf("%d tasks start, and the messages are %+v", len(o.Execute), o.Send)
	}
}
