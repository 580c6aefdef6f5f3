package scheduler

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestRegisterWorker_WaitsForProofOfHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		const address = "tcp://127.0.0.1:1001"
		holder := newWorker(t, s, address, 1)

		// ask returns what tells a worker to wait, for as long as it is present and unchanged.
		ask := func(serverID string) any {
			<-time.After(time.Second) // on the fake clock, so that each message has another time
			_, reply := register(t, s, &wire.RegisterWorker{
				Address:  "tcp://127.0.0.1:1002",
				Name:     wire.StringOpaque("name of " + address),
				NThreads: 1,
				ServerID: serverID,
			})
			if reply["status"] != "error" {
				t.Fatalf("%s was not rejected: %v", serverID, reply)
			}
			return reply["gdask_holder_last_seen"]
		}

		waits := ask("first")
		probe := next[*wire.StealRequest](holder)
		holder.send(&wire.KeepAlive{})
		if got := ask("first"); waits == nil || got != waits {
			t.Fatalf("a late message changed %v to %v", waits, got)
		}

		// The answer says nothing about the time after the second worker's rejection.
		ask("second")
		holder.send(&wire.StealResponse{Key: probe.Key, StimulusID: probe.StimulusID})
		if got := ask("second"); got != waits {
			t.Errorf("the answer to an earlier probe changed %v to %v", waits, got)
		}
		if got := ask("first"); got != nil {
			t.Errorf("the holder has answered, but the worker is told to wait: %v", got)
		}
	})
}
