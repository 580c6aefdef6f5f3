package state

import "time"

// Paused reports that the scheduler did not run for some time, which must not count toward any timeout.
type Paused struct{ Duration time.Duration }

func (e Paused) apply(m *Machine) {
	extendStart := func(t *time.Time) {
		if !t.IsZero() {
			*t = t.Add(min(e.Duration, m.event.now.Sub(*t)))
		}
	}

	for _, l := range m.placement.queues {
		extendStart(&l.noWorkerSince)
	}
	m.placement.unrunnable.each(func(t *task) { extendStart(&t.rareFields().unrunnableSince) })

	// Removed workers may still return, and the reports of their exits may be unread.
	removed := map[*worker]bool{}
	for _, w := range m.workers.lost {
		removed[w] = true
	}
	for _, r := range m.stops.runs {
		if !m.isConnected(r.worker) {
			removed[r.worker] = true
		}
	}

	for w := range removed {
		extendStart(&w.lastSeen)
	}
	for i := range m.clients.pendingErrors {
		extendStart(&m.clients.pendingErrors[i].since)
	}

	for _, op := range m.operations.running {
		op.deadline = op.deadline.Add(e.Duration)
	}
	for _, replicas := range m.replicas.pending {
		for _, p := range replicas {
			p.deadline = p.deadline.Add(e.Duration)
		}
	}
	if standby := &m.workers.standby; !standby.awaited.IsZero() {
		standby.awaited = standby.awaited.Add(e.Duration)
	}
}
