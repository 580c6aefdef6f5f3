package simulate

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
	workerstate "github.com/gdask/gdask/sdk/worker/state"
)

// maxExcused is the number of out-of-memory deaths that the scheduler excuses per task.
const maxExcused = 10

// startedAlone is a worker's report that it reserved all of its memory for a run.
type startedAlone struct {
	wire.UnknownMsg
	run int64
}

// limitMemory completes a registration in a world where workers run out of memory.
func (n *worker) limitMemory(e *state.AddWorker) {
	if n.world.scenario.outOfMemory {
		e.MemoryLimit, e.RunsAlone, e.Nanny = n.memoryLimit, !n.python, "nanny-"+n.name
	}
}

func (n *worker) isAlone(t *workerstate.Task) bool { return t.Msg.Memory >= n.memoryLimit }

func (n *worker) reportAlone(started []*workerstate.Task) {
	for _, t := range started {
		if n.python && t.Msg.Memory != 0 {
			n.world.fail(t.Key, "%s is asked to reserve memory for %v, but cannot", n.name, t.Key)
		}
		if n.isAlone(t) {
			n.send(&startedAlone{wire.UnknownMsg{Name: "started-alone"}, t.Msg.RunID}, false)
		}
	}
}

func (r *taskRun) runOutOfMemory() {
	r.executor.worker.outOfMemory = true
	r.killWorker()
}

// reportOutOfMemory sends the supervisor's report, either before the worker is removed or
// soon afterward, and records which tasks the death may count against.
func (s *scheduler) reportOutOfMemory(ses *session) {
	n := ses.worker
	s.world.stats.Lost++
	for _, k := range s.machine.Processing(n.address) {
		model := s.world.oracle.tasks[k]
		if model.excused++; n.python || s.machine.CurrentRun(k).ID == ses.aloneRun || model.excused > maxExcused {
			model.deaths++
		}
	}
	report := state.WorkerExit{Address: n.address, Signal: "killed", OOM: true}
	if s.world.chance(50) {
		s.handle(report)
	} else {
		s.world.after(s.world.between(0, 500*time.Millisecond), func() { s.apply(report) })
	}
}
