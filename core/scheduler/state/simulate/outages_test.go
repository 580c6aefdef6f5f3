package simulate

import (
	"slices"
	"time"
)

const (
	workerGrace  = 6 * time.Second
	silenceLimit = 1500 * time.Millisecond // after which either end of a worker's stream notices a cut
	maxTickGap   = 2 * time.Second         // the session does not notice shorter pauses
	forever      = 24 * time.Hour
)

// gate holds back events while it is closed, and keeps their order.
type gate struct {
	closures int
	held     []func()
}

func (g *gate) closed() bool { return g.closures > 0 }

func (g *gate) pass(do func()) {
	if g.closed() {
		g.held = append(g.held, do)
	} else {
		do()
	}
}

// closeGate closes g for d.
func (w *World) closeGate(g *gate, d time.Duration) {
	g.closures++
	if d == forever {
		return
	}

	w.after(d, func() {
		g.closures--
		held := g.held
		g.held = nil

		for _, do := range held {
			g.pass(do)
		}
	})
}

// route is the network between a host and the scheduler. As with TCP, a message arrives after a cut
// unless its connection has closed by then.
type route struct {
	down, up gate
	cutAt    time.Duration
}

func (r *route) isCut() bool { return r.down.closed() || r.up.closed() }

func (w *World) isSilent(r *route) bool { return r.isCut() && w.now-r.cutAt > silenceLimit }

// cutRoute cuts one or both directions for d.
func (w *World) cutRoute(name string, r *route, d time.Duration) {
	if !r.isCut() {
		r.cutAt = w.now
	}

	both := d == forever || w.chance(50)
	up := w.chance(50)
	if both || up {
		w.record(name, " cannot send for", d.String())
		w.closeGate(&r.up, d)
	}
	if both || !up {
		w.record(name, " cannot receive for", d.String())
		w.closeGate(&r.down, d)
	}
}

// cutPeers keeps a from connecting to b for d, and sometimes b from connecting to a.
func (w *World) cutPeers(a, b *worker, d time.Duration) {
	w.record(a.name, " cannot reach", b.name+" for "+d.String())
	a.cutUntil[b] = max(a.cutUntil[b], w.now+d)
	if w.chance(50) {
		b.cutUntil[a] = max(b.cutUntil[a], w.now+d)
	}
}

// pause stops the scheduler's process for d. Its host still answers.
func (s *scheduler) pause(d time.Duration) {
	s.world.record("scheduler", " pauses for", d.String())
	s.world.closeGate(&s.process, d)
	if s.world.chance(50) {
		s.process.pass(s.tick) // before it has read any message
	}
}

// after is like World.after, but also waits for the end of a pause.
func (s *scheduler) after(d time.Duration, do func()) {
	s.world.after(d, func() { s.process.pass(do) })
}

// injectOutage injects a fault that closes no connection. It may outlast the grace periods.
func (w *World) injectOutage(n *worker, c *client) {
	d := w.between(0, 2*workerGrace)
	peer := w.workers[w.rng.IntN(len(w.workers))]
	holder := slices.IndexFunc(w.clients, func(c *client) bool { return c.lease.holds && !c.gone })

	switch x := w.rng.IntN(100); {
	case holder >= 0 && w.chance(50):
		w.cutRoute(w.clients[holder].id, w.clients[holder].route, d)
	case x < 10 && !n.dead: // its host vanishes
		w.cutRoute(n.name, n.route, forever)
		for _, neighbor := range w.workers {
			if neighbor.host == n.host {
				neighbor.vanished = true
				neighbor.kill(false)
			}
		}
		w.startWorker(w.between(0, 2*time.Second))
	case x < 15 && !c.insideTask():
		w.cutRoute(c.id, c.route, forever)
		w.replaceClient(c)
	case x < 25:
		w.cutRoute(n.name, n.route, d)
		for _, other := range w.workers {
			w.cutPeers(other, n, d)
		}
	case x < 45:
		w.cutRoute(n.name, n.route, d)
	case x < 60:
		w.cutRoute(c.id, c.route, d)
	case x < 75:
		w.cutPeers(n, peer, d)
	default:
		w.scheduler.pause(d)
	}
}

// injectHarmlessOutages injects a series of pauses, and of cuts that end within the grace periods.
func (w *World) injectHarmlessOutages() {
	if w.faultsStopped {
		return
	}
	w.stats.Faults++

	d := w.between(0, workerGrace/2)
	if w.chance(25) {
		d *= 10
		w.scheduler.pause(d)
	} else {
		w.cutSomeRoutes(d)
	}

	w.after(d+2*time.Second, w.injectHarmlessOutages) // everyone is back by then
}

func (w *World) cutSomeRoutes(d time.Duration) {
	for _, n := range w.workers {
		if w.chance(60) {
			w.cutRoute(n.name, n.route, d)
		}
		if w.chance(30) && !n.python {
			n.disconnect(false)
		}
		w.cutPeers(n, w.workers[w.rng.IntN(len(w.workers))], d)
	}

	for _, c := range w.clients[:w.Clients] {
		w.cutRoute(c.id, c.route, min(d, clientGrace/4))
		if w.chance(30) {
			c.disconnect(false)
		}
	}
}

// reportLoss fails the simulation if all of its outages should have been harmless.
func (w *World) reportLoss(what string) {
	if w.scenario.harmlessOutages {
		w.fail("", "%s, though no outage exceeded a grace period", what)
	}
}

// checkRepetition reports a second run, unless a worker has cancelled runs by registering again.
func (r *taskRun) checkRepetition(runs int) {
	w := r.executor.worker.world
	if runs > 1 && !w.rejoined {
		w.reportLoss(r.model.name + " runs twice")
	}
}
