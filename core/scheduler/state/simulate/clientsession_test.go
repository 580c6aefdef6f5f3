package simulate

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// clientGrace is how long the scheduler keeps a disconnected client's tasks.
const clientGrace = 3 * time.Second

const clientTTL = 5 * time.Second

// clientSession is the scheduler's end of a client's connection. It implements session.Link.
type clientSession struct {
	client     *client
	link       *link
	registered *session.Client
	lostAt     time.Duration // when the scheduler noticed the end of the connection
}

func (ses *clientSession) Send(m wire.Msg) {
	c := ses.client
	l := ses.link

	for _, m := range c.world.Bug.toClient(c.world, m) {
		c.world.record("scheduler> ", c.id, m)
		c.world.stats.Messages++
		l.toNode(func() {
			c.post(func() {
				if c.link == l || c.connecting == l {
					c.read(m)
				}
			})
		})
	}
}

func (ses *clientSession) Close() {
	ses.link.disconnect(false)
	ses.client.world.scheduler.after(0, ses.link.schedulerEnd) // even if the route is cut
}

// currentSession returns nil unless the scheduler still reads l.
func (s *scheduler) currentSession(c *client, l *link) *clientSession {
	ses := s.clients[c.id]
	if ses == nil || ses.link != l || ses.registered.Link() != ses {
		return nil
	}
	return ses
}

// connectClient starts a client's session, or resumes it on a new connection.
func (s *scheduler) connectClient(c *client, l *link, keys []wire.Key) {
	m := &wire.RegisterClient{Client: c.id, Environment: c.environment}
	if s.world.scenario.environments {
		m.Versions = must(wire.OpaqueOf(map[string]any{"packages": map[string]any{"python": "3.13.1"}}))
	}
	if c.insideTask() {
		m.Worker = c.worker.address
	}

	ses := &clientSession{client: c, link: l}
	s.clients[c.id] = ses
	s.do(c.id+" connects", func() {
		ses.registered = s.session.AddClient(m, session.Origin{GDask: true}, ses)
		c.lease.duration = s.session.LockGrace(ses.registered) * 9 / 10
		if bug := s.world.Bug; bug != nil {
			c.lease.duration += bug.ExtraLease
		}

		s.session.AfterSync(func() {
			if s.currentSession(c, l) != nil {
				s.session.ResumeClient(ses.registered, keys)
			}
		})
	})
}

// clientDisconnected handles a broken client connection.
func (s *scheduler) clientDisconnected(c *client, l *link) {
	if ses := s.currentSession(c, l); ses != nil {
		ses.lostAt = s.world.now
		s.do(c.id+" disconnects", func() { s.session.ClientDisconnected(ses.registered, ses, false) })
	}
}

// clientRemoved verifies that a running program has had its grace period.
func (s *scheduler) clientRemoved(id string) {
	w := s.world
	c := w.clients[slices.IndexFunc(w.clients, func(c *client) bool { return c.id == id })]
	w.record("scheduler", " removes", id)

	ses := s.clients[id]
	tooEarly := ses != nil && (ses.lostAt == 0 || w.now-ses.lostAt <= clientGrace)
	if tooEarly && !c.gone && !c.insideTask() {
		w.fail("", "%s is removed before its grace period has passed", id)
	}

	c.removals++
	if !c.gone {
		w.reportLoss(id + " is removed")
	}
}

// fromClient handles a message from a client.
func (s *scheduler) fromClient(c *client, l *link, m any) {
	ses := s.currentSession(c, l)
	if ses == nil {
		return
	}

	ses.registered.SetLastSeen(s.world.clock())
	s.do(m, func() {
		switch m := m.(type) {
		case state.Event:
			s.session.Apply(m)
			s.session.CountMessages(ses.registered, 1)
		case *wire.ConfirmMessages:
			s.session.ConfirmMessages(ses.registered, ses, nil)
		case *wire.CloseClient:
			s.session.ClientDisconnected(ses.registered, ses, true)
			l.disconnect(false)
		}
	})
}
