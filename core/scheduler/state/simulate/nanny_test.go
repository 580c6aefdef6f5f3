package simulate

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
)

const (
	restartDelay    = 200 * time.Millisecond // for a successor to start
	retryDelay      = 200 * time.Millisecond // between a nanny's attempts to reach the scheduler
	joinTimeout     = time.Minute            // for an early successor
	handOverTimeout = 30 * time.Second       // as in package requests/workers
)

// nanny holds what a worker shares with its successors.
type nanny struct {
	downloadEnds map[string]time.Duration // when each environment is in the host's cache; set when its download begins
}

// replacement imitates what a nanny does for a switch; see plugins/replacement.go.
type replacement struct {
	world     *World
	old       *worker
	binding   string
	successor *worker // set early if no other worker can take the results
}

// beginSwitch handles wire.SwitchEnvironment.
func (n *worker) beginSwitch(binding string) {
	w := n.world
	if n.process.switching || w.misbehaves(5) { // the request is ignored
		return
	}
	n.process.switching = true

	r := &replacement{world: w, old: n, binding: binding}
	n.download(binding, func() {
		if w.misbehaves(10) {
			r.reportFailure()
			return
		}
		r.provokeFault(n)
		r.handOver()
	})
}

// provokeFault often adds a fault now, since few of the planned ones would hit a switch.
func (r *replacement) provokeFault(n *worker) {
	w := r.world
	if !w.misbehaves(40) {
		return
	}

	w.after(w.between(0, 20*time.Millisecond)<<w.rng.IntN(5), func() {
		if w.faultsStopped {
			return
		}

		w.stats.Faults++
		switch w.rng.IntN(5) {
		case 0:
			w.scheduler.crashAt = w.stats.Events
		case 1:
			n.disconnect(false)
		default:
			w.injectFault(n)
		}
	})
}

// request calls do on the scheduler, once the nanny can reach it.
func (r *replacement) request(do func()) {
	w := r.world
	w.after(w.delay(), func() {
		r.old.route.up.pass(func() { w.scheduler.process.pass(do) })
	})
}

// respond is the reverse of request.
func (r *replacement) respond(do func()) {
	r.world.after(r.world.delay(), func() { r.old.route.down.pass(do) })
}

func (r *replacement) handOver() {
	w := r.world
	s := w.scheduler
	retire := state.Retire{Address: r.old.address, Timeout: handOverTimeout, WhileCopying: true, Replaced: true, Binding: r.binding}

	r.request(func() {
		s.drain(retire, func(result state.OperationResult) {
			losses := s.losses
			r.respond(func() { r.handedOver(result.Status, losses) })
		})
	})
}

// handedOver handles the response to handOver. losses is scheduler.losses at the time of that response.
func (r *replacement) handedOver(status string, losses int) {
	w := r.world
	resultsRemain := status == state.OperationNoRecipients || status == state.OperationTimeout

	switch {
	case r.old.dead: // an early successor takes its place
	case status == interrupted:
		w.after(retryDelay, r.handOver)
	case status == state.OperationOK:
		if w.scheduler.losses == losses {
			w.scheduler.checkIdle(r.old)
		}
		r.old.post(r.restart)
	case resultsRemain && r.successor == nil:
		r.startSuccessor()
		r.awaitSuccessor(w.now + joinTimeout)
	default:
		r.cancel()
	}
}

func (r *replacement) startSuccessor() {
	w := r.world
	old := r.old
	r.successor = w.startWorkerWith(restartDelay, func(n *worker) {
		n.host = old.host
		n.address = "tcp://" + old.host + ":" + n.name[1:] + "0"
		n.route = old.route
		n.nanny = old.nanny
		n.clusterName = old.clusterName
		n.threads = old.threads
		n.resources = old.resources
		n.runtimes = old.runtimes
		n.python = false
		n.process = pythonProcess{binding: r.binding, boundAt: w.now + restartDelay}
	})
	w.after(restartDelay, func() { r.provokeFault(pickOne(w, old, r.successor)) })
}

func (r *replacement) awaitSuccessor(deadline time.Duration) {
	w := r.world
	switch {
	case r.old.dead:
	case r.successor.dead || w.now > deadline:
		r.cancel()
	case r.successor.status == "init":
		w.after(10*time.Millisecond, func() { r.awaitSuccessor(deadline) })
	case w.misbehaves(20): // it fails after some results have moved
		r.request(func() {
			retire := state.Retire{Address: r.old.address, Timeout: time.Millisecond, Replaced: true, Binding: r.binding}
			w.scheduler.drain(retire, func(state.OperationResult) { r.respond(r.cancel) })
		})
	default:
		r.handOver()
	}
}

// restart stops the old worker, and starts its successor unless that is running.
func (r *replacement) restart() {
	w := r.world
	old := r.old
	w.stats.Switches++
	w.shortestBinding = min(w.shortestBinding, w.now-old.process.boundAt)
	old.replaced = true

	old.closeAndFlush(func() {
		switch {
		case r.successor != nil || old.vanished:
		case w.misbehaves(10): // the successor never comes
			w.startWorker(w.between(0, 10*time.Second))
		default:
			r.startSuccessor()
		}
	})
}

// closeAndFlush is like close, but exits only after the messages sent so far have arrived.
func (n *worker) closeAndFlush(then func()) {
	w := n.world
	n.setStatus("closing")

	flushed := w.now
	if n.link != nil {
		flushed = max(flushed, n.link.up.last)
	}
	w.after(flushed-w.now, func() {
		n.kill(false)
		then()
	})
}

// cancel returns the old worker to service.
func (r *replacement) cancel() {
	r.request(func() {
		r.world.scheduler.apply(state.CancelReplacement{Address: r.old.address})
		r.respond(r.discardSuccessor)
	})
}

// discardSuccessor stops an early successor. It drains like any worker, and so returns the results that it has taken.
func (r *replacement) discardSuccessor() {
	n := r.successor
	if n == nil || n.dead || r.old.dead {
		r.reportFailure()
		return
	}

	n.replaced = true
	stop := func() { n.closeAndFlush(r.reportFailure) }
	r.request(func() {
		r.world.scheduler.drain(state.Retire{Address: n.address, Timeout: handOverTimeout, Leaves: true},
			func(state.OperationResult) { r.respond(stop) })
	})
}

func (r *replacement) reportFailure() {
	r.old.post(func() {
		r.old.process.switching = false
		r.old.reportBinding(state.ReportBinding{SwitchFailure: "simulated"})
	})
}

// checkIdle verifies that stopping a worker costs nothing.
func (s *scheduler) checkIdle(n *worker) {
	if running := s.machine.Processing(n.address); len(running) > 0 {
		s.world.fail(running[0], "%s is replaced while it runs %v", n.name, running[0])
	}
	s.checkNoOnlyCopy(n.address, "is replaced")
}

func pickOne[T any](w *World, choices ...T) T { return choices[w.rng.IntN(len(choices))] }
