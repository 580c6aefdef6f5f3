package simulate

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// workerSession is the scheduler's end of a worker's connection. It implements session.WorkerLink.
type workerSession struct {
	worker     *worker
	link       *link
	registered *session.Worker
	gone       bool
	down, up   backlog

	// What the checks know, independently of the session.
	lastMessage time.Duration
	lastSign    time.Duration // of life, when it was lost
	lost        bool          // its connection has closed, or its host is silent
	abandoned   bool          // it is lost, and will not return in time
	expired     bool          // it has exceeded its TTL
	withdrew    bool          // the worker has withdrawn the rare runtime
	aloneRun    int64         // latest run that the worker started alone
	closing     bool          // its status says that it will exit
}

func (ses *workerSession) Send(m wire.Msg) {
	w := ses.worker.world
	w.scheduler.checkOrder(state.WorkerMessage{Address: ses.worker.address, Msg: m})
	w.checkBatchMessage(ses.worker, m)

	for _, out := range w.Bug.toWorker(w, ses.worker.address, m) {
		w.scheduler.toWorker(out.Address, out.Msg)
	}
}

func (ses *workerSession) Detach(reason string) {
	n := ses.worker
	s := n.world.scheduler
	n.world.record("scheduler", " removes", n.address)

	if reason == "registered again" {
		n.world.rejoined = true
	} else if !n.replaced {
		n.world.reportLoss(n.name + " is removed")
	}
	if n.replaced && ses.closing && !n.outOfMemory {
		n.switchedAt = n.world.clock()
	}
	s.losses++

	n.giveUp()
	ses.gone = true
	if s.sessions[n.address] == ses {
		delete(s.sessions, n.address)
	}
	s.list = slices.DeleteFunc(s.list, func(x *workerSession) bool { return x == ses })
	s.lostWorkers = append(s.lostWorkers, n.address)

	if n.outOfMemory && !ses.expired { // after the TTL, the scheduler does not wait for a report
		s.reportOutOfMemory(ses)
	} else if !ses.closing && !ses.registered.ExpectedExit {
		s.countDeath(n)
	}
}

func (ses *workerSession) Close() { ses.link.disconnect(false) }

func (s *scheduler) toWorker(address string, m wire.Msg) {
	ses := s.sessions[address]
	if ses == nil {
		return
	}

	if c, ok := m.(*wire.ComputeTask); ok && c.Runtime == "rare" && ses.withdrew {
		s.world.fail(c.Key, "%s receives %v after withdrawing its runtime", ses.worker.name, c.Key)
	}

	s.world.record("scheduler> ", address, m)
	s.world.stats.Messages++
	s.sendTo(ses, m)
}

func (s *scheduler) sendTo(ses *workerSession, m wire.Msg) {
	ses.down.send(ses.link, func(l *link) {
		l.toNode(func() { ses.worker.receive(l, m) })
	})
}

// register adds a worker. The reply is the first message that the worker receives.
func (s *scheduler) register(n *worker, l *link, m *wire.RegisterWorker) {
	ses := &workerSession{worker: n, link: l, lastMessage: s.world.now}
	ses.registered = session.NewWorker(s.world.clock(), m, session.Origin{Host: n.host, GDask: !n.python}, ses)
	s.sessions[n.address] = ses
	s.list = append(s.list, ses)

	epoch := s.session.Epoch()
	l.toNode(func() { n.registered(ses, l, epoch) })

	s.do(state.AddWorker{Address: m.Address, Held: m.Held}, func() {
		before := slices.Clone(s.list)
		refusal := s.session.AddWorker(ses.registered)
		if refusal != "" {
			s.world.fail("", "%s is rejected: %s", n.name, refusal)
		}

		for _, other := range before {
			if other.gone && other.worker != n && !other.worker.dead {
				s.world.fail("", "the registration of %s removes %s, which is alive", n.name, other.worker.name)
			}
		}
	})
}

func (s *scheduler) removeWorker(ses *workerSession, reason string) {
	s.do(reason, func() { s.session.RemoveWorker(ses.registered, reason) })
}

// countDeath counts an unexpected worker exit against the tasks it was processing.
func (s *scheduler) countDeath(n *worker) {
	s.world.stats.Lost++
	for _, k := range s.machine.Processing(n.address) {
		s.world.oracle.model(k).deaths++
	}
}

// runOf returns the run ID in a report, or 0.
func runOf(m wire.Msg) int64 {
	switch m := m.(type) {
	case *wire.TaskFinished:
		return m.RunID
	case *wire.TaskErred:
		return m.RunID
	case *wire.LongRunning:
		return m.RunID
	}
	return 0
}

// fromWorkerChecked handles a report and verifies that the scheduler does not attribute
// it to a newer run on the same worker. At most, the scheduler may restart the task.
func (s *scheduler) fromWorkerChecked(l *link, n *worker, m wire.Msg, run int64) {
	if run == 0 {
		s.fromWorker(l, n, m)
		return
	}

	k := keyOf(m)
	before := s.machine.CurrentRun(k)
	s.fromWorker(l, n, m)

	if before.Worker != n.address || before.ID == run {
		return
	}

	after := s.machine.CurrentRun(k)
	task, _ := s.machine.Task(k)
	if (after != before && after.ID == before.ID) || task.State == state.Memory || task.State == state.Erred {
		s.world.fail(k, "%s about run %d of %v changes run %d", m.Op(), run, k, before.ID)
	}
}

func keyOf(m wire.Msg) wire.Key {
	switch m := m.(type) {
	case *wire.TaskFinished:
		return m.Key
	case *wire.TaskErred:
		return m.Key
	case *wire.LongRunning:
		return m.Key
	}
	return ""
}

// fromWorker handles a message from a worker.
func (s *scheduler) fromWorker(l *link, n *worker, m wire.Msg) {
	ses := s.sessions[n.address]
	if ses == nil || ses.link != l {
		return // from a closed session
	}
	ses.markSeen()
	ses.up.markRead()

	e := session.WorkerEvent(n.address, m)
	if alone, ok := e.(state.StartedAlone); ok {
		ses.aloneRun = alone.RunID
	}
	if e != nil {
		s.apply(e)
		return
	}

	s.do(m, func() {
		known := s.session.HandleWorkerMessage(ses.registered, m)
		if !known {
			s.world.fail("", "a worker sends %s, which the scheduler does not handle", m.Op())
		}
	})
}

// heartbeat handles a worker's heartbeat, which may overtake messages on its stream. It
// reports whether the worker is registered.
func (s *scheduler) heartbeat(n *worker, metrics wire.Metrics, running []state.KeyDuration) bool {
	ses := s.sessions[n.address]
	if ses == nil || ses.registered.Disconnected() {
		return false
	}

	ses.lastMessage = s.world.now
	s.do(state.Heartbeat{Address: n.address}, func() {
		s.session.Heartbeat(ses.registered, metrics, running)
	})
	return true
}
