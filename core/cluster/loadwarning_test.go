package cluster

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/state"
)

// failingLoads is a scheduler that cannot report its load once isFailing is set.
type failingLoads struct {
	*fakeScheduler
	err       error
	isFailing atomic.Bool
}

func (s *failingLoads) PoolLoads(ctx context.Context, pools []state.WorkerPool) ([]state.PoolLoad, error) {
	if s.isFailing.Load() {
		return nil, s.err
	}
	return s.fakeScheduler.PoolLoads(ctx, pools)
}

// gdask stop closes the scheduler before its cluster knows.
func TestScaleByLoad_WarnsUnlessTheSchedulerHasClosed(t *testing.T) {
	for failure, want := range map[error]bool{loop.ErrClosed: false, context.DeadlineExceeded: true} {
		var printed bytes.Buffer
		synctest.Test(t, func(t *testing.T) {
			o := LocalOptions{Workers: 1, Logger: hclog.New(&hclog.LoggerOptions{Output: &printed})}
			o, pools, err := o.withDefaults(machine.Capacity{Cores: 1})
			if err != nil {
				t.Fatal(err)
			}

			workers := newFakeWorkers()
			s := &failingLoads{fakeScheduler: &fakeScheduler{workers: workers}, err: failure}
			c := newCluster(o, pools, s, workers)
			c.base.managers = &fakeManager{}
			err = c.start(t.Context(), func() {})
			s.isFailing.Store(true)
			c.scaleByLoad()
			if err := errors.Join(err, c.Close()); err != nil {
				t.Fatal(err)
			}
		})

		if got := strings.Contains(printed.String(), "failed to get load"); got != want {
			t.Errorf("after %q, the log is %q", failure, printed.String())
		}
	}
}
