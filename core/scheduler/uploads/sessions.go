package uploads

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// Recover loads the uploads in a journal, and disables the active ones until a peer of the
// previous session returns. It returns those. lastWrite stands in for the time of
// registration where the journal has none.
func (c *Catalog) Recover(s *record.State, epoch wire.Epoch, lastWrite time.Time, previous record.Session) []*Upload {
	previous.DisabledIn = epoch.Number
	c.epoch = epoch
	c.previous = previous
	c.recoverRecipients(s)

	// Nanny plugins come first, as they do when a worker starts.
	for _, id := range []ID{{Role: Nanny, Go: true}, {Role: Nanny}, {Role: Worker, Go: true}, {Role: Worker}} {
		for _, e := range id.table().All(s) {
			id.Name = e.Key
			c.uploads = append(c.uploads, &Upload{ID: id, Plugin: e.Value})
		}
	}
	for _, e := range record.PythonEnvironmentPlugins.All(s) {
		environment, name, _ := strings.Cut(e.Key, "/")
		c.uploads = append(c.uploads, &Upload{ID: ID{Role: Worker, Name: name, Environment: environment}, Plugin: e.Value})
	}
	for _, e := range record.SchedulerPlugins.All(s) {
		c.uploads = append(c.uploads, ForScheduler(e.Key, e.Value))
	}
	for _, e := range record.Sessions.All(s) {
		c.sessions = append(c.sessions, e.Value)
	}

	for _, u := range c.uploads {
		u.state, _ = record.Uploads.Get(s, u.key())
		if u.state.Registered.IsZero() {
			u.state.Registered = lastWrite
		}
		if u.Version() == 0 {
			c.adoptLegacy(u)
		}
		c.lastVersion = max(c.lastVersion, u.Version())

		if !u.disabled() {
			c.setDisabledIn(u, epoch.Number)
		}
	}

	wereActive := c.uploadsOf(previous)
	if len(wereActive) > 0 {
		c.sessions = append(c.sessions, previous)
		c.records = append(c.records, record.Sessions.Put(sessionKey(previous), previous))
	}
	return wereActive
}

// Peer describes a client or worker that connects.
type Peer struct {
	Client string // empty for a worker

	Address      string
	ID           string
	Pid          int
	ReportsEpoch bool       // only gdask's engine does
	LastEpoch    wire.Epoch // of its previous scheduler
}

// Recognize records that p has connected.
func (c *Catalog) Recognize(p Peer) {
	c.hasReturningPeer = c.hasReturningPeer || c.survived(p, c.previous)
}

// HasReturningPeer reports whether a worker or program of the previous scheduler has connected.
func (c *Catalog) HasReturningPeer() bool { return c.hasReturningPeer }

// AwaitedBy returns the disabled uploads of the sessions that p has survived.
func (c *Catalog) AwaitedBy(p Peer) (list []*Upload) {
	for _, s := range c.sessions {
		if c.survived(p, s) {
			list = append(list, c.uploadsOf(s)...)
		}
	}
	return list
}

func (c *Catalog) survived(p Peer, s record.Session) bool {
	if p.Client != "" {
		return slices.Contains(s.Clients, p.Client)
	}

	// The journal omits a worker that lost its connection just before the scheduler stopped.
	returns := p.LastEpoch.Cluster == c.epoch.Cluster && p.LastEpoch.Number < s.DisabledIn
	if returns && p.LastEpoch.Number == s.DisabledIn-1 {
		return true
	}

	listed, ok := s.Workers[p.Address]
	switch {
	case !ok:
		return false
	case listed.ID != "":
		return listed.ID == p.ID
	case p.ReportsEpoch:
		return returns
	}
	return listed.Pid == p.Pid // the last resort, since containers reuse both addresses and PIDs
}

// ExpectsReturningPeers reports whether a session has peers that no scheduler has waited for yet.
func (c *Catalog) ExpectsReturningPeers() bool {
	return slices.ContainsFunc(c.sessions, func(s record.Session) bool {
		return !s.Awaited && len(s.Workers)+len(s.Clients) > 0
	})
}

// StopExpecting keeps later schedulers from waiting for the same peers. A peer that returns
// after all still enables its session's uploads.
func (c *Catalog) StopExpecting() {
	for i := range c.sessions {
		s := &c.sessions[i]
		if !s.Awaited {
			s.Awaited = true
			c.records = append(c.records, record.Sessions.Put(sessionKey(*s), *s))
		}
	}
}

func (c *Catalog) uploadsOf(s record.Session) []*Upload {
	return slices.DeleteFunc(c.All(), func(u *Upload) bool { return u.state.DisabledIn != s.DisabledIn })
}

func (c *Catalog) forgetUnusedSessions() {
	var kept []record.Session
	for _, s := range c.sessions {
		if len(c.uploadsOf(s)) > 0 {
			kept = append(kept, s)
		} else {
			c.records = append(c.records, record.Sessions.Delete(sessionKey(s)))
		}
	}
	c.sessions = kept
}

func sessionKey(s record.Session) string { return strconv.FormatInt(s.DisabledIn, 10) }
