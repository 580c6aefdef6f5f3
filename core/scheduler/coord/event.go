package coord

import (
	"slices"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// Dask's Event primitive is called a flag in this package, to avoid confusion with the
// [Event] type that the Machine handles. A flag that is unset and has no waiters uses no
// memory.

// FlagSet sets a flag and wakes all of its waiters.
type FlagSet struct {
	Caller
	Name wire.Key
}

// FlagClear clears a flag.
type FlagClear struct {
	Caller
	Name wire.Key
}

// FlagWait waits until a flag is set.
type FlagWait struct {
	Caller
	Name wire.Key
}

// FlagIsSet queries whether a flag is set.
type FlagIsSet struct {
	Caller
	Name wire.Key
}

type flag struct {
	name    wire.Key
	set     bool
	waiters []Caller
}

func (m *Machine) flag(name wire.Key) *flag {
	f := m.flags[name]
	if f == nil {
		f = &flag{name: name}
		m.flags[name] = f
	}
	return f
}

func (e FlagSet) apply(m *Machine) {
	f := m.flag(e.Name)
	if !f.set {
		put(m, record.Events, string(f.name), true)
	}
	f.set = true

	waiters := f.waiters
	f.waiters = nil

	for _, w := range waiters {
		m.removeHolding(w.Owner, f)
		m.doneWaiting(w.Ticket)
		m.ok(w.Ticket)
	}
	m.ok(e.Ticket)
}

func (e FlagClear) apply(m *Machine) {
	if f := m.flags[e.Name]; f != nil && f.set {
		f.set = false
		remove(m, record.Events, string(f.name))
		f.deleteIfUnused(m)
	}
	m.ok(e.Ticket)
}

func (e FlagWait) apply(m *Machine) {
	f := m.flag(e.Name)
	if f.set {
		m.ok(e.Ticket)
		return
	}

	f.waiters = append(f.waiters, e.Caller)
	m.addHolding(e.Owner, f)
	m.wait(e.Caller, f)
}

func (e FlagIsSet) apply(m *Machine) {
	f := m.flags[e.Name]
	m.reply(Reply{Ticket: e.Ticket, OK: f != nil && f.set})
}

func (f *flag) deleteIfUnused(m *Machine) {
	if !f.set && len(f.waiters) == 0 {
		delete(m.flags, f.name)
	}
}

func (f *flag) removeWaiter(m *Machine, t Ticket) {
	i := slices.IndexFunc(f.waiters, func(c Caller) bool { return c.Ticket == t })
	if i < 0 {
		return
	}
	m.removeHolding(f.waiters[i].Owner, f)
	f.waiters = slices.Delete(f.waiters, i, i+1)
	f.deleteIfUnused(m)
}

func (f *flag) ownerLost(m *Machine, o Owner) { m.failWaits(ticketsOf(f.waiters, o)) }

func (f *flag) sortKey() string { return "flag " + string(f.name) }
