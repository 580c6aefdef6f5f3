package session

import (
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

func TestSubmitRequest_ExpiresIfTaskWasRejected(t *testing.T) {
	h := newHarness(t, Config{})
	rejected, late := wire.StrKey("rejected"), wire.StrKey("late")
	h.Apply(state.RejectGraph{Client: "ann", Keys: []wire.Key{rejected}, Error: &wire.AdmissionError{Plugin: "policy"}})

	expired := map[wire.Key]bool{}
	for _, key := range []wire.Key{rejected, late} {
		put := func(caller coord.Caller) coord.Event {
			return coord.QueuePut{Caller: caller, Record: coord.Record{Key: key}}
		}
		h.SubmitRequest(coord.Caller{}, CoordinationRequest{Make: put, Key: key}, func(r coord.Reply) { expired[key] = r.TimedOut })
	}

	h.run(time.Second)
	if len(expired) > 0 {
		t.Errorf("expired while a resubmission could be in flight: %v", expired)
	}

	h.run(time.Minute)
	if len(expired) != 1 || !expired[rejected] {
		t.Errorf("expired = %v, want only the rejected task's request", expired)
	}
}
