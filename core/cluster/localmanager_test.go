package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/worker"
)

// A worker may run for months while thousands of others come and go. Its exit must still
// appear in the next list.
func TestLocalManager_ForgetsReportedJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, workers := newFake(t, 0)
		workers.fail["bad"] = errors.New("crashed")
		m := newLocalManager(workers, "x", worker.StartOptions{})

		const others = 3 * maxFinishedJobs
		jobs := []clustermanager.Job{{ID: "first", Worker: "0"}}
		for i := range others {
			jobs = append(jobs, clustermanager.Job{ID: fmt.Sprint(i), Worker: "bad"})
		}

		if err := m.Submit(t.Context(), clustermanager.Pool{}, jobs); err != nil {
			t.Fatal(err)
		}

		synctest.Wait()
		abandoned, cancel := context.WithCancel(t.Context())

		cancel()
		if _, err := m.List(abandoned, ""); err == nil {
			t.Error("a list that nobody reads has no error")
		}
		checkJobs(t, m, others, 1)
		checkJobs(t, m, maxFinishedJobs, 1)

		if err := m.Cancel(t.Context(), "", []string{"first"}, time.Second); err != nil {
			t.Fatal(err)
		}

		synctest.Wait()
		checkJobs(t, m, maxFinishedJobs+1, 0)
		if err := m.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// checkJobs checks the number of finished and running jobs that List returns.
func checkJobs(t *testing.T, m *localManager, done, running int) {
	t.Helper()

	list, err := m.List(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}

	for _, j := range list {
		if j.State == clustermanager.Ended {
			done--
		} else {
			running--
		}
	}

	if done != 0 || running != 0 {
		t.Errorf("the list of %d jobs lacks %d that have ended and %d that run", len(list), done, running)
	}
}

// A cluster that scales adaptively for weeks goes through thousands of workers.
func TestClose_PromptAfterRepeatedScaling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, _ := newFake(t, 2)
		if err := c.start(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}

		for i := range 40 {
			for _, n := range []int{12 + i%3, 2} {
				if err := c.Scale(n); err != nil {
					t.Fatal(err)
				}
				if err := c.Settled(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}

		start := time.Now()
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if took := time.Since(start); took > 0 { // the fake workers exit instantly
			t.Errorf("the cluster took %v to end", took)
		}
	})
}
