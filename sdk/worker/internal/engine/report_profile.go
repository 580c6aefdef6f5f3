package engine

import (
	"context"
	"time"

	"github.com/gdask/gdask/sdk/helper/profile"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/taskprofile"
	"github.com/gdask/gdask/sdk/worker/state"
)

// profileInterval returns the minimum interval between profile samples, or 0 if profiling
// is disabled.
func (w *Worker) profileInterval() time.Duration {
	if w.settings.Tuning.NoProfiles {
		return 0
	}
	return w.settings.Tuning.ProfileInterval
}

// profileTasks samples the tasks in this process until the worker stops.
func (w *Worker) profileTasks() {
	interval := w.profileInterval()
	if interval <= 0 {
		return
	}

	var stats *state.Stats
	taskprofile.Repeat(w.ctx, func() time.Duration {
		stats = w.sleepWhileIdle(stats)
		return w.settings.Process.sampleTasks(interval)
	})
}

// sampleTasks takes one sample of every worker's tasks and returns the delay until the
// next sample.
func (p *Process) sampleTasks(interval time.Duration) time.Duration {
	p.mu.Lock()
	recorders := make([]*taskprofile.Recorder, 0, len(p.workers))
	for w := range p.workers {
		if !w.settings.Tuning.NoProfiles {
			recorders = append(recorders, w.profile)
		}
	}
	p.mu.Unlock()

	return p.sampler.Sample(interval, recorders)
}

// handleProfile returns the combined profile of the tasks in this process and in program hosts.
func (w *Worker) handleProfile(request wire.Opaque) *profile.Tree {
	sum := w.profile.HandleProfile(request)

	ctx, cancel := context.WithTimeout(w.ctx, callStackTimeout)
	defer cancel()

	for _, reply := range w.programs.RequestAll(ctx, programhost.OpProfile, request) {
		var tree *profile.Tree
		if reply.Err == nil {
			tree, reply.Err = profile.Decode(reply.Body)
		}
		if reply.Err != nil {
			w.logs.Debug("failed to get profile from program host", "program", reply.Program, "error", reply.Err)
			continue
		}
		sum.Add(tree)
	}

	return sum
}
