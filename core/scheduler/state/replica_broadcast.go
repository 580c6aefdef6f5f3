package state

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// A large result spreads over the hosts as a tree. Each host sends it to at most fanOut others, and one worker fetches
// it for its whole host. That worker needs a grant. Those that wait for one are given their own address, which every
// kind of worker ignores, and later get the holders in an unrequested refresh-who-has.
//
// Grants only limit who is told of which holders. A worker that fails, or whose grant has expired, asks again and
// learns of the other holders, so that nothing depends on the tree.

const (
	// minDistributedBytes is the size below which waiting for a grant would take longer than sending all copies from
	// one place.
	minDistributedBytes = 256 << 10

	// fanOut is the default number of other hosts to which each host sends a result.
	fanOut = 3

	// fetchStartTimeout is how long a worker may take to start the transfer once it has its grant.
	fetchStartTimeout = 2 * time.Second

	// A grant expires after grantTimeout plus the transfer time at minGrantRate, in bytes per second.
	grantTimeout = 30 * time.Second
	minGrantRate = 1e6
)

// distributionIndex holds the distributions of the large results that are needed on more than one host.
type distributionIndex struct {
	byTask map[*task]*distribution // added by distributionFor when a worker on another host first needs the result
	issued []*fetchGrant           // oldest first; the next tick drops the finished ones
}

// distribution tracks where one result is, and who is waiting for it.
type distribution struct {
	task      *task                   // the task whose result is spreading
	hosts     map[string]*hostCopies  // by host name; added by hostOf
	grants    map[*worker]*fetchGrant // current grants, both waiting and issued
	senders   []*hostCopies           // hosts that may send further copies, in rotation
	waiting   []*hostCopies           // hosts that wait for a sender, oldest first
	transfers int                     // transfers between hosts in progress
}

// hostCopies is one host's part of a distribution.
type hostCopies struct {
	holders   []*worker     // its workers that have the result
	waiters   []*fetchGrant // grants that have not been issued, oldest first, and stale entries
	receiving bool          // one of its workers has been issued a grant
	isWaiting bool          // it is in distribution.waiting
	sent      int           // transfers that it has been chosen to send
}

// fetchGrant is a worker's permission to fetch a result from another host. It is waiting until issueGrant gives it
// addresses.
type fetchGrant struct {
	distribution *distribution // the distribution that it is part of
	worker       *worker       // the worker that needs the result
	addresses    []string      // holders to fetch from; nil while it is waiting
	sender       *hostCopies   // host of those holders; nil if none was usable
	since        clock.Time    // when it was issued
	announced    bool          // it was issued in an unrequested message, which a request for holders may have crossed
	tasksRemoved uint64        // worker.tasksRemoved when the worker was last known to need the result
}

// isCurrent reports whether g has not ended. Lists drop ended grants lazily.
func (g *fetchGrant) isCurrent() bool { return g.distribution.grants[g.worker] == g }

// isWaiting reports whether g, which may be nil, has yet to be issued.
func (g *fetchGrant) isWaiting() bool { return g != nil && g.addresses == nil }

// grantOf returns w's grant to fetch t, or nil.
func (ix *distributionIndex) grantOf(w *worker, t *task) *fetchGrant {
	if d := ix.byTask[t]; d != nil {
		return d.grants[w]
	}
	return nil
}

// waitsForGrant reports whether w has not been allowed yet to fetch an input of t.
func (ix *distributionIndex) waitsForGrant(w *worker, t *task) bool {
	return slices.ContainsFunc(t.dependencies, func(e edge) bool { return ix.grantOf(w, e.task).isWaiting() })
}

// hostOf returns the entry of w's host, which it adds if necessary.
func (d *distribution) hostOf(w *worker) *hostCopies {
	h := d.hosts[w.registration.Host]
	if h == nil {
		h = &hostCopies{}
		d.hosts[w.registration.Host] = h
	}
	return h
}

// addHolder records that w has the result. Its first holder makes a host a sender.
func (d *distribution) addHolder(w *worker) {
	h := d.hostOf(w)
	h.holders = append(h.holders, w)
	if len(h.holders) == 1 && h.sent == 0 {
		d.senders = append(d.senders, h)
	}
}

