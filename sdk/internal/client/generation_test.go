package client

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestSubmit_RunsDependentAfterLostAnswerToCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := epoch("x", 2)
		start.Generations = true
		f := newFakeScheduler(t)
		f.waitForStatus(start)

		r := &scenarioRun{t: t, futures: map[string]*Future{}, tasks: map[wire.Key]string{}}
		r.Needs = map[string][]string{"dependent": {"input"}, "dependent#2": {"input"}}
		r.client, r.stream = f.dial(Settings{Heartbeat: time.Hour})
		receive[*wire.ResumeClient](t, r.stream)
		r.stream.send(t, &wire.ClientResumed{})
		r.perform("submit input dependent")
		r.serve()

		// The scheduler handles both messages of the cancellation, but its answer is lost.
		r.perform("cancel input")
		receive[*wire.CancelKeys](t, r.stream)
		receive[*wire.ClientGeneration](t, r.stream)
		r.saved = r.received + 2
		f.waitForStatus(start)
		_ = r.stream.conn.Close()

		r.stream = <-f.streams
		r.resume(receive[*wire.ResumeClient](t, r.stream))
		<-time.After(time.Second) // the client resumes, but has no report on the dependent yet
		r.perform("submit input#2")
		r.perform("submit dependent#2")
		r.serve()

		if want := []string{"submit input#2", "submit dependent#2"}; !slices.Equal(r.changes, want) {
			t.Errorf("sent %q, want %q", r.changes, want)
		}
		for name, want := range map[string]Status{"dependent": Cancelled, "dependent#2": Pending} {
			if got := r.futures[name].Status(); got != want {
				t.Errorf("%s is %v, want %v", name, got, want)
			}
		}
	})
}
