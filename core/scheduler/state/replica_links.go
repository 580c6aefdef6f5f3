package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/status"
)

// A link is the network path from one worker to another. This file finds the links that do not work, such as those
// behind a firewall. replica_rerouting.go moves tasks and results around them.

const (
	// maxPeerLinks bounds the table, which could otherwise grow with the square of the cluster.
	maxPeerLinks = 4096

	// relayedLifetime is how long a report stays valid. Workers repeat it while the link is broken.
	relayedLifetime = time.Minute

	// blockedLifetime is how long a blocked link is avoided. Only using it can show that it has healed.
	blockedLifetime = 5 * time.Minute

	// linkTimeout is how long a result may take after a worker had to ask for its holders, on top of four times the
	// expected transfer time.
	linkTimeout = 5 * time.Second

	// busyInterval separates the retries after a "busy" response from those after a connect timeout.
	busyInterval = 750 * time.Millisecond

	// maxLinkEvents keeps a firewall between all workers from flooding the log and the history.
	maxLinkEvents = 20
)

// linkTable holds the links between workers that are broken, or suspected to be.
type linkTable struct {
	byPair  map[[2]*worker]*peerLink // by fetching and serving worker
	list    []*peerLink              // oldest first
	broken  int                      // relayed or blocked, as of the last tick
	blocked int                      // those of them that are blocked
	waits   map[*worker]transferWait // workers that have done nothing but fetch; updated by each sweep
}

// peerLink is one direction of a link. It is relayed if its worker says so. Dask workers and workers from earlier
// releases neither relay nor report, so their links are inferred to be blocked, and their transfers are rerouted.
type peerLink struct {
	from, to         *worker    // from fetches, and to serves
	relayed, blocked clock.Time // time of the latest evidence; zero if there is none
	announced        bool       // the history has an event saying that it is broken

	// suspectLinks sets these while the link is under suspicion.
	awaited   *task      // the result that from is trying to fetch; nil if there is no suspicion
	since     clock.Time // start of the wait for it
	lastAsked clock.Time // when from last asked for its holders
	failing   bool       // neither a busy holder nor another holder explains the wait
}

func (l *peerLink) isBlocked() bool { return l != nil && !l.blocked.IsZero() }
func (l *peerLink) isBroken() bool  { return l.isBlocked() || (l != nil && !l.relayed.IsZero()) }

func (ix *linkTable) get(from, to *worker) *peerLink { return ix.byPair[[2]*worker{from, to}] }

// ensure returns the entry for a link. If the table is full, a new entry is not kept.
func (ix *linkTable) ensure(from, to *worker) *peerLink {
	if link := ix.get(from, to); link != nil {
		return link
	}

	link := &peerLink{from: from, to: to}
	if len(ix.list) < maxPeerLinks {
		ix.byPair[[2]*worker{from, to}] = link
		ix.list = append(ix.list, link)
	}
	return link
}

// LinkReport reports that the worker at From needs the relay to reach the one at To, or no longer does.
type LinkReport struct {
	From, To string
	Healed   bool
}

func (e LinkReport) apply(m *Machine) {
	from, to := m.workers.byAddress[e.From], m.workers.byAddress[e.To]
	if from == nil || to == nil || from == to {
		return
	}

	link := m.links.ensure(from, to)
	link.relayed = m.event.now
	if e.Healed {
		link.relayed = 0
		link.blocked = 0
	}
}

// suspectLinks records that w asked for the holders of t, as it does when a fetch fails.
func (m *Machine) suspectLinks(w *worker, t *task, holders []string) {
	now := m.event.now
	for _, address := range holders {
		if address == w.address {
			continue
		}

		link := m.links.ensure(w, m.workers.byAddress[address])
		switch {
		case link.awaited == nil: // the first sign of trouble
			link.awaited = t
			link.since = now
			link.failing = len(holders) == 1
			link.lastAsked = now
			m.countEarlierWait(link)
		case link.awaited != t: // one result at a time is enough to judge a link
			continue
		case now.Sub(link.lastAsked) < busyInterval: // a quick retry means that the holder answered "busy"
			link.since = now
			link.failing = false
			link.lastAsked = now
		default: // a slow retry suggests a connect timeout
			link.failing = true
			link.lastAsked = now
			m.confirmSuspicion(link)
		}
	}
}

// countEarlierWait blocks a link whose worker has evidently just timed out, to spare it a second timeout.
func (m *Machine) countEarlierWait(link *peerLink) {
	wait := m.links.waits[link.from]
	if link.isBlocked() || wait.workers != len(m.workers.list) || m.event.now.Sub(wait.attempt) < 3*linkTimeout {
		return
	}

	link.since = wait.attempt
	m.confirmSuspicion(link)
}

// confirmSuspicion checks a suspicion before the next tick, so that the response to the worker can avoid the link.
func (m *Machine) confirmSuspicion(link *peerLink) {
	wasBlocked := link.isBlocked()
	m.checkSuspicion(link)
	if link.isBlocked() && !wasBlocked {
		m.updateLink(link)
	}
}

