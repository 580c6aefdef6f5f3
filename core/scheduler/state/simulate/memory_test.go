package simulate

import (
	"time"

	workerstate "github.com/gdask/gdask/sdk/worker/state"
)

// processLimit is the memory limit of a worker process, in bytes.
const processLimit = int64(100_000)

// sampleMemory reports the worker's process memory to the state machine.
func (n *worker) sampleMemory(collected time.Duration) {
	if n.dead {
		return
	}

	managed := n.machine.Stats().Managed
	size := managed + int64(n.world.rng.IntN(int(processLimit)))
	if n.world.faultsStopped {
		size = 0
	}
	n.apply(&workerstate.MemorySample{Now: n.world.now, Process: size, Status: n.status, Collected: collected})
}

func memoryPressureLimits() workerstate.MemoryLimits {
	return workerstate.MemoryLimits{
		Target: processLimit / 2,
		Spill:  processLimit * 7 / 10,
		Floor:  processLimit * 6 / 10,
		Pause:  processLimit * 8 / 10,
		Resume: processLimit * 8 / 10,
	}
}

// applyMemoryOrders pauses or resumes the worker and collects garbage, as instructed by
// its state machine.
func (n *worker) applyMemoryOrders(o workerstate.MemoryOrders) {
	if o.Status != "" && (n.status == "running" || n.status == "paused") {
		n.setStatus(o.Status)
	}
	if o.Collect {
		took := n.world.between(time.Millisecond, 30*time.Millisecond)
		n.world.after(took, func() { n.post(func() { n.sampleMemory(took) }) })
	}
}

// watchMemory samples the process memory periodically.
func (n *worker) watchMemory() {
	if n.dead {
		return
	}
	n.post(func() { n.sampleMemory(0) })
	n.world.afterInBackground(n.world.between(20*time.Millisecond, 200*time.Millisecond), n.watchMemory)
}

// file represents a value that was spilled to disk.
type file struct {
	value uint64
	lost  bool // reads fail
}

// spill writes a value to disk. The write occasionally fails.
func (n *worker) spill(s workerstate.Spill) {
	n.world.after(n.world.between(0, 20*time.Millisecond), func() {
		n.post(func() {
			v, ok := n.world.orCommandResult(s.Key, s.Data).(uint64)
			if h, hosted := s.Data.(*hostedValue); hosted {
				if h.host.ended {
					n.apply([]workerstate.Lost{{Key: s.Key, From: h}})
					n.apply(&workerstate.SpillFailed{Spill: s, Permanent: true})
					return
				}

				// The writer holds on to the value even if it is freed in the meantime.
				v = h.value
				ok = true
			}

			switch {
			case !ok:
				n.world.fail(s.Key, "%s spills %v, whose value is a %T", n.name, s.Key, s.Data)
			case n.world.chance(5):
				n.apply(&workerstate.SpillFailed{Spill: s, Permanent: n.world.chance(30)})
			default:
				lost := n.world.Faults > 0 && !n.world.faultsStopped && n.world.chance(3)
				n.apply(&workerstate.Spilled{Spill: s, Data: &file{v, lost}, DiskBytes: 1 + s.Nbytes/2})
			}
		})
	})
}

// value returns a task's value, reading it from disk if it was spilled.
func (n *worker) value(t *workerstate.Task) (v uint64, ok bool) {
	switch x := n.world.orCommandResult(t.Key, t.Data).(type) {
	case uint64:
		return x, true
	case *file:
		return x.value, !x.lost
	case *hostedValue:
		return n.readHosted(x, t.Key)
	}

	n.world.fail(t.Key, "%s has a %T as the value of %v", n.name, t.Data, t.Key)
	return 0, false
}

// readInputs reads the input values, unspilling any that are on disk. Unreadable inputs
// are reported when the run completes.
func (r *taskRun) readInputs(inputs []*workerstate.Task) {
	n := r.executor.worker
	for _, in := range inputs {
		v, ok := n.value(in)
		if !ok {
			r.lost = append(r.lost, workerstate.Lost{Key: in.Key, From: in.Data})
			continue
		}

		r.inputs = append(r.inputs, v)
		n.machine.MarkUsed(in)

		if f, onDisk := in.Data.(*file); onDisk {
			n.world.after(n.world.between(0, time.Millisecond), func() {
				n.post(func() { n.apply(&workerstate.Unspilled{Key: in.Key, From: f, Data: f.value}) })
			})
		}
	}
}
