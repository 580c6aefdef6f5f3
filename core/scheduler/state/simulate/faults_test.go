package simulate

import (
	"slices"
	"time"
)

// planFaults schedules the faults at random times within Span.
func (w *World) planFaults() {
	if w.scenario.harmlessOutages {
		w.after(w.between(0, 2*time.Second), w.injectHarmlessOutages)
		return
	}

	if w.scenario.brokenLink && w.Workers > 1 {
		w.cutPeers(w.workers[0], w.workers[1], forever)
	}

	for range w.Faults {
		w.afterInBackground(w.between(0, w.Span), func() {
			if !w.faultsStopped {
				w.stats.Faults++
				w.injectFault(pickOne(w, w.workers...))
			}
		})
	}
}

// injectFault injects one fault or operator action. If it concerns a worker, that is n.
func (w *World) injectFault(n *worker) {
	c := w.currentClient(w.clients[w.rng.IntN(len(w.clients))])
	slow := w.chance(30) // the scheduler takes seconds to notice a lost connection
	switch x := w.rng.IntN(110); {
	case w.scenario.outages && w.chance(60):
		w.injectOutage(n, c)
	case x >= 100:
		w.scheduler.planCrash()
	case x < 14:
		n.disconnect(slow)
	case x < 28 && !n.dead:
		n.kill(slow)
		w.startWorker(w.between(0, 2*time.Second))
	case x < 42:
		n.freeze(w.freezeTime())
	case x < 46:
		n.post(n.killProgram)
	case x < 52:
		n.pause(w.between(0, 3*time.Second))
	case x < 58 && slices.Contains(n.runtimes, "rare"):
		n.post(n.withdrawRuntime)
	case x < 58:
		w.startWorker(0)
	case x < 68:
		w.scheduler.process.pass(func() { w.scheduler.retire(n, w.chance(50)) })
	case x < 78:
		c.disconnect(slow)
	case x < 82:
		c.freeze(w.freezeTime())
	case x < 87:
		w.replaceClient(c)
	case x < 89 && w.chance(20):
		w.scheduler.process.pass(w.restartCluster)
	case x < 97:
		w.scheduler.process.pass(w.scheduler.replicateOrRebalance)
	default:
		w.scheduler.process.pass(w.scheduler.changeRestrictions)
	}
}

// withdrawRuntime gives up the rare runtime. The request has its own connection, so it may
// overtake the worker's stream or reach the scheduler in another session.
func (n *worker) withdrawRuntime() {
	n.runtimes = []string{goRuntime}

	n.world.scheduler.after(n.world.between(0, 10*time.Millisecond), func() {
		s := n.world.scheduler
		s.flush()
		if ses := s.sessions[n.address]; ses != nil {
			s.do(n.name+" withdraws a runtime", func() { s.session.WithdrawRuntime(ses.registered, "rare", "simulated") })
			ses.withdrew = true
		}
	})
}

// pause pauses the worker for d.
func (n *worker) pause(d time.Duration) {
	n.post(func() { n.setStatus("paused") })
	n.world.after(d, func() {
		n.post(func() {
			if n.status == "paused" {
				n.setStatus("running")
			}
		})
	})
}

// freezeTime returns a random freeze duration, which is usually shorter than the worker TTL.
func (w *World) freezeTime() time.Duration {
	if w.chance(25) {
		return w.between(5*time.Second, 20*time.Second)
	}
	return w.between(time.Millisecond, 3*time.Second)
}

// replaceClient stops a client and starts a replacement.
func (w *World) replaceClient(c *client) {
	if c.gone || c.insideTask() {
		return
	}
	c.leave(w.chance(60))
	c.successor = w.startClient(nil)
	if w.scenario.environments { // the user has edited their code
		c.successor.environment = environmentName(len(w.clients))
	}
}

// freeze freezes the client for d.
func (c *client) freeze(d time.Duration) {
	if c.gone || c.frozen || c.insideTask() {
		return
	}
	c.frozen = true
	c.world.after(d, c.resume)
}

// resume unfreezes the client and delivers everything that arrived in the meantime.
func (c *client) resume() {
	if !c.frozen {
		return
	}

	c.frozen = false
	waiting := c.inbox
	c.inbox = nil

	for _, do := range waiting {
		c.post(do)
	}
}
