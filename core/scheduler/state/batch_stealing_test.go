package state

import (
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestStealing_NewWorkerTakesWaitingBatchTask(t *testing.T) {
	m := New(DefaultConfig())
	now := time.Unix(1e9, 0)
	join := func(name string) {
		w := AddWorker{Address: name, Name: name, NThreads: 1, Status: "running", Capabilities: Capabilities{RunsBatches: true}}
		w.Runtimes = []string{"command"}
		m.Apply(now, w)
	}

	// The worker of the second group has much more work, which the new worker cannot take.
	groups := []string{GroupName([32]byte{1}), GroupName([32]byte{2})}
	for i, prefix := range []string{"short", "long"} {
		join(groups[i])
		waiting := wire.TaskDef{Key: wire.StrKey(prefix + "-1"), Runtime: "command", Order: 1}
		running := wire.TaskDef{Key: wire.StrKey(prefix + "-2"), Runtime: "command", Order: 2}
		m.Apply(now, AddBatchTasks{
			Client: prefix,
			Group:  groups[i],
			Tasks:  []wire.TaskDef{waiting, running},
			Items:  []*wire.BatchItem{{Attempt: 1}, {Attempt: 1}},
		})

		executing := []KeyDuration{{Key: running.Key, Seconds: float64(10 + 1000*i)}}
		m.Apply(now, Heartbeat{Address: groups[i], Executing: executing})
	}

	join(groups[0] + "-new")
	m.Apply(now.Add(time.Second), Tick{})
	if len(m.stealing.inFlight) != 1 || !m.tasks.Get(wire.StrKey("short-1")).is(flagStealing) {
		t.Errorf("the waiting task is not being moved; requests: %v", m.stealing.inFlight)
	}
}
