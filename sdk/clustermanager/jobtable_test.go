package clustermanager

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// fakeJob stops on request, unless it is stubborn.
type fakeJob struct {
	status   JobStatus
	stubborn bool
	done     chan struct{}
	calls    []string
}

func newFakeJob(stubborn bool) *fakeJob {
	return &fakeJob{status: JobStatus{State: Running}, stubborn: stubborn, done: make(chan struct{})}
}

func (j *fakeJob) end(reason Cause) {
	if j.status.State != Ended {
		j.status = JobStatus{State: Ended, Cause: reason}
		close(j.done)
	}
}

func (j *fakeJob) Status() JobStatus { return j.status }

func (j *fakeJob) End(reason Cause, grace time.Duration) {
	j.calls = append(j.calls, fmt.Sprintf("%s within %v", reason, grace))
	if !j.stubborn {
		j.end(reason)
	}
}

func (j *fakeJob) Kill() {
	j.calls = append(j.calls, "killed")
	j.end(Cancelled)
}
func (j *fakeJob) LastLines() []string   { return []string{"one", "two", "three"} }
func (j *fakeJob) Done() <-chan struct{} { return j.done }

func TestJobTable_PerPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table JobTable[*fakeJob]
		started := map[string]*fakeJob{}
		start := func(j Job) (*fakeJob, error) {
			if started[j.ID] != nil {
				t.Errorf("%s is started twice", j.ID)
			}
			started[j.ID] = newFakeJob(false)
			return started[j.ID], nil
		}
		for range 2 { // the second call simulates a retry after a lost response
			if err := table.Start("p", []Job{{ID: "1"}, {ID: "2"}}, start); err != nil {
				t.Fatal(err)
			}
		}

		if err := table.Start("other", []Job{{ID: "3"}}, start); err != nil {
			t.Fatal(err)
		}

		check := func(want ...string) {
			t.Helper()

			list, err := table.List(t.Context(), "p")
			var got []string
			for _, j := range list {
				got = append(got, fmt.Sprint(j.ID, " ", j.State))
			}

			slices.Sort(got)
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("got %q, %v, want %q", got, err, want)
			}
		}

		check("1 running", "2 running")
		if err := table.Cancel(t.Context(), "p", []string{"1", "3"}, time.Second); err != nil || len(started["3"].calls) > 0 {
			t.Errorf("cancel: %v; the job of another pool got %v", err, started["3"].calls)
		}

		if err := table.Start("p", nil, start); err != nil {
			t.Fatal(err)
		}

		<-time.After(2 * jobRetention) // the retention period starts only once List reports the job
		check("1 ended", "2 running")
		if lines, err := table.Logs(t.Context(), "p", "1", 2); err != nil || !slices.Equal(lines, []string{"two", "three"}) {
			t.Errorf("logs: %q, %v", lines, err)
		}

		<-time.After(jobRetention + time.Second)
		check("2 running")
		if _, err := table.Logs(t.Context(), "p", "1", 2); err == nil ||
			!strings.Contains(err.Error(), "finished more than 10m0s ago") {
			t.Errorf("logs of a job that is forgotten: %v", err)
		}
	})
}

func TestJobTable_CloseStopsJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table JobTable[*fakeJob]
		obeys, ignores := newFakeJob(false), newFakeJob(true)
		for id, job := range map[string]*fakeJob{"1": obeys, "2": ignores} {
			if err := table.Start("p", []Job{{ID: id}}, func(Job) (*fakeJob, error) { return job, nil }); err != nil {
				t.Fatal(err)
			}
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		if err := table.Close(ctx); err != nil {
			t.Error(err)
		}
		if got := fmt.Sprint(obeys.calls, ignores.calls); got != "[cancelled within 30s] [cancelled within 30s killed]" {
			t.Errorf("got %s", got)
		}

		err := table.Start("p", []Job{{ID: "3"}}, func(Job) (*fakeJob, error) { return nil, errors.New("started") })
		if err == nil || !strings.Contains(err.Error(), "closed") {
			t.Errorf("after the end: %v", err)
		}
	})
}