// holdersFor returns the addresses from which w should fetch t. It must be called only for a message that makes w fetch t.
func (s *shared) holdersFor(w *worker, t *task) []string {
	d := s.distributionFor(w, t)
	if d == nil {
		return s.reachableHolders(w, t)
	}
	if !s.isResponsive(w) { // it must not hold up others
		return s.otherHolders(w, t)
	}

	grant := d.grants[w]
	if grant == nil {
		// A copy within the host needs no grant.
		h := d.hostOf(w)
		if local := s.usableHolders(w, h); len(local) > 0 {
			return local
		}

		grant = &fetchGrant{distribution: d, worker: w, tasksRemoved: w.tasksRemoved}
		d.grants[w] = grant
		if h.receiving || !s.canStartTransfer(d) {
			h.waiters = append(h.waiters, grant)
			d.enqueue(h)
		} else {
			s.issueGrant(grant)
		}
	}

	if grant.isWaiting() {
		return w.addressList // its own address makes it wait
	}
	return grant.addresses
}

// distributionFor returns the distribution through which w gets t, or nil if none is needed.
func (s *shared) distributionFor(w *worker, t *task) *distribution {
	if t.nbytes < minDistributedBytes || t.is(flagActor) || t.whoHas.find(w) != nil {
		return nil
	}
	if d := s.distributions.byTask[t]; d != nil {
		return d
	}

	// If all holders share w's host, no copy crosses the network.
	allLocal := true
	for i := range min(t.whoHas.len(), maxAddresses) {
		allLocal = allLocal && t.whoHas.at(i).registration.Host == w.registration.Host
	}
	if allLocal {
		return nil
	}

	d := &distribution{task: t, hosts: map[string]*hostCopies{}, grants: map[*worker]*fetchGrant{}}
	for i := range t.whoHas.len() {
		d.addHolder(t.whoHas.at(i))
	}
	s.distributions.byTask[t] = d
	return d
}

// enqueue makes h wait for a sender, if it needs one.
func (d *distribution) enqueue(h *hostCopies) {
	if len(h.waiters) > 0 && !h.receiving && !h.isWaiting {
		h.isWaiting = true
		d.waiting = append(d.waiting, h)
	}
}

// canStartTransfer reports whether another transfer between hosts may start.
func (s *shared) canStartTransfer(d *distribution) bool {
	// A host that has not sent its share yet is the usual source.
	s.dropUnusableSenders(d)
	if len(d.senders) > 0 {
		return true
	}

	// If transfers have failed or holders were lost, no such host may ever appear. A few transfers are therefore
	// always allowed, from hosts that then send more than their share.
	return d.transfers < d.task.fanOut()
}

// dropUnusableSenders removes hosts from the front of d.senders until the first has a holder that can send.
func (s *shared) dropUnusableSenders(d *distribution) {
	for len(d.senders) > 0 && !slices.ContainsFunc(d.senders[0].holders, s.canSend) {
		d.senders = d.senders[1:]
	}
}

// fanOut returns the number of other hosts to which each host sends t.
func (t *task) fanOut() int {
	if t.rare == nil {
		return fanOut
	}
	return max(fanOut, t.rare.branchingFactor)
}

// canSend reports whether a holder would answer a request now.
func (s *shared) canSend(holder *worker) bool { return s.isResponsive(holder) && !holder.silentPython }

// canSendTo is like canSend, and also requires a working link between the two.
func (s *shared) canSendTo(holder, w *worker) bool {
	return s.canSend(holder) && !s.links.get(w, holder).isBroken() && !s.links.isAvoided(w, holder)
}

// usableHolders returns the addresses of some holders on h that can send to w.
func (s *shared) usableHolders(w *worker, h *hostCopies) (addresses []string) {
	for i := len(h.holders) - 1; i >= 0 && len(addresses) < maxAddresses; i-- {
		if s.canSendTo(h.holders[i], w) {
			addresses = append(addresses, h.holders[i].address)
		}
	}
	return addresses
}

// issueGrant lets a worker fetch the result from another host. The caller must have checked canStartTransfer.
func (s *shared) issueGrant(grant *fetchGrant) {
	d := grant.distribution
	grant.since = s.event.now
	grant.sender = s.nextSender(d, grant.worker)

	if grant.sender != nil {
		grant.addresses = s.usableHolders(grant.worker, grant.sender)
	}

	// The chosen host cannot reach this worker, so let it try any holder.
	if len(grant.addresses) == 0 {
		grant.sender = nil
		grant.addresses = s.reachableHolders(grant.worker, d.task)
	}

	d.hostOf(grant.worker).receiving = true
	d.transfers++
	s.distributions.issued = append(s.distributions.issued, grant)
}

// nextSender returns the host that sends the next copy, or nil if none can.
func (s *shared) nextSender(d *distribution, to *worker) (h *hostCopies) {
	if len(d.senders) > 0 {
		h = d.senders[0]
		d.senders = d.senders[1:]
		h.sent++
		if h.sent < d.task.fanOut() {
			d.senders = append(d.senders, h)
		}
		return h
	}

	// Every host has sent its share, so choose the one that has sent the least.
	for i := range d.task.whoHas.len() {
		holder := d.task.whoHas.at(i)
		if other := d.hostOf(holder); s.canSendTo(holder, to) && (h == nil || other.sent < h.sent) {
			h = other
		}
	}
	if h != nil {
		h.sent++
	}
	return h
}

