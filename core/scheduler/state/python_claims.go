package state

import (
	"maps"
	"slices"
)

// Workers switch only on demand, but a request to all workers, such as Client.run, must reach those that will run its
// client's tasks later. So it claims each worker that no other client needs, and its client is told about the rest.

// Claim says which workers switch for a RequestEnvironment, besides the one that every request gets.
type Claim uint8

// Values of Claim.
const (
	ClaimNone Claim = iota
	ClaimIdle       // those without tasks
	ClaimBusy       // also those that are running the client's earlier code
)

// claims reports whether w should switch for a request.
func (m *Machine) claims(request *restrictions, w *worker) bool {
	to := request.environment
	isBusy := len(w.processing) > 0 || slices.ContainsFunc(w.abandoned.runs, m.mayFinish)
	if request.claim == ClaimNone || (request.claim == ClaimIdle && isBusy) {
		return false
	}

	isElsewhere := w.acceptsTasks() && !w.python.switching.requested() && !request.allows(w) && request.allowsAfterSwitch(w)
	return isElsewhere && m.obstacleTo(w, to) == "" && !m.isDownloadStuck(w, to) && !m.isNeededOutside(w, to)
}

// isNeededOutside reports whether w is of use to anyone but the clients of e. An idle client counts, since it may have
// left state there.
func (m *Machine) isNeededOutside(w *worker, e *environment) bool {
	binding := w.registration.Binding
	follows := m.latestVersion(binding)
	if m.hasClients(binding) || (follows != "" && follows != e.id) || m.placement.servesRequest(w) {
		return true
	}

	isOutside := func(rs *restrictions) bool {
		return rs.environment == nil || (rs.environment != e && m.latestVersion(rs.environment.id) != e.id)
	}
	for _, rs := range m.placement.restrictions {
		if rs.queue.length+rs.unrunnable > 0 && isOutside(rs) && rs.allowsAfterSwitch(w) {
			return true
		}
	}
	return slices.ContainsFunc(w.processing, func(t *task) bool { return isOutside(t.restrictions) })
}

// latestVersion returns the environment of the client that has edited a binding, or "" if no such client is connected.
func (m *Machine) latestVersion(binding string) string {
	if e := m.placement.environments.byID[binding]; e != nil && m.clients.byID[e.editor] != nil {
		return m.clients.byID[e.editor].python.Binding()
	}
	return ""
}

// addClaims adds the switches that requests claim to the plan. The oldest request takes precedence.
func (p *switchPlan) addClaims(demands []*demand) {
	requests := p.placement.environments.requests
	for _, id := range slices.Sorted(maps.Keys(requests)) {
		for _, w := range p.workers.list {
			if p.targets[w] == nil && p.claims(requests[id], w) {
				p.addSwitch(w, requests[id].environment, demands)
			}
		}
	}
}

// awaitsClaimed reports whether workers are still on their way to a request that claims them.
func (m *Machine) awaitsClaimed(request *restrictions) bool {
	if request.claim == ClaimNone || !m.placement.environments.anySent() {
		return false
	}

	isComing := func(s *environmentSwitch) bool { return s.requested() && s.to == request.environment }
	isClaimed := func(w *worker) bool { return m.claims(request, w) }
	return slices.ContainsFunc(m.placement.environments.switches, isComing) || slices.ContainsFunc(m.workers.list, isClaimed)
}

// MissedWorkers returns the sorted names of the workers that may serve the environment of a RequestEnvironment later,
// apart from those at the addresses that it has reached.
func (m *Machine) MissedWorkers(id int64, reached []string) []string {
	ix := &m.placement.environments
	request := ix.requests[id]
	if request == nil || !ix.anySent() {
		return nil
	}

	workers := slices.Clone(m.workers.list)
	for _, s := range ix.switches { // its worker may have left, and the successor not yet joined
		workers = append(workers, s.worker)
	}

	missed := map[string]string{} // names, by lineageID
	for _, w := range workers {
		if request.allows(w) || (request.allowsAfterSwitch(w) && m.obstacleTo(w, request.environment) != WaitNoNanny) {
			missed[w.lineageID()] = w.registration.Name
		}
	}
	for _, address := range reached {
		if w := m.workers.byAddress[address]; w != nil {
			delete(missed, w.lineageID())
		}
	}
	return slices.Sorted(maps.Values(missed))
}