// fetched records that w fetched t. It must be called before the replica is added.
func (ix *linkTable) fetched(w *worker, t *task) {
	if len(ix.list) == 0 || (t.whoHas.len() > 1 && !isCutOff(w, t, ix.isBlocked)) { // it may have used a healthy link
		return
	}

	for i := range t.whoHas.len() {
		if link := ix.get(w, t.whoHas.at(i)); link != nil {
			link.awaited = nil
			link.blocked = 0
		}
	}
}

// checkLinks confirms suspicions, announces changes, and drops the entries that no longer apply.
func (m *Machine) checkLinks() {
	ix := &m.links
	ix.broken = 0
	ix.blocked = 0

	ix.list = slices.DeleteFunc(ix.list, func(link *peerLink) bool {
		if link.from.contact == Connected && link.to.contact == Connected {
			m.checkSuspicion(link)
			m.updateLink(link)
			if link.isBroken() || link.awaited != nil {
				return false
			}
		}

		delete(ix.byPair, [2]*worker{link.from, link.to})
		return true
	})
}

// checkSuspicion marks a link as blocked if nothing else explains why the awaited result has not arrived.
func (m *Machine) checkSuspicion(link *peerLink) {
	t := link.awaited
	if t == nil {
		return
	}

	holderIsBusy := !m.replicas.isResponsive(link.to) || link.to.silentPython || link.to.isShortOfMemory()
	if holderIsBusy || t.whoHas.find(link.to) == nil || t.whoHas.find(link.from) != nil {
		link.awaited = nil
		return
	}

	// Heartbeats after the deadline show that neither worker was dead or frozen.
	transfer := float64(max(m.sizeOf(t), link.from.metrics.Transfer.InBytes)) / m.workers.bandwidth
	deadline := link.since.Add(linkTimeout + seconds(min(4*transfer, time.Hour.Seconds())))
	overdue := m.heartbeatAt(link.from).After(deadline) && m.heartbeatAt(link.to).After(deadline)
	stillAsking := link.lastAsked.After(deadline) // otherwise its retry may be a slow transfer

	switch {
	case overdue && stillAsking && link.failing && link.from.isFetching():
		link.blocked = m.event.now
		link.awaited = nil
	case m.event.now.Sub(deadline) > relayedLifetime: // no evidence either way
		link.awaited = nil
	}
}

// updateLink expires old evidence, counts the link, and announces a change.
func (m *Machine) updateLink(link *peerLink) {
	if m.event.now.Sub(link.relayed) > relayedLifetime {
		link.relayed = 0
	}
	if m.event.now.Sub(link.blocked) > blockedLifetime {
		link.blocked = 0
	}

	if link.isBlocked() {
		m.links.blocked++
	}
	if link.isBroken() {
		m.links.broken++
	}

	switch {
	case link.isBroken() && !link.announced && m.links.broken <= maxLinkEvents:
		link.announced = true
		text := link.reason().Text
		m.addWorkerEvent(link.from, status.LinkBroken, text)
		m.output.BrokenLinks = append(m.output.BrokenLinks, text)
	case !link.isBroken() && link.announced:
		link.announced = false
		m.addWorkerEvent(link.from, status.LinkCleared, fmt.Sprintf("the link from worker %s to worker %s is no longer "+
			"considered broken", link.from.registration.Name, link.to.registration.Name))
	}
}

// reason describes a broken link for users.
func (l *peerLink) reason() status.Reason {
	name := func(w *worker) status.Part {
		if w.registration.Name == w.address {
			return status.WorkerPart(w.address, w.address)
		}
		return status.WorkerPart(fmt.Sprintf("%s (%s)", w.registration.Name, w.address), w.address)
	}

	r := status.NewReason("broken-link", status.Problem, "worker %v cannot reach worker %v", name(l.from), name(l.to))
	r = r.WithAdvice("Check the network and the firewalls between these hosts.")
	if l.isBlocked() {
		return r.And(", judging by its failed fetches; tasks wait unless another worker can run them or pass on their inputs")
	}
	return r.And("; the scheduler relays their traffic")
}

// BrokenLinks describes the oldest broken links, up to limit, and counts the others.
func (m *Machine) BrokenLinks(limit int) (reasons []status.Reason, others int) {
	for _, link := range m.links.list {
		if link.isBroken() && len(reasons) < limit {
			reasons = append(reasons, link.reason())
		} else if link.isBroken() {
			others++
		}
	}
	return reasons, others
}

// brokenLinks names the broken links that may affect a task on w. Shuffles and actor calls use links
// without being dependencies, so these are all links from w.
func (x *explainer) brokenLinks(w *worker) {
	named := 0
	for _, link := range x.m.links.list {
		if link.from == w && link.isBroken() && named < maxExplainedWorkers {
			x.addLine("%s", link.reason().Text)
			named++
		}
	}
}
