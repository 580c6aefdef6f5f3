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
