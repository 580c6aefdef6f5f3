package session

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// A Go client cancels the holders of its locks shortly before its lock grace has passed since its last
// message. Until then, it is removed only if it has closed or is known to be dead.

const (
	// minLockGrace leaves a client enough time to renew its lease.
	minLockGrace = 3 * time.Second

	// movedGrace is how long a client takes refused connections as proof that no scheduler is running.
	movedGrace = 5 * time.Minute
)

// LockGrace returns how long a Go client keeps its locks after its last message.
func (s *Session) LockGrace(c *Client) time.Duration {
	if c.taskWorker != "" {
		return max(s.config.WorkerGrace, minLockGrace)
	}
	return max(s.config.ClientGrace, minLockGrace)
}

// holdsLocks reports whether c is a gdask client that holds a lock.
func (s *Session) holdsLocks(c *Client) bool {
	return c.GDask && s.coordination.machine.HoldsLocks(c.ID)
}

// lockHolderGrace returns how long a disconnected client that holds locks is kept.
func (s *Session) lockHolderGrace(c *Client) time.Duration {
	if !c.restored || c.schedulerAddress == s.coordination.address {
		return s.LockGrace(c)
	}

	// The client may be dialing the old address, until its worker finds the new one.
	discoveryDelay := movedGrace
	if w := s.workers[c.taskWorker]; w != nil {
		discoveryDelay = min(discoveryDelay, max(s.clock.At(w.Joined).Sub(c.disconnectedAt), 0))
	}
	return discoveryDelay + s.LockGrace(c)
}

// removeTaskClients removes the clients created by tasks on a lost worker, since the tasks are rerun
// elsewhere. Those that hold locks may still be running, so they remain as orphans.
func (s *Session) removeTaskClients(w *Worker) {
	for _, c := range s.taskClients.Get(w.Address) {
		// It belongs to an earlier worker at the same address.
		if c.orphanOf != nil {
			continue
		}

		c.orphanOf = w
		c.revokedAt = s.clock.At(c.LastSeen())
		if c.restored {
			// It has not reached this scheduler, and may have been dialing the old address until its worker joined.
			c.revokedAt = s.clock.At(w.Joined)
		}

		if s.isFinishedOrphan(c) {
			s.removeOrphan(c)
		} else {
			s.revokeLocks(c)
		}
	}
}

// removeOrphan removes a finished orphan, or has ClientDisconnected do so if it is still connected. A graph that the driver
// has read may be with an admission plugin or the graph reader. If the removal came first, nothing would release its tasks.
func (s *Session) removeOrphan(c *Client) {
	if c.conn != nil {
		c.conn.Close()
		return
	}
	s.removeClient(c, "worker removed")
}

// revokeLocks must precede any reply that would renew an orphan's lease.
func (s *Session) revokeLocks(c *Client) {
	m, err := wire.NewRequest(wire.RevokeLocksOp)
	if err == nil && c.orphanOf != nil {
		s.SendToClient(c.ID, m)
	}
}

// isFinishedOrphan reports whether the client's worker is gone, and its task no longer relies on any lock.
func (s *Session) isFinishedOrphan(c *Client) bool {
	if c.orphanOf == nil {
		return false
	}

	// A program host can outlive its worker, so the client's own connection must have closed too.
	isDead := c.orphanOf.contact == state.Exited && c.conn == nil && !c.CutOff
	isExpired := s.now.Sub(c.revokedAt) > s.LockGrace(c)
	return isDead || isExpired || !s.holdsLocks(c)
}

// absentHosts returns the hosts of the workers and Python clients that are within their grace period.
func (s *Session) absentHosts() map[string]coord.Absence {
	hosts := map[string]coord.Absence{}
	for _, w := range s.absent {
		hosts[w.host] = coord.CutOff
	}

	for _, c := range s.clients {
		switch {
		case c.GDask || c.conn != nil || c.restored:
		case c.CutOff:
			hosts[c.host] = coord.CutOff
		default:
			hosts[c.host] = max(hosts[c.host], coord.HungUp)
		}
	}
	return hosts
}

// AdmitRequest reports whether a request that the client sent during its nth connection may be applied.
// A delayed copy from an earlier connection could undo or repeat what the client has done since.
func (c *Client) AdmitRequest(n int) bool {
	c.newestConnection = max(c.newestConnection, n)
	return n == 0 || n == c.newestConnection
}
