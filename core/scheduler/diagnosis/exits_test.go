package diagnosis

import (
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/status"
)

func TestDeaths_CountedByCause(t *testing.T) {
	c := newCluster(t, 6)
	for i, exit := range []state.WorkerExit{
		{Signal: "killed", OOM: true},
		{Signal: "killed"},
		{Signal: "killed"},
		{Signal: "killed", Reason: failure.Frozen},
	} {
		exit.Address = c.workers[i].Address
		c.apply(state.RemoveWorker{Address: exit.Address})
		c.apply(exit)
	}

	c.says("deaths", "4 processes died in the last 10 minutes (2 killed by a signal, 1 frozen, 1 out of memory)")
	c.apply(state.RemoveWorker{Address: "tcp://w4"})
	c.apply(state.RecordEvent{Type: status.WorkerDied, Text: "stored by an earlier release"})
	c.says("deaths", "6 processes died or disconnected", "1 disconnected", "1 of unknown cause")

	for range history.MaxEvents {
		c.apply(state.RecordEvent{Type: status.WorkerDied})
	}

	c.says("deaths", "at least 500 processes died")
	for _, prefix := range failure.Kinds() {
		if causeNames[prefix] == "" && prefix != failure.Replaced {
			t.Errorf("deaths of the kind %s have no name", prefix)
		}
	}
}

func TestDeaths_KillUsesLastMeasurement(t *testing.T) {
	for last, want := range map[int64]string{
		64 << 20:   "terminated by signal SIGKILL",
		1000 << 20: "terminated by signal SIGKILL, probably out of memory: the worker last used 0.98 GiB of 1.00 GiB",
	} {
		c := newCluster(t, 1)
		for _, c.workers[0].metrics.Memory = range []int64{1020 << 20, last} {
			c.wait(1)
		}

		c.apply(state.RemoveWorker{Address: "tcp://w0"})
		c.apply(state.WorkerExit{Address: "tcp://w0", Signal: "killed"})
		if r := c.says("deaths"); !strings.HasSuffix(r.Text, want) {
			t.Errorf("got %q, want the ending %q", r.Text, want)
		}
	}
}

func TestLeak_ReportsReplacementsAndPrefix(t *testing.T) {
	c := newCluster(t, 3)
	c.wait(1)

	for i, w := range c.workers[:2] {
		for range 7 {
			c.submit("leak", 1, work{seconds: 0.1, on: w.Name})
			c.wait(0.05)
			w.metrics.Memory += 35 << 20
			c.wait(1)
			c.submit("innocent", 1, work{seconds: 0.1, on: w.Name})
			c.wait(1)
		}

		c.apply(state.Retire{ID: int64(i + 1), Address: w.Address, Replaced: true, Timeout: time.Second})
		c.apply(state.RemoveWorker{Address: w.Address, Expected: true})
	}

	r := c.says("memory-leak", "probably leaking, which caused 2 worker replacements in the last 10 minutes",
		"worker w1 was replaced because 245 MiB of its memory were not results")
	if r.Level != status.Problem || !strings.HasSuffix(r.Text, "grew mostly while it ran leak") {
		t.Errorf("%+v", r)
	}

	c.expectAbsent("deaths")
	c.wait(601)
	c.expectAbsent("memory-leak")
}

func TestSchedulerRestart_OnlyUnplanned(t *testing.T) {
	c := newCluster(t, 1)
	c.apply(state.RecordEvent{Type: status.Recovered})
	c.wait(5)
	c.says("scheduler-restart", "the scheduler restarted after a clean stop 5s ago")
	c.expectOnly()

	for range 2 {
		c.apply(state.RecordEvent{Type: status.Recovered, Cause: history.Crashed})
		c.wait(5)
	}
	if r := c.says("scheduler-crash", "after a crash or kill 2 times in the last 10 minutes, most recently 5s ago"); r.Level != status.Problem {
		t.Errorf("%+v", r)
	}
}

func TestDeaths_GivenUpWorkerMayBeAlive(t *testing.T) {
	c := newCluster(t, 2)
	c.apply(state.RemoveWorker{Address: "tcp://w0", GivenUp: true})
	c.wait(300)
	c.says("deaths", "1 process died or disconnected", "worker w0 was lost")
}
