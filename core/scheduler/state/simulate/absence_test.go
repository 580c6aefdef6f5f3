package simulate

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/session"
	workerstate "github.com/gdask/gdask/sdk/worker/state"
)

// backlog holds the messages in one direction of a worker's stream that have not been read. Each
// function sends one of them on a connection.
type backlog []func(*link)

// send adds a message, and sends it unless l is nil.
func (b *backlog) send(l *link, write func(*link)) {
	*b = append(*b, write)
	if l != nil {
		write(l)
	}
}

func (b *backlog) markRead() { *b = (*b)[1:] }

func (b *backlog) replay(l *link) {
	if bug := l.world.Bug; bug != nil && bug.SkipsReplay {
		*b = nil
	}
	for _, write := range *b {
		write(l)
	}
}

// resumeWorker continues a worker's stream on l, if the scheduler still has it.
func (s *scheduler) resumeWorker(ses *workerSession, l *link) {
	n := ses.worker
	accepted := !ses.gone
	l.toNode(func() { n.post(func() { n.resumed(l, accepted) }) })
	if !accepted {
		return
	}

	ses.link = l
	ses.lost = false
	ses.markSeen()
	ses.down.replay(l)
	s.do(n.name+" resumes its stream", func() { s.session.ResumeWorker(ses.registered) })
}

// resumed handles the reply to a request to resume the stream.
func (n *worker) resumed(l *link, accepted bool) {
	if n.joining != l {
		return
	}
	n.apply(workerstate.Offline(false))

	if !accepted {
		n.resumable = false
		n.disconnected(l)
		return
	}

	n.joining = nil
	n.link = l
	n.stream.up.replay(l)
}

// workerDisconnected handles a closed worker connection, and probes whether the process has exited.
func (s *scheduler) workerDisconnected(l *link, n *worker) {
	ses := s.sessions[n.address]
	if ses == nil || ses.link != l {
		return
	}

	ses.markLost(s.world.now)
	s.do(n.name+" disconnects", func() { s.session.DisconnectWorker(ses.registered, s.world.clock(), "connection closed") })

	s.after(s.world.delay(), func() {
		if n.dead && !n.route.isCut() && !ses.gone {
			s.do(n.name+" has exited", func() { s.session.ConfirmExit(ses.registered) })
		}
	})
}

func (ses *workerSession) markSeen() {
	ses.lastMessage = ses.worker.world.now
	ses.registered.SetLastSeen(ses.worker.world.clock())
}

func (ses *workerSession) markLost(lastSign time.Duration) {
	if !ses.lost {
		ses.lost = true
		ses.lastSign = lastSign
	}
}

// watchHost tells the session when a worker's host goes silent and when it answers again.
func (s *scheduler) watchHost(ses *workerSession) {
	w := s.world
	n := ses.worker
	silent := w.isSilent(n.route)

	switch {
	case silent == ses.lost || ses.registered.Disconnected():
	case silent:
		ses.markLost(n.route.cutAt)
		lastSign := w.clock().Add(n.route.cutAt - w.now)
		s.do(n.name+" is silent", func() { s.session.HostSilent(ses.registered, lastSign) })
	default:
		ses.lost = false
		s.do(n.name+" answers", func() { s.session.HostAnswers(ses.registered) })
	}
}

// workerTTL is short enough for frozen workers and slow disconnects to exceed it.
const workerTTL = 8 * time.Second

// tick verifies that a tick removes exactly the workers that have exceeded their TTL or grace period.
func (s *scheduler) tick() {
	w := s.world
	before := slices.Clone(s.list)

	if gap := w.now - s.lastTick; gap > maxTickGap {
		s.pauseEnd = w.now
		skipped := gap - session.TickInterval // see Session.BeginTurn
		for _, ses := range before {
			ses.lastMessage = min(ses.lastMessage+skipped, w.now)
		}
	}
	s.lastTick = w.now

	var remaining []*workerSession
	for _, ses := range before {
		s.watchHost(ses)

		retired := ses.registered.Disconnected() && ses.registered.ExpectedExit
		exited := retired || s.machine.HasExited(ses.worker.address)
		overdue := w.now-max(ses.lastSign, ses.lastMessage, s.pauseEnd) >= workerGrace
		ses.abandoned = ses.lost && (exited || overdue) && !w.scenario.noGrace
		if !ses.abandoned {
			remaining = append(remaining, ses)
		}
	}

	ttl := max(workerTTL, 10*time.Duration(session.WorkerHeartbeat(len(remaining))*float64(time.Second)))
	for _, ses := range remaining {
		ses.expired = w.now-ses.lastMessage > ttl
	}

	s.do("Tick", s.session.Tick)
	s.checkCordons()

	for _, ses := range before {
		if ses.gone != (ses.expired || ses.abandoned) {
			w.fail("", "%s has been silent for %v with a TTL of %v; absent: %t; removed: %t",
				ses.worker.name, w.now-ses.lastMessage, ttl, ses.lost, ses.gone)
		}
	}
}
