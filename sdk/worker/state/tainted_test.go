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

// withHeldInterrupt returns a machine that holds the interrupt of task 1.
func withHeldInterrupt(t *testing.T) *Machine {
	m := New(Config{NThreads: 2})
	m.SetReportAbandoned(true)
	m.SetReplaceInterrupted(true)
	apply(t, m, pythonTask(1, 1), cancelOf(1), interruptOf(1))
	m.ReportAbandonedNow()

	report := sent[*wire.AbandonedRuns](t, apply(t, m, Unpause{}))
	if len(report.Runs) != 1 || !report.Runs[0].Held || report.TaintedBy != "" || !m.HoldsInterrupts() {
		t.Fatalf("the report is %+v", report)
	}
	return m
}

func TestTainted_ReturnsPythonTasksAfterItsReport(t *testing.T) {
	m := withHeldInterrupt(t)
	o := apply(t, m, &wire.InterruptRuns{Release: true})
	if report, ok := o.Send[0].(*wire.AbandonedRuns); !ok || report.TaintedBy != key(1) || report.Runs[0].Held || m.HoldsInterrupts() {
		t.Errorf("the first message is %+v", o.Send[0])
	}
	for _, c := range []*wire.ComputeTask{pythonTask(2, 1), pythonTask(3, -1)} { // the second is nested
		if o := apply(t, m, c); !slices.Equal(rescheduled(o), []wire.Key{c.Key}) || len(o.Execute) > 0 {
			t.Errorf("%v are returned, and %d tasks start", rescheduled(o), len(o.Execute))
		}
	}

	if o := apply(t, m, task(4, 0)); len(o.Execute) != 1 {
		t.Error("a Go task does not start")
	}

	m.SetReportAbandoned(true) // as for a new scheduler
	if report := sent[*wire.AbandonedRuns](t, apply(t, m, Unpause{})); report.TaintedBy != key(1) {
		t.Errorf("a new scheduler gets %+v", report)
	}
}

func TestHeldInterrupt_ReturnsTasksUntilTheSchedulerKnows(t *testing.T) {
	m := New(Config{NThreads: 3})
	m.SetReportAbandoned(true)
	m.SetReplaceInterrupted(true)
	apply(t, m, pythonTask(1, 1), cancelOf(1), interruptOf(1))

	o := apply(t, m, pythonTask(2, 1))
	if report, ok := o.Send[0].(*wire.AbandonedRuns); !ok || !report.Runs[0].Held || len(rescheduled(o)) != 1 || len(o.Execute) > 0 {
		t.Fatalf("the messages are %+v, and %d tasks start", o.Send, len(o.Execute))
	}

	for _, k := range []int{2, 3} { // as for a worker that cannot be replaced
		if o := apply(t, m, pythonTask(k, 1)); len(o.Execute) != 1 {
			t.Errorf("task %d does not start, although the scheduler has assigned it after the report", k)
		}
	}
}

func TestTainted_NotIfTheRunHasEndedBeforeTheRelease(t *testing.T) {
	m := withHeldInterrupt(t)
	apply(t, m, &Done{Key: key(1), Data: 1})
	if o := apply(t, m, &wire.InterruptRuns{Release: true}, pythonTask(2, 1)); len(o.Execute) != 1 || m.TaintedBy() != "" {
		t.Errorf("%d tasks start, and the worker is tainted by %q", len(o.Execute), m.TaintedBy())
	}
}

func TestTainted_OnlyIfTheSchedulerAsks(t *testing.T) {
	m := New(Config{NThreads: 2})
	m.SetReportAbandoned(true)
	apply(t, m, pythonTask(1, 1), cancelOf(1), interruptOf(1))
	if o := apply(t, m, &wire.InterruptRuns{Release: true}, pythonTask(2, 1)); len(o.Execute) != 1 || m.HoldsInterrupts() {
		t.Errorf("%d tasks start, and the messages are %+v", len(o.Execute), o.Send)
	}
}
