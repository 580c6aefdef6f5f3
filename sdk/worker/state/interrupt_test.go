package state

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func interruptOf(k int) *wire.InterruptRuns { return &wire.InterruptRuns{Keys: []wire.Key{key(k)}} }

func cancelOf(k int) *wire.FreeKeys { return &wire.FreeKeys{Keys: []wire.Key{key(k)}} }

func TestInterruptRuns_StopsOnlyNamedAbandonedRuns(t *testing.T) {
	command := task(1, 0)
	command.Runtime = "command"

	for name, c := range map[string]struct {
		before []Event
		stops  bool
	}{
		"cancelled":           {[]Event{task(1, 0), cancelOf(1)}, true},
		"cancelled again":     {[]Event{task(1, 0), cancelOf(1), task(1, 0), cancelOf(1)}, true},
		"never cancelled":     {[]Event{task(1, 0)}, false},
		"wanted again":        {[]Event{task(1, 0), cancelOf(1), task(1, 0)}, false},
		"another key":         {[]Event{task(2, 0), cancelOf(2)}, false},
		"already interrupted": {[]Event{task(1, 0), cancelOf(1), interruptOf(1)}, false},
		"command":             {[]Event{command, cancelOf(1)}, false},
	} {
		t.Run(name, func(t *testing.T) {
			m := New(Config{NThreads: 1})
			apply(t, m, c.before...)

			var want []wire.Key
			if c.stops {
				want = []wire.Key{key(1)}
			}
			if got := apply(t, m, interruptOf(1)).Interrupt; !slices.Equal(got, want) {
				t.Errorf("interrupted %v, want %v", got, want)
			}
		})
	}
}

func TestInterruptRuns_RunThatIsWantedAgainKeepsItsResult(t *testing.T) {
	m := New(Config{NThreads: 1})
	apply(t, m, task(1, 0), cancelOf(1), task(1, 0), interruptOf(1))
	if m.HasInterruptedRuns() {
		t.Error("the run counts as interrupted")
	}

	o := apply(t, m, &Done{Key: key(1), Data: 7, Nbytes: 8})
	if finished := sent[*wire.TaskFinished](t, o); finished.Key != key(1) || len(o.Execute) > 0 {
		t.Errorf("reported %+v and started %v, want the first run's result", finished, o.Execute)
	}
}

// The function may have caught the interrupt and returned a partial result.
func TestInterruptRuns_ResultOfInterruptedRunIsDiscarded(t *testing.T) {
	m := New(Config{NThreads: 1})
	apply(t, m, task(1, 0), cancelOf(1), interruptOf(1), task(1, 0))

	if o := apply(t, m, &Done{Key: key(1), Data: 7, Nbytes: 8}); len(o.Execute) != 1 || state(m, 1) != Executing {
		t.Errorf("the task is %s and started %v, want a new run", state(m, 1), o.Execute)
	}
}

func TestReportAbandonedNow_SkipsTheDelay(t *testing.T) {
	m := New(Config{NThreads: 1})
	m.SetReportAbandoned(true)
	apply(t, m, task(1, 0), cancelOf(1))

	m.ReportAbandonedNow()
	if report := sent[*wire.AbandonedRuns](t, apply(t, m, Unpause{})); len(report.Runs) != 1 {
		t.Errorf("the report is %+v", report)
	}
}

// The response does not show a run that has timed out, and the scheduler would take it for the run's end.
func TestEarlierRunProbe_ReportPrecedesResponse(t *testing.T) {
	m := New(Config{NThreads: 2})
	m.SetReportAbandoned(true)
	apply(t, m, task(1, 0), task(2, 0), cancelOf(1), cancelOf(2))

	o := apply(t, m, &wire.StealRequest{Key: key(1), StimulusID: wire.EarlierRunProbe + "1"})
	if report, ok := o.Send[0].(*wire.AbandonedRuns); !ok || len(report.Runs) != 1 || report.Runs[0].Key != key(1) {
		t.Errorf("the first message is %+v", o.Send[0])
	}
}

func TestAbandonedRuns_NewSchedulerLearnsOfThemFirst(t *testing.T) {
	m := New(Config{NThreads: 2})
	apply(t, m, task(1, 0), task(2, 0), &Done{Key: key(1), Failure: &Failure{}, Overdue: &Overdue{}})

	m.Snapshot()
	if keys := m.AbandonedKeys(); len(keys) != 1 || keys[0] != key(1) {
		t.Errorf("the registration names %v", keys)
	}

	apply(t, m, &Done{Key: key(2), Failure: &Failure{}, Overdue: &Overdue{}}) // before the reply to the registration
	m.SetReportAbandoned(true)
	if report := m.TakeAbandonedReport(); len(report) != 1 || len(report[0].(*wire.AbandonedRuns).Runs) != 2 {
		t.Errorf("the stream starts with %+v", report)
	}
}
