package simulate

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
	workerstate "github.com/gdask/gdask/sdk/worker/state"
)

// programHost simulates the subprocess in which a worker runs another program's
// functions. It holds their results.
type programHost struct{ ended bool }

// hostedValue is a result held by a program host.
type hostedValue struct {
	value uint64
	host  *programHost
	freed bool
}

// result wraps the value of a run for the state machine.
func (n *worker) result(v uint64) *workerstate.Done {
	if n.program == nil {
		return &workerstate.Done{Data: v}
	}
	return &workerstate.Done{Data: &hostedValue{value: v, host: n.program}, Hosted: true}
}

// readHosted returns the value if its host still holds it.
func (n *worker) readHosted(v *hostedValue, k wire.Key) (uint64, bool) {
	if v.freed {
		n.world.fail(k, "%s needs the value of %v, which it has freed in its program host", n.name, k)
	}
	return v.value, !v.host.ended
}

// free releases values that the state machine no longer needs.
func (n *worker) free(values []any) {
	for _, v := range values {
		h, ok := v.(*hostedValue)
		if !ok || h.freed {
			n.world.fail("", "%s frees %v, which is not in a program host", n.name, v)
			continue
		}
		h.freed = true
	}
}

// killProgram kills the worker's program host and starts a new one. Its results are lost
// and its runs are restarted.
func (n *worker) killProgram() {
	if n.dead || n.program == nil {
		return
	}

	n.world.record(n.name, " loses its program host", "")
	n.program.ended = true
	n.program = &programHost{}

	for _, r := range append([]*taskRun(nil), n.executor.running...) {
		if r.hasLeft || r.client != nil {
			r.finish(&workerstate.Done{Reschedule: true})
			continue
		}
		r.ended = true
		n.executor.remove(r)
		n.apply(&workerstate.Revoked{Key: r.model.key})
	}

	n.world.after(n.world.between(0, 10*time.Millisecond), func() { n.post(n.reportLostValues) })
}

// reportLostValues notifies the state machine of values whose program host has exited.
func (n *worker) reportLostValues() {
	for _, k := range n.held() {
		t := n.machine.Task(k.Key)
		if h, ok := t.Data.(*hostedValue); ok && h.host.ended {
			n.apply([]workerstate.Lost{{Key: t.Key, From: h}})
		}
	}
}
