package coord

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// check verifies the machine's invariants, including the consistency of its redundant state.
func (m *Machine) check() error {
	lines := map[Ticket]int{}
	wishes := map[string]map[wire.Key]int{}
	want := func(client string, rs ...Record) {
		for _, r := range rs {
			if r.Key == "" {
				continue
			}
			if wishes[client] == nil {
				wishes[client] = map[wire.Key]int{}
			}
			wishes[client][r.Key]++
		}
	}

	for _, q := range m.queues {
		if q.items.len() > 0 && q.getters.len() > 0 {
			return fmt.Errorf("queue %s: %d items and %d that wait for one", q.name, q.items.len(), q.getters.len())
		}
		if q.putters.len() > 0 && (q.max <= 0 || q.items.len() < q.max) {
			return fmt.Errorf("queue %s: %d of %d items and %d that wait for room", q.name, q.items.len(), q.max, q.putters.len())
		}
		want(queueClient(q.name), q.items.all()...)

		for _, g := range q.getters.all() {
			lines[g.Ticket]++
			want(queueClient(q.name), g.got...)
		}

		for _, p := range q.putters.all() {
			lines[p.Ticket]++
			want(queueClient(q.name), p.record)
		}
	}

	for _, v := range m.variables {
		want(v.client(), v.record)
		for _, g := range v.getters {
			lines[g.Ticket]++
		}
		if (v.set && len(v.getters) > 0) || (!v.set && len(v.getters) == 0) {
			return fmt.Errorf("variable %s: set %v, %d wait", v.name, v.set, len(v.getters))
		}
	}

	if err := m.checkFlags(lines); err != nil {
		return err
	}
	if err := m.checkSemaphores(lines); err != nil {
		return err
	}
	if err := m.checkLocks(lines); err != nil {
		return err
	}

	for p, os := range m.pendingFutures {
		for range os {
			want(p.client, Record{Key: p.key})
		}
	}

	for _, r := range m.receipts {
		want(queueClient(r.queue), r.items...)
	}

	for t := range m.openRequests {
		if m.waiting[t] == nil {
			return fmt.Errorf("request %d is open, but does not wait", t)
		}
	}

	for _, t := range m.tokens {
		want(t.client, Record{Key: t.key})
	}

	if !maps.EqualFunc(wishes, m.retainedKeys, maps.Equal) {
		return fmt.Errorf("wishes %v, want %v", m.retainedKeys, wishes)
	}

	for t, n := range lines {
		if m.waiting[t] == nil || n > 1 {
			return fmt.Errorf("ticket %d stands in %d lines and waits for %v", t, n, m.waiting[t])
		}
	}

	if len(lines) != len(m.waiting) {
		return fmt.Errorf("%d stand in lines, %d wait", len(lines), len(m.waiting))
	}

	return nil
}

func (m *Machine) checkFlags(lines map[Ticket]int) error {
	for _, f := range m.flags {
		for _, w := range f.waiters {
			lines[w.Ticket]++
		}
		if f.set == (len(f.waiters) > 0) {
			return fmt.Errorf("event %s: set %v, %d wait", f.name, f.set, len(f.waiters))
		}
	}
	return nil
}

func (m *Machine) checkSemaphores(lines map[Ticket]int) error {
	for _, s := range m.semaphores {
		// Late refreshes from Dask holders may exceed the maximum, and so may leases whose release was not saved.
		tooMany := len(s.leases) > s.max && s.timeout == 0 && m.recovery.incomplete == ""
		if tooMany || (s.waiting.len() > 0 && len(s.leases) < s.max && !m.recovery.awaitsClaims) ||
			len(s.waitingFor) != s.waiting.len() {
			return fmt.Errorf("semaphore %s: %d of %d leases, %d wait", s.name, len(s.leases), s.max, s.waiting.len())
		}

		for _, a := range s.waiting.all() {
			if s.waitingFor[a.lease] != a.Ticket {
				return fmt.Errorf("semaphore %s: ticket %d waits for lease %s, listed is %d",
					s.name, a.Ticket, a.lease, s.waitingFor[a.lease])
			}
			lines[a.Ticket]++
		}
	}

	return nil
}

func (m *Machine) checkLocks(lines map[Ticket]int) error {
	for l, users := range m.locks {
		if len(users) == 0 {
			return fmt.Errorf("lock %s has an empty line", l)
		}

		for i, r := range users {
			if m.multiLocks[r.id] != r || !slices.Contains(r.locks, l) || (r.acquired && i > 0) {
				return fmt.Errorf("lock %s: request %s is at place %d, done %v", l, r.id, i, r.acquired)
			}
		}
	}

	for _, r := range m.multiLocks {
		first := 0
		for _, l := range r.locks {
			if m.locks[l][0] == r {
				first++
			}
		}

		if !r.acquired {
			lines[r.Ticket]++
			if r.missing < 1 {
				return fmt.Errorf("multi-lock %s needs %d more and waits", r.id, r.missing)
			}
		} else if first != len(r.locks) {
			return fmt.Errorf("multi-lock %s holds %d of %d locks", r.id, first, len(r.locks))
		}
	}

	return nil
}

func (m *Machine) checkEmpty() error {
	n := len(m.queues) + len(m.variables) + len(m.flags) + len(m.semaphores) + len(m.locks) + len(m.multiLocks) +
		len(m.waiting) + len(m.holdings) + len(m.disconnected) + len(m.retainedKeys) + len(m.pendingFutures) + len(m.tokens) + len(m.lostHosts) +
		len(m.receipts) + len(m.openRequests) + len(m.openLanes)
	if n > 0 {
		return fmt.Errorf("left over: %+v", m)
	}
	return nil
}

func mustCheck(t *testing.T, m *Machine) {
	t.Helper()
	if err := m.check(); err != nil {
		t.Fatal(err)
	}
}