// endGrant forgets a grant. The caller must then call serveWaitingHosts.
func (d *distribution) endGrant(grant *fetchGrant) {
	delete(d.grants, grant.worker)
	if grant.isWaiting() {
		return
	}

	h := d.hostOf(grant.worker)
	h.receiving = false
	d.transfers--
	d.enqueue(h)
}

// serveWaitingHosts issues grants to the waiting hosts for which there are senders.
func (s *shared) serveWaitingHosts(d *distribution) {
	for len(d.waiting) > 0 && s.canStartTransfer(d) {
		h := d.waiting[0]
		d.waiting = d.waiting[1:]
		h.isWaiting = false

		for len(h.waiters) > 0 && !h.receiving {
			grant := h.waiters[0]
			h.waiters = h.waiters[1:]

			switch {
			case !grant.isCurrent(): // a stale entry
			case !s.isGrantNeeded(grant):
				d.endGrant(grant)
				if s.isUnresponsiveWaiter(grant) {
					s.sendHolders(grant, s.otherHolders(grant.worker, d.task), s.stimulusName())
				}
			default:
				s.issueGrant(grant)
				grant.announced = true
				s.sendHolders(grant, grant.addresses, s.stimulusName())
			}
		}
	}
}

// isGrantNeeded reports whether grant's worker is there and still needs the result.
func (s *shared) isGrantNeeded(grant *fetchGrant) bool {
	w := grant.worker
	t := grant.distribution.task
	if !s.isResponsive(w) {
		return false
	}
	if grant.tasksRemoved == w.tasksRemoved || t.is(flagReplicating) {
		return true
	}

	grant.tasksRemoved = w.tasksRemoved
	return t.isUsedOn(w)
}

// isUnresponsiveWaiter reports whether a worker loses its grant only for being unresponsive. It must still learn of
// holders, since a Dask worker may not ask again.
func (s *shared) isUnresponsiveWaiter(grant *fetchGrant) bool {
	return grant.worker.isRegistered() && !s.isResponsive(grant.worker)
}

// sendHolders tells a grant's worker where to fetch the result, without being asked.
func (s *shared) sendHolders(grant *fetchGrant, addresses []string, stimulus string) {
	whoHas := wire.KeyAddresses{{Key: grant.distribution.task.key, Addresses: addresses}}
	s.output.sendToWorker(grant.worker, &wire.RefreshWhoHas{WhoHas: whoHas, StimulusID: stimulus})
	s.recordFetchAttempt(grant.worker)
}

// distributeFrom lets a new holder of t serve its own host and others.
func (s *shared) distributeFrom(w *worker, t *task) {
	d := s.distributions.byTask[t]
	if d == nil {
		return
	}

	d.addHolder(w)
	if grant := d.grants[w]; grant != nil {
		d.endGrant(grant)
	}

	// The other workers on this host no longer need a grant, since they can copy from w.
	h := d.hostOf(w)
	for _, grant := range h.waiters {
		if !grant.isCurrent() {
			continue
		}

		d.endGrant(grant)
		if s.isGrantNeeded(grant) || s.isUnresponsiveWaiter(grant) {
			s.sendHolders(grant, w.addressList, s.stimulusName())
		}
	}

	h.waiters = nil
	s.serveWaitingHosts(d)
}

// removeHolder records that w no longer holds t.
func (ix *distributionIndex) removeHolder(w *worker, t *task) {
	d := ix.byTask[t]
	if d == nil {
		return
	}

	h := d.hostOf(w)
	h.holders = slices.DeleteFunc(h.holders, func(x *worker) bool { return x == w })

	// A host that receives the result again must send it again, even if several copies stayed in between.
	if len(h.holders) == 0 {
		h.sent = 0
		d.senders = slices.DeleteFunc(d.senders, func(x *hostCopies) bool { return x == h })
	}

	// Hosts remember how often they have sent, so a result that is needed again must start a new tree.
	if t.whoHas.len() == 0 || (t.whoHas.len() == 1 && len(d.grants) == 0) {
		ix.forget(t)
	}
}

// forget ends t's distribution and all of its grants.
func (ix *distributionIndex) forget(t *task) {
	if d := ix.byTask[t]; d != nil {
		clear(d.grants)
		delete(ix.byTask, t)
	}
}

