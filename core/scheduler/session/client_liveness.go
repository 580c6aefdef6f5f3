package session

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

// restoredGrace is the minimum time a client has to reconnect after a scheduler restart,
// regardless of the configured grace period.
const restoredGrace = 30 * time.Second

// relocatedGrace replaces restoredGrace if the scheduler has a new address. The old host may have vanished
// without closing its connections, which takes a Python client over 30 seconds to notice.
const relocatedGrace = 90 * time.Second

// commPluginLag is how much later than a comm plugin's exit the end of a connection that it relayed may be noticed.
const commPluginLag = 5 * time.Second

// CommPluginExited reports the exit of the process that relays the scheduler's connections. Over UDP, clients then
// see only silence, as if the scheduler's host had vanished.
func (s *Session) CommPluginExited() { s.commPluginExit = s.now }

// clientGrace returns how long a disconnected client is kept: the longest of the periods that apply to it.
func (s *Session) clientGrace(c *Client) time.Duration {
	grace := s.config.ClientGrace
	if c.restored {
		grace = max(grace, restoredGrace)
	}
	if c.restored && c.taskWorker == "" && c.schedulerAddress != s.coordination.address {
		grace = max(grace, relocatedGrace)
	}

	if !s.commPluginExit.IsZero() && c.disconnectedAt.Sub(s.commPluginExit) < commPluginLag {
		grace = max(grace, relocatedGrace)
	}

	// Its task continues if the worker returns, and then still needs its futures.
	if w := s.workers[c.taskWorker]; w != nil && w.Absent() {
		grace = max(grace, s.config.WorkerGrace)
	}
	if c.missedGrace && s.workers[c.taskWorker] != nil {
		grace += max(s.workerTTL(true), 0)
	}
	if s.holdsLocks(c) {
		grace = max(grace, s.lockHolderGrace(c))
	}
	return grace
}

// ClientHeartbeat returns the heartbeat interval in seconds for n clients.
func ClientHeartbeat(n int) float64 { return 10 * WorkerHeartbeat(n) }

// clientTTL returns how long a gdask client's connection may be silent. Zero means no limit.
func (s *Session) clientTTL() time.Duration {
	switch {
	case s.config.ClientTTL < 0:
		return 0
	case s.config.ClientTTL > 0:
		return s.config.ClientTTL
	}
	return time.Duration(6 * ClientHeartbeat(len(s.clients)) * float64(time.Second))
}

// expireClients disconnects gdask clients whose heartbeats have timed out, and removes clients
// whose grace period has passed.
func (s *Session) expireClients() {
	for _, c := range s.selectClients(s.isFinishedOrphan) {
		s.removeOrphan(c)
	}

	ttl := s.clientTTL()
	isOverdue := func(c *Client) bool {
		if c.conn == nil {
			// A client cannot reconnect while it is paused, and its worker's heartbeat may precede it afterward.
			c.missedGrace = c.missedGrace || s.isPausedWithWorker(c, s.config.ClientGrace)
			return s.now.Sub(c.disconnectedAt) > s.clientGrace(c)
		}
		return c.GDask && ttl > 0 && s.Silence(c) > ttl && !s.isPausedWithWorker(c, ttl)
	}

	for _, c := range s.selectClients(isOverdue) {
		if c.conn == nil {
			s.expireClient(c)
			continue
		}

		s.log(hclog.Warn, "closing connection to unresponsive client",
			"client", c.ID, "silent for", s.Silence(c))
		c.conn.Close() // the driver reports the disconnect
	}
}

// isPausedWithWorker reports whether a silent client belongs to a task whose worker is silent too, but not absent.
// The task will continue with the worker, and still needs its futures. Locks do not wait that long.
func (s *Session) isPausedWithWorker(c *Client, ttl time.Duration) bool {
	w := s.workers[c.taskWorker]
	return w != nil && !w.Absent() && s.Silence(w) > ttl/2 && !s.holdsLocks(c)
}

// expireClient removes a client whose grace period has passed.
func (s *Session) expireClient(client *Client) {
	if client.restored && client.kind != commandClient {
		s.ReportLoss(fmt.Sprintf("client %s did not reconnect within %v after the scheduler restarted, "+
			"so its %s and any locks were released",
			cmp.Or(client.Program, client.ID), s.clientGrace(client),
			units.Count(len(s.machine.Wants(client.ID)), "future")))
	} else if released := s.describeReleasedFutures(client); released != "" {
		s.addClientEvent(client, status.ClientLost,
			fmt.Sprintf("did not reconnect within %v%s", s.clientGrace(client), released))
	}

	if client.restored && client.taskWorker != "" {
		if s.journal.lostClients == nil {
			s.journal.lostClients = map[string]bool{}
		}
		s.journal.lostClients[client.taskWorker] = true
	}

	s.saveMessageCount(client)
	s.removeClient(client, "did not reconnect in time")
}
