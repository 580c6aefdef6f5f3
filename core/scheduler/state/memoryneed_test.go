package state

import "testing"

func TestEstimate_RaisedOnlyByReservedRuns(t *testing.T) {
	var e memoryNeed
	for _, step := range []struct{ run, want int64 }{{1, 600}, {10, 600}, {11, 900}, {12, 900}} {
		e.Raise(oomDeath{Limit: 900, Run: step.run, LastRun: max(step.run, 10)})
		if e.Bytes != step.want || e.TooSmall != 0 {
			t.Errorf("after a death of run %d: %+v, want %d bytes", step.run, e, step.want)
		}
	}
}

func TestEstimate_ForgetsSingleDeath(t *testing.T) {
	var e memoryNeed
	e.Raise(oomDeath{Limit: 900, Alone: true})

	for range 2 * initialDecayAfter * maxHalvings {
		if e.Bytes == 0 {
			t.Fatal("forgotten too early")
		}
		e.Finished(2)
	}
	if e.Bytes != 0 || e.TooSmall != 0 {
		t.Errorf("%+v", e)
	}
}

// The workers in this test learn nothing themselves, and die whenever two tasks run together.
func TestEstimate_DeathsBecomeRare(t *testing.T) {
	var e memoryNeed
	deaths := 0
	for run := range int64(20_000) {
		if e.Bytes <= 450 {
			deaths++
			e.Raise(oomDeath{Limit: 900, Run: run, LastRun: run})
		}
		e.Finished(2)
	}

	if deaths > 7 {
		t.Errorf("%d deaths", deaths)
	}
}
