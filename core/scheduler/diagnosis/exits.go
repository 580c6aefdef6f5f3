package diagnosis

import (
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

func (f *facts) deaths() []status.Reason {
	deaths := slices.DeleteFunc(f.m.History().Events(f.eventsSince), func(e status.Event) bool { return !e.Type.IsDeath() })
	if len(deaths) == 0 {
		return nil
	}
	last := deaths[len(deaths)-1]
	all := status.Part{Text: units.Count(len(deaths), "process"), Page: "info/main/events.html?type=deaths"}
	return []status.Reason{status.NewReason("deaths", status.Problem, "%v died%v; most recently, %v ago: %v", all, f.lately,
		units.FormatDuration(max(f.now.Sub(last.Time), 0).Truncate(time.Second)), secrets.RedactText(last.Text))}
}

// losses reports what did not survive a recent scheduler restart.
func (f *facts) losses() (reasons []status.Reason) {
	for _, e := range slices.Backward(f.m.History().Events(f.eventsSince)) {
		if e.Type == status.StateLost && len(reasons) < maxOfOneSort {
			ago := status.Part{Text: units.FormatDuration(max(f.now.Sub(e.Time), 0).Truncate(time.Second)) + " ago", Page: "info/main/events.html?type=changes"}
			reasons = append(reasons, status.NewReason("state-lost", status.Problem, "%v (%v)", secrets.RedactText(e.Text), ago).
				WithAdvice("Check the programs that were running, and scatter or submit again whatever they are missing."))
		}
	}
	return reasons
}
