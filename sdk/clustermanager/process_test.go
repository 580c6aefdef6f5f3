//go:build unix

package clustermanager

import (
	"os"
	"strings"
	"testing"
	"time"
)

// testTimeout is the timeout for every wait in these tests.
const testTimeout = time.Minute

// printed receives process output, one value per write.
type printed chan string

func (p printed) Write(text []byte) (int, error) {
	p <- string(text)
	return len(text), nil
}

func awaitProcess(t *testing.T, p *Process) JobStatus {
	t.Helper()

	select {
	case <-p.Done():
	case <-time.After(testTimeout):
		p.Kill()
		t.Fatal("the process has not ended")
	}
	return p.Status()
}

func TestProcess_ExitCauses(t *testing.T) {
	host, _ := os.Hostname()
	for name, c := range map[string]struct {
		script string
		limit  time.Duration
		end    bool
		want   JobStatus
	}{
		"succeeds":       {"exit 0", 0, false, JobStatus{Cause: Succeeded, Reason: "exit code 0"}},
		"fails":          {"exit 3", 0, false, JobStatus{Cause: Failed, Reason: "exit code 3", ExitCode: 3}},
		"is killed":      {"kill -9 $$", 0, false, JobStatus{Cause: Failed, Reason: "signal: killed", ExitCode: -1}},
		"takes too long": {"exec sleep 1000", time.Millisecond, false, JobStatus{Cause: TimeLimit, Reason: "signal: terminated"}},
		"is cancelled":   {"exec sleep 1000", 0, true, JobStatus{Cause: Cancelled, Reason: "signal: terminated"}},
		"does not obey":  {"trap '' TERM; echo ready; while :; do sleep 1; done", 0, true, JobStatus{Cause: Cancelled, Reason: "signal: killed"}},
	} {
		t.Run(name, func(t *testing.T) {
			out := make(printed, 10)
			p, err := StartProcess(Pool{Command: []string{"/bin/sh", "-c", c.script}, TimeLimit: c.limit}, Job{ID: "1"}, out)
			if err != nil {
				t.Fatal(err)
			}
			if strings.Contains(c.script, "ready") {
				<-out
			}

			if c.end {
				p.End(Cancelled, testTimeout)
				if strings.Contains(c.script, "trap") {
					p.End(Preempted, time.Millisecond) // shorten the grace period
				}
			}

			got := awaitProcess(t, p)
			p.End(Preempted, 0) // too late
			if got.Pid == 0 || got.Deadline.IsZero() != (c.limit == 0) || got != p.Status() {
				t.Errorf("got %+v", got)
			}

			c.want.State = Ended
			c.want.Host = host
			c.want.Pid = got.Pid

			c.want.Deadline = got.Deadline
			if got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}

func TestProcess_PoolAndJobEnvironment(t *testing.T) {
	out := make(printed, 10)
	pool := Pool{Command: []string{"/bin/sh", "-c", "echo $A $B $PATH"}, Env: map[string]string{"A": "pool", "B": "pool"}}
	p, err := StartProcess(pool, Job{ID: "1", Worker: "one", Env: map[string]string{"B": "job"}}, out)
	if err != nil {
		t.Fatal(err)
	}

	awaitProcess(t, p)
	if want := "worker one: pool job " + os.Getenv("PATH") + "\n"; len(out) != 1 || <-out != want {
		t.Errorf("printed something else than %q", want)
	}
	if _, err := StartProcess(Pool{ID: "p"}, Job{ID: "1"}, out); err == nil {
		t.Error("a pool without a command is accepted")
	}
}
