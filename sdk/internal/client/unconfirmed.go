package client

import (
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// maxUnconfirmed is the number of messages after which the client sends an extra
// heartbeat to have them confirmed. This keeps the backlog small.
const maxUnconfirmed = 64

// unconfirmed holds messages that the scheduler may not have received. Messages in flight
// are lost when a connection breaks, so they are resent after a reconnect. The scheduler
// handles heartbeats in order with other messages, so a heartbeat's reply confirms
// everything sent before it.
type unconfirmed struct {
	messages       []wire.Msg
	heartbeats     []int // len(messages) at each unanswered heartbeat, oldest first
	sentEarlier    int   // messages[:sentEarlier] were sent on a connection that was lost
	sinceHeartbeat int   // messages sent since the last heartbeat
}

// add retains messages until they are confirmed. It skips those that are regenerated on
// every reconnect: heartbeats and messages about the keys that this client wants.
func (u *unconfirmed) add(clientID string, messages []wire.Msg) {
	for _, m := range messages {
		switch m := m.(type) {
		case *wire.HeartbeatClient, *wire.ReportKey:
			continue
		case *wire.ClientDesiresKeys:
			if m.Client == clientID {
				continue
			}
		}
		u.messages = append(u.messages, m)
		u.sinceHeartbeat++
	}
}

// heartbeatSent records which messages the heartbeat's reply will confirm.
func (u *unconfirmed) heartbeatSent() {
	u.heartbeats = append(u.heartbeats, len(u.messages))
	u.sinceHeartbeat = 0
}

// heartbeatAnswered drops the messages confirmed by the oldest heartbeat.
func (u *unconfirmed) heartbeatAnswered() {
	if len(u.heartbeats) == 0 {
		return
	}
	n := u.heartbeats[0]
	u.heartbeats = slices.Delete(u.heartbeats, 0, 1)
	for i := range u.heartbeats {
		u.heartbeats[i] -= n
	}
	u.messages = slices.Delete(u.messages, 0, n)
}

// connectionLost discards the outstanding heartbeats, which will never get a reply.
func (u *unconfirmed) connectionLost() {
	u.heartbeats, u.sentEarlier = nil, len(u.messages)
}

// harmfulTwice reports whether m is not idempotent. Such messages are dropped instead of resent.
func harmfulTwice(m wire.Msg) bool {
	_, event := m.(*wire.LogEvent)
	return event || m.Op() == "queue_release"
}

// resendUnconfirmed resends the unconfirmed messages on a new connection. The scheduler
// may already have received some of them; it leaves known tasks unchanged. The caller
// must hold c.mu.
func (c *Client) resendUnconfirmed() {
	messages, sentEarlier := c.link.unconfirmed.messages, c.link.unconfirmed.sentEarlier
	c.link.unconfirmed = unconfirmed{}
	others := wantedByOthers(messages, c.id)
	for i, m := range messages {
		if i < sentEarlier && harmfulTwice(m) {
			continue
		}
		switch old := m.(type) {
		case *wire.UpdateGraph:
			again := *old
			again.Keys = slices.DeleteFunc(slices.Clone(old.Keys), func(k wire.Key) bool { return !c.isPending(k) && !others[k] })
			if len(again.Keys) > 0 {
				c.send(&again)
			}
		case *wire.ClientReleasesKeys:
			if keys := slices.DeleteFunc(slices.Clone(old.Keys), c.isPending); len(keys) > 0 {
				c.send(&wire.ClientReleasesKeys{Keys: keys, Client: old.Client})
			}
		default:
			c.send(m)
		}
	}
}

// isPending reports whether any of this client's futures is waiting for k.
func (c *Client) isPending(k wire.Key) bool {
	s := c.keys.table.Get(k)
	return s != nil && !s.status.done()
}

// wantedByOthers returns the keys that messages request on behalf of another client, as
// [Client.FireAndForget] does.
func wantedByOthers(messages []wire.Msg, clientID string) map[wire.Key]bool {
	keys := map[wire.Key]bool{}
	for _, m := range messages {
		if d, ok := m.(*wire.ClientDesiresKeys); ok && d.Client != clientID {
			for _, k := range d.Keys {
				keys[k] = true
			}
		}
	}
	return keys
}
