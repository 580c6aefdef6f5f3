//go:build unix

package cluster

import (
	"context"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/helper/wait"
)

var processID = gdask.Func[int]("clustertest.processID", os.Getpid)

func TestStatus_RestartCounts(t *testing.T) {
	mainCalled.Store(true)
	t.Cleanup(func() { mainCalled.Store(false) })

	ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(2*time.Minute))
	defer cancel()

	c, err := gdask.NewClient(ctx, withProfile(LocalOptions{Workers: 1, Scheduler: scheduler.Options{DashboardAddress: "none"}}))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()

	for deaths := range 3 {
		s, err := c.Admin().Status(ctx)
		if err != nil {
			t.Fatal(err)
		}

		for len(s.Workers) != 1 || s.Workers[0].Restarts < deaths { // not rejoined yet
			if err := wait.Sleep(ctx, 10*time.Millisecond); err != nil {
				t.Fatal(err)
			}
			if s, err = c.Admin().Status(ctx); err != nil {
				t.Fatal(err)
			}
		}

		w := s.Workers[0]
		if w.Restarts != deaths || s.Exits.Count != deaths || len(s.Exits.Latest) != deaths {
			t.Fatalf("after %d deaths: %+v, %+v", deaths, w, s.Exits)
		}
		if deaths > 0 && (w.LastExit == nil || w.LastExit.Reason != "killed" ||
			w.LastExit.Cause != "terminated by signal SIGKILL" || w.LastExit.Worker != w.Name) {
			t.Fatalf("the last end is %+v", w.LastExit)
		}

		if deaths == 2 {
			return
		}

		pid, err := processID.Submit(c).Result(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
	}
}
