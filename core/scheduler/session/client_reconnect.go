package session

import (
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// gdask's clients keep their futures when their connection breaks. The client numbers its
// messages and the scheduler counts them, so after reconnecting the client resends exactly
// those that were lost. The count is journaled with the changes that it covers, and is
// reported only once it is synced. Older Go clients do not number their messages: they take
// the reply to a heartbeat as a confirmation, so that reply waits for the sync too.

// reconnectClient gives a known client its new connection, and closes the old one if that is still open.
func (s *Session) reconnectClient(c *Client, from Origin, conn Link) {
	if c.conn != nil {
		c.conn.Close() // the client noticed the lost connection before we did
		s.addClientEvent(c, status.ClientBack, "lost its connection and reconnected")
	} else if !c.restored {
		absence := s.now.Sub(c.disconnectedAt)
		s.addClientEvent(c, status.ClientBack, "reconnected after "+digits.Seconds(absence.Seconds()))
	}

	c.conn = conn
	c.host = from.Host
	c.restored = false
	c.SetLastSeen(s.wall)

	s.log(hclog.Info, "client reconnected", "client", c.ID)
}

// maxSavedMessageCounts bounds Session.savedMessageCounts, which is emptied when it is full.
const maxSavedMessageCounts = 1 << 16

// saveMessageCount lets a removed client that returns continue its numbering. Otherwise it would resend
// messages that were handled but not confirmed, and its fire-and-forget tasks would run again.
func (s *Session) saveMessageCount(c *Client) {
	if !c.resumes {
		return
	}

	if s.savedMessageCounts == nil || len(s.savedMessageCounts) >= maxSavedMessageCounts {
		s.savedMessageCounts = map[string]int64{}
	}
	s.savedMessageCounts[c.ID] = c.received
}

// IsNumbered reports whether a client counts a message. Those that concern only one connection
// are never resent.
func IsNumbered(m wire.Msg) bool {
	switch m.Op() {
	case "heartbeat-client", "resume-client", "confirm-messages", "send-small-results":
		return false
	}
	return true
}

// CountMessages records that n numbered messages were handled. It must be called in the same turn,
// so that a crash keeps both their changes and the count, or neither.
func (s *Session) CountMessages(c *Client, n int64) {
	c.received += n
	s.recordClient(c)
}

// ResumeClient sends a client the state of its futures, followed by the number of messages handled.
// The client drops those messages, so its earlier connections must have been read to the end, and the
// journal synced since.
func (s *Session) ResumeClient(c *Client, keys []wire.Key) {
	reply := &wire.ClientResumed{Known: c.resumes, Received: c.received, Unknown: []wire.Key{}, Unfinished: []wire.Key{}}
	c.resumes = true
	s.recordClient(c)

	known := make([]wire.Key, 0, len(keys))
	for _, k := range keys {
		current, ok := s.machine.State(k)
		if !ok {
			reply.Unknown = append(reply.Unknown, k)
			continue
		}

		known = append(known, k)
		if current != state.Memory && current != state.Erred {
			reply.Unfinished = append(reply.Unfinished, k)
		}
	}

	if i := slices.IndexFunc(c.prepared, s.machine.HasSwitched); i >= 0 {
		s.warnRunStateLost(c.prepared[i])
	}

	// This sends the results and errors, which must precede the reply.
	s.Apply(state.ClientDesiresKeys{Client: c.ID, Keys: known})
	s.Flush()
	s.revokeLocks(c)
	s.SendToClient(c.ID, reply)
}

// ConfirmMessages tells a client, after the next sync, how many messages were handled and which of its
// released tasks are still needed. The reply is only for conn, since a later connection would misread it.
func (s *Session) ConfirmMessages(c *Client, conn Link, released []wire.Key) {
	if c.conn != conn {
		return
	}

	reply := &wire.MessagesConfirmed{Received: c.received, Needed: []wire.Key{}}
	for _, k := range released {
		if _, known := s.machine.State(k); known {
			reply.Needed = append(reply.Needed, k)
		}
	}

	s.AfterSync(func() {
		// The client may reconnect between the request and the sync.
		if c.conn == conn {
			conn.Send(reply)
		}
	})
}
