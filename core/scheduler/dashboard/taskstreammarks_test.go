package dashboard

import (
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/status"
)

func TestTaskStream_PausesCloseOnExit(t *testing.T) {
	var events []status.Event
	add := func(kind status.EventType, worker string) {
		events = append(events, status.Event{
			Time:    time.Unix(int64(len(events)+1), 0),
			Type:    kind,
			Worker:  worker,
			Address: worker,
		})
	}
	add(status.WorkerPaused, "c")
	add(status.Recovered, "")
	add(status.WorkerPaused, "a")
	add(status.WorkerPaused, "b")
	add(status.WorkerResumed, "a")
	add(status.WorkerDied, "b")
	add(status.WorkerPaused, "a")
	add(status.WorkerLeft, "c")
	add(status.WorkerLeft, "d")
	events[len(events)-1].Cause = "replaced"
	add(status.ClientLost, "")

	want := []streamMark{
		{"client", "", [2]float64{10, 10}, ""}, {"replacement", "d", [2]float64{9, 9}, ""},
		{"pause", "a", [2]float64{7, 20}, ""}, {"death", "b", [2]float64{6, 6}, ""}, {"pause", "b", [2]float64{4, 6}, ""},
		{"pause", "a", [2]float64{3, 5}, ""}, {"restart", "", [2]float64{2, 2}, ""}, {"pause", "c", [2]float64{1, 2}, ""},
	}
	if got := streamMarks(events, time.Unix(20, 0)); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
