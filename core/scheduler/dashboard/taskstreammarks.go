package dashboard

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/status"
)

// maxMarks limits the marks of each type in a task stream.
const maxMarks = 200

const maxTooltip = 250 // bytes

// streamMark is an event that explains a gap in the task stream.
type streamMark struct {
	Type   string     `json:"type"`   // "death", "disconnect", "replacement", "pause", "restart" or "client"
	Worker string     `json:"worker"` // empty for a scheduler restart or a client
	Period [2]float64 `json:"period"` // Unix seconds; only a pause has a length
	Text   string     `json:"text"`
}

var markTypes = map[status.EventType]string{
	status.WorkerDied:   "death",
	status.ProgramDied:  "death",
	status.WorkerLost:   "disconnect",
	status.WorkerPaused: "pause",
	status.Recovered:    "restart",
	status.ClientLost:   "client",
}

// streamMarks returns the latest marks, newest first, for events given oldest first.
func streamMarks(events []status.Event, now time.Time) []streamMark {
	marks := []streamMark{}
	counts := map[string]int{}
	pauseEnds := map[string]time.Time{} // by address
	for _, e := range slices.Backward(events) {
		stop := e.Time
		paused := e.Type == status.WorkerPaused
		if paused {
			stop = pauseEnds[e.Address]
			if stop.IsZero() {
				stop = now
			}
		}

		switch e.Type {
		case status.WorkerPaused, status.WorkerResumed, status.WorkerLeft, status.WorkerLost, status.WorkerDied:
			pauseEnds[e.Address] = e.Time
		case status.Recovered: // what happened to a pause during the restart is not known
			now = e.Time
			clear(pauseEnds)
		default:
		}

		name := markTypes[e.Type]
		if e.Cause == failure.Replaced {
			name = "replacement"
		}

		if name != "" && counts[name] < maxMarks {
			counts[name]++
			period := [2]float64{unixSeconds(e.Time), unixSeconds(stop)}
			marks = append(marks, streamMark{
				Type:   name,
				Worker: e.Worker,
				Period: period,
				Text:   textutil.Shorten(secrets.RedactText(e.Text), maxTooltip),
			})
		}
	}

	return marks
}
