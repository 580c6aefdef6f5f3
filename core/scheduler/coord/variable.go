package coord

import (
	"slices"
	"strconv"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// VariableSet sets a variable.
type VariableSet struct {
	Caller
	Name   wire.Key
	Record Record
}

// VariableGet waits until a variable is set. If the value is a future, the response
// includes a token that keeps the future alive until VariableReceived.
type VariableGet struct {
	Caller
	Name wire.Key
}

// VariableReceived reports that a getter now holds its own reference to a future.
type VariableReceived struct{ Token string }

// VariableDelete deletes a variable's value. Waiting getters keep waiting.
type VariableDelete struct{ Name wire.Key }

type variable struct {
	name    wire.Key
	set     bool
	record  Record
	getters []Caller
}

func (v *variable) client() string { return "variable-" + v.name.String() }

// futureToken tracks a future that was sent to a variable's getter but not yet confirmed.
type futureToken struct {
	token, client string
	key           wire.Key
	owner         Owner
}

func (m *Machine) variable(name wire.Key) *variable {
	v := m.variables[name]
	if v == nil {
		v = &variable{name: name}
		m.variables[name] = v
	}
	return v
}

func (e VariableSet) apply(m *Machine) {
	v := m.variable(e.Name)
	if e.Record.Key != "" {
		m.retainKey(v.client(), e.Record.Key)
	}

	v.unset(m)
	v.set = true
	v.record = e.Record
	put(m, record.Variables, string(v.name), e.Record.recorded())
	m.ok(e.Ticket)

	getters := v.getters
	v.getters = nil
	for _, g := range getters {
		m.removeHolding(g.Owner, v)
		m.doneWaiting(g.Ticket)
		v.replyToGetter(m, g)
	}
}

func (v *variable) unset(m *Machine) {
	if v.set && v.record.Key != "" {
		m.releaseKey(v.client(), v.record.Key)
	}
	v.set = false
	v.record = Record{}
}

func (v *variable) replyToGetter(m *Machine, c Caller) {
	reply := Reply{Ticket: c.Ticket, OK: true, Records: []Record{v.record}}
	if k := v.record.Key; k != "" {
		m.lastToken++
		t := futureToken{
			token:  strconv.FormatUint(m.lastToken, 16),
			client: v.client(),
			key:    k,
			owner:  c.Owner.identity(),
		}
		reply.Token = t.token
		m.tokens[t.token] = t
		m.retainKey(t.client, k)
		m.addHolding(c.Owner, t)
	}

	m.reply(reply)
}

func (e VariableGet) apply(m *Machine) {
	v := m.variable(e.Name)
	if v.set {
		v.replyToGetter(m, e.Caller)
		return
	}

	v.getters = append(v.getters, e.Caller)
	m.addHolding(e.Owner, v)
	m.wait(e.Caller, v)
}

func (v *variable) removeWaiter(m *Machine, t Ticket) {
	i := slices.IndexFunc(v.getters, func(c Caller) bool { return c.Ticket == t })
	if i < 0 {
		return
	}
	m.removeHolding(v.getters[i].Owner, v)
	v.getters = slices.Delete(v.getters, i, i+1)
	v.deleteIfUnused(m)
}

func (v *variable) deleteIfUnused(m *Machine) {
	if !v.set && len(v.getters) == 0 {
		delete(m.variables, v.name)
	}
}

func (v *variable) ownerLost(m *Machine, o Owner) { m.failWaits(ticketsOf(v.getters, o)) }

func (e VariableReceived) apply(m *Machine) {
	if t, ok := m.tokens[e.Token]; ok {
		m.removeHolding(t.owner, t)
		t.release(m)
	}
}

func (t futureToken) release(m *Machine) {
	delete(m.tokens, t.token)
	m.releaseKey(t.client, t.key)
}

func (t futureToken) ownerLost(m *Machine, _ Owner) { t.release(m) }

func (e VariableDelete) apply(m *Machine) {
	if v := m.variables[e.Name]; v != nil && v.set {
		v.unset(m)
		remove(m, record.Variables, string(v.name))
		v.deleteIfUnused(m)
	}
}

func (v *variable) sortKey() string { return "variable " + string(v.name) }

func (t futureToken) sortKey() string { return "token " + t.token }
