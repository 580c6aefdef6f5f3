package simulate

import "time"

// link is a connection between a node and the scheduler, made up of two ordered streams.
type link struct {
	world    *World
	route    *route
	down, up direction // from and to the scheduler
	cut      bool

	nodeEnd, schedulerEnd func() // called when that end notices a disconnect
}

// direction is one of a link's two streams.
type direction struct {
	last         time.Duration // arrival time of the latest message
	deliverUntil time.Duration // after a disconnect, messages arriving later than this are lost
}

// drainTimeout is how long messages keep arriving after a disconnect.
const drainTimeout = 20 * time.Millisecond

func (l *link) toNode(arrive func()) { l.send(&l.down, &l.route.down, arrive) }

func (l *link) toScheduler(arrive func()) {
	l.send(&l.up, &l.route.up, func() { l.world.scheduler.process.pass(arrive) })
}

// send delivers a message, unless the link is disconnected first.
func (l *link) send(n *direction, g *gate, arrive func()) {
	if l.cut {
		return
	}

	at := max(n.last, l.world.now+l.world.delay())
	n.last = at

	l.world.after(at-l.world.now, func() {
		g.pass(func() {
			if !l.cut || l.world.now <= n.deliverUntil {
				arrive()
			}
		})
	})
}

// disconnect closes the connection. Some in-flight messages still arrive, and then both ends notice
// as soon as the route allows. If slow is true, this takes seconds, as it would with packet loss.
func (l *link) disconnect(slow bool) {
	if l.cut {
		return
	}

	l.cut = true
	for _, n := range []*direction{&l.down, &l.up} {
		n.deliverUntil = l.world.now + l.world.between(0, drainTimeout)
	}

	ends := []func(){
		func() { l.route.down.pass(l.nodeEnd) },
		func() { l.route.up.pass(func() { l.world.scheduler.process.pass(l.schedulerEnd) }) },
	}
	for _, end := range ends {
		d := drainTimeout + l.world.delay()
		if slow {
			d += l.world.between(0, 12*time.Second)
		}
		l.world.after(d, end)
	}
}

// delay returns a random message latency, which is usually short but occasionally long.
func (w *World) delay() time.Duration {
	if w.Scripted {
		return time.Millisecond
	}

	switch n := w.rng.IntN(100); {
	case n < 70:
		return w.between(50*time.Microsecond, time.Millisecond)
	case n < 96:
		return w.between(time.Millisecond, 10*time.Millisecond)
	}
	return w.between(10*time.Millisecond, 300*time.Millisecond)
}

func (w *World) between(a, b time.Duration) time.Duration {
	return a + time.Duration(w.rng.Int64N(int64(b-a)+1))
}

// chance returns true with a probability of n percent.
func (w *World) chance(n int) bool { return w.rng.IntN(100) < n }