// otherHolders returns the holders for a worker that has no grant, or has failed to use it.
func (s *shared) otherHolders(w *worker, t *task) []string {
	if addresses := s.alternatives(w, t); len(addresses) > 0 {
		return addresses
	}
	return s.reachableHolders(w, t)
}

// alternatives returns usable holders of a distributed result, except on the host from which w was to fetch it.
func (s *shared) alternatives(w *worker, t *task) []string {
	d := s.distributions.byTask[t]
	if d == nil {
		return nil
	}

	var tried *hostCopies
	if grant := d.grants[w]; grant != nil {
		tried = grant.sender
	}

	own := d.hostOf(w)
	addresses := s.usableHolders(w, own)
	for i := t.whoHas.len() - 1; i >= 0 && len(addresses) < maxAddresses; i-- { // the newest have sent the least
		holder := t.whoHas.at(i)
		if h := d.hostOf(holder); h != own && h != tried && s.canSendTo(holder, w) {
			addresses = append(addresses, holder.address)
		}
	}
	return addresses
}

// repeatGrant returns the response to a request for holders that does not indicate a failed fetch, or else nil.
func (s *shared) repeatGrant(w *worker, t *task) []string {
	grant := s.distributions.grantOf(w, t)
	switch {
	case grant.isWaiting():
		return w.addressList
	// The worker may have sent this request before the grant reached it. Taking it for a failed fetch would send the
	// worker to other holders and cast suspicion on a working link, so the grant is repeated once.
	case grant != nil && grant.announced && s.event.now.Sub(grant.since) < fetchStartTimeout:
		grant.announced = false
		return grant.addresses
	}
	return nil
}

// checkGrants ends the grants that would hold up other workers. Their transfers continue, unless the sender is silent.
func (s *shared) checkGrants() {
	ix := &s.distributions
	for _, grant := range ix.issued { // grants that are issued meanwhile are checked next time
		if !grant.isCurrent() {
			continue
		}

		d := grant.distribution
		if s.hasGrantExpired(grant) || s.redirectFetch(grant) {
			d.endGrant(grant)
			s.serveWaitingHosts(d)
		}
	}

	ix.issued = slices.DeleteFunc(ix.issued, func(grant *fetchGrant) bool { return !grant.isCurrent() })
}

// hasGrantExpired reports whether an issued grant should make way for another.
func (s *shared) hasGrantExpired(grant *fetchGrant) bool {
	w := grant.worker
	d := grant.distribution
	size := d.task.nbytes

	// Only a heartbeat from well after the grant can show that the worker is not fetching.
	notFetching := s.heartbeatAt(w).Sub(grant.since) > fetchStartTimeout && w.metrics.Transfer.InBytes < size
	overdue := s.event.now.Sub(grant.since) > grantTimeout+seconds(min(float64(size)/minGrantRate, maxSeconds))
	if notFetching || overdue || !s.isResponsive(w) {
		return true
	}

	// Finding out whether the worker still needs the result can be expensive, so do it only when that matters.
	othersWait := len(d.grants) > d.transfers
	return (othersWait || !w.isRegistered()) && !s.isGrantNeeded(grant)
}

// redirectFetch points a worker to other holders if its sender has fallen silent. A host that vanishes or freezes closes
// no connections, so the worker would otherwise wait for a timeout.
func (s *shared) redirectFetch(grant *fetchGrant) bool {
	// The sender may no longer count as a holder, since the memory manager drops surplus replicas.
	responds := func(address string) bool {
		sender := s.workers.byAddress[address]
		return sender != nil && s.isResponsive(sender)
	}
	if grant.sender == nil || slices.ContainsFunc(grant.addresses, responds) {
		return false
	}

	addresses := s.alternatives(grant.worker, grant.distribution.task)
	if len(addresses) == 0 {
		return false
	}

	s.sendHolders(grant, addresses, wire.SilentHolderStimulus)
	return true
}

// check verifies that the distributions agree with the replicas, and that every waiting worker will get a grant.
func (ix *distributionIndex) check(report reportFunc) {
	for t, d := range ix.byTask {
		holders := 0
		receiving := 0
		for _, h := range d.hosts {
			holders += len(h.holders)
			if h.receiving {
				receiving++
			}
		}
		if holders == 0 || holders != t.whoHas.len() || receiving != d.transfers {
			report("incorrect number of holders or transfers in its distribution", t.key)
		}

		for w, grant := range d.grants {
			h := d.hostOf(w)
			willBeServed := slices.Contains(h.waiters, grant) && (h.receiving || (h.isWaiting && d.transfers > 0))
			if grant.isWaiting() && !willBeServed {
				report(w.address+" waits for a turn that will not come", t.key)
			}
		}
	}
}
