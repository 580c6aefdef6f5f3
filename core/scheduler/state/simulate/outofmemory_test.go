package simulate

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
	workerstate "github.com/gdask/gdask/sdk/worker/state"
)

// maxExcused is the number of out-of-memory deaths that the scheduler excuses per task.
const maxExcused = 10

func (n *worker) isAlone(t *workerstate.Task) bool { return t.Msg.Memory >= n.memoryLimit }

func (n *worker) reportAlone(started []*workerstate.Task) {
	for _, t := range started {
		if n.python && t.Msg.Memory != 0 {
			n.world.fail(t.Key, "%s is asked to reserve memory for %v, but cannot", n.name, t.Key)
		}
		if n.isAlone(t) {
			n.send(must(wire.NewRequest("gdask-started-alone", "run_id", t.Msg.RunID)), false)
		}
	}
}

func (r *taskRun) runOutOfMemory() {
	for _, other := range r.executor.running {
		if other.item != nil {
			r.executor.worker.world.itemOf(other.item.Task).crowded = true
		}
	}

	r.executor.worker.outOfMemory = true
	r.killWorker()
}

// reportOutOfMemory sends the supervisor's report, either before the worker is removed or
// soon afterward, and records which tasks the death may count against.
func (s *scheduler) reportOutOfMemory(ses *workerSession) {
	n := ses.worker
	s.world.stats.Lost++

	for _, k := range s.machine.Processing(n.address) {
		model := s.world.oracle.model(k)
		model.excused++
		if n.python || s.machine.CurrentRun(k).ID == ses.aloneRun || model.excused > maxExcused {
			model.deaths++
		}
	}

	report := state.WorkerExit{Address: n.address, Signal: "killed", OOM: true}
	if s.world.chance(50) {
		s.step(report, func() { s.session.Apply(report) })
	} else {
		s.after(s.world.between(0, 500*time.Millisecond), func() { s.apply(report) })
	}
}

// mayDelayError reports whether the scheduler may hold back a task's error until a supervisor has
// reported how its worker died. A retry can then overtake the error.
func (w *World) mayDelayError(model *taskModel) bool {
	hasNannies := w.scenario.outOfMemory || w.scenario.environments
	return hasNannies && model.anyAncestor(func(x *taskModel) bool { return x.deaths > 0 })
}
