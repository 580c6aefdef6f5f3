package pool

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

func TestPool_OutlastsOutage(t *testing.T) {
	w := newWorld(t, Settings{ListInterval: 5 * time.Second}, 1)
	calls := 0
	w.rejects = func() bool {
		calls++
		return true
	}
	w.apply(scaleTo(2))

	w.run(15 * time.Second)
	early := w.p.State()
	if !early.Rejected || !strings.Contains(early.WaitReason, "job submit limit; trying again") {
		t.Errorf("state %+v", early)
	}

	w.run(time.Hour)
	if reason := w.p.State().WaitReason; calls > 70 || len(w.warned) != 1 || reason != early.WaitReason {
		t.Errorf("%d submissions, warnings %q, reason %q", calls, w.warned, reason)
	}

	w.rejects = nil
	w.run(70 * time.Second)
	if s := w.p.State(); w.working() != "0 1" || s.Rejected || s.WaitReason != "" || s.StartProblem != "" {
		t.Errorf("after the outage: %+v", s)
	}
}

func TestPool_FillsSubmitLimit(t *testing.T) {
	w := newWorld(t, Settings{ListInterval: 5 * time.Second}, 1)
	w.rejects = func() bool {
		return len(slices.DeleteFunc(w.allJobs(), func(j *fakeJob) bool { return j.State == clustermanager.Ended })) >= 2
	}
	w.apply(scaleTo(10))
	w.run(10 * time.Minute)

	for range 10 {
		w.kill(clustermanager.TimeLimit)
		w.run(15 * time.Second)
		if got := w.working(); len(strings.Fields(got)) != 2 {
			t.Fatalf("workers %q, want 2\n%s", got, w)
		}
	}

	w.apply(Scale{Target: scaleTo(2).Target, Automatic: true})
	w.run(time.Minute)
	if s := w.p.State(); len(s.Workers) != 2 || s.StartProblem != "" {
		t.Errorf("within the limit: %+v", s)
	}
}

func TestPool_ShortJobsDoNotPause(t *testing.T) {
	for _, cause := range []clustermanager.Cause{clustermanager.Preempted, clustermanager.TimeLimit} {
		w := newWorld(t, Settings{ListInterval: time.Second}, 1)
		w.apply(scaleTo(1))
		for range 10 {
			w.run(20 * time.Second)
			w.kill(cause)
		}
		if len(w.jobs) != 10 {
			t.Errorf("%s: %d jobs, state %+v", cause, len(w.jobs), w.p.State())
		}
	}
}

func TestPool_ReviveAllowsLimitedAttempts(t *testing.T) {
	w := newWorld(t, Settings{ListInterval: time.Second}, 1)
	w.startFails = true
	w.apply(scaleTo(1))
	w.run(time.Hour)

	w.apply(Revive{Count: 1})
	w.run(time.Hour)
	if s := w.p.State(); len(w.jobs) != 2*maxFailures || !s.Paused || !strings.Contains(s.WaitReason, "the last line") {
		t.Errorf("%d jobs, state %+v", len(w.jobs), s)
	}
}

func TestPool_ReportsEarlyReplacementAsTimeLimit(t *testing.T) {
	w := newWorld(t, Settings{TimeLimit: time.Hour, ListInterval: 5 * time.Second}, 1)
	w.apply(scaleTo(1))
	w.run(time.Hour)
	if len(w.reports) != 1 || w.reports[0].Job.Cause != clustermanager.TimeLimit {
		t.Errorf("reports %+v", w.reports)
	}
}

func TestWaitReason_QueuedJob(t *testing.T) {
	p := New(Settings{ListInterval: time.Second})
	now := time.Unix(1e9, 0)
	p.Apply(now, scaleTo(1))
	p.Apply(now, Submitted{})

	for _, want := range []string{"", "waiting in the queue: Priority"} {
		p.Apply(now, Listed{Jobs: []clustermanager.JobStatus{{ID: "job-1", State: clustermanager.Queued, Reason: "Priority"}}})
		if got := p.State().WaitReason; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		now = now.Add(briefQueueTime)
	}
}

func TestPool_OutlastsFailedStartsOnceItHasRun(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		w := newWorld(t, remoteSettings(), 1)
		w.apply(scaleTo(1))
		w.run(time.Minute)

		w.startFails = true
		w.kill(clustermanager.NodeLost)
		w.run(10 * time.Second)
		if restarts {
			w.sync()
			w.restart(w.synced)
		}

		w.run(time.Hour)
		s := w.p.State()
		isExplained := strings.Contains(s.WaitReason, "trying again in 2m") && strings.Contains(s.WaitReason, "the last line")
		if s.Paused || !s.BackingOff || !isExplained || len(w.jobs) > 40 {
			t.Errorf("restarts %v: %d jobs, state %+v", restarts, len(w.jobs), s)
		}

		w.startFails = false
		w.run(replaceBackoff.Max + 15*time.Second)
		if s := w.p.State(); w.working() != "0" || s.BackingOff || s.WaitReason != "" || s.StartProblem != "" {
			t.Errorf("restarts %v: after the outage: %+v", restarts, s)
		}
	}
}

func TestPool_LateJoinEndsPause(t *testing.T) {
	w := newWorld(t, Settings{ListInterval: time.Second}, 1)
	w.starts = time.Minute // the job on the healthy node
	w.apply(scaleTo(1))
	w.run(5 * time.Second)

	w.starts = time.Second
	w.startFails = true
	w.apply(scaleTo(2))
	w.run(40 * time.Second)
	if s := w.p.State(); !s.Paused {
		t.Fatalf("before the first worker: %+v", s)
	}

	w.startFails = false
	w.run(time.Minute)
	if s := w.p.State(); w.working() != "0 1" || s.Paused || s.StartProblem != "" {
		t.Errorf("after the first worker: %+v", s)
	}
}
