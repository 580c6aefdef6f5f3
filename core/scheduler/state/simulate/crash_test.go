package simulate

import (
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
)

// journal is the scheduler's journal. Only its synced part survives a crash.
type journal struct {
	synced      record.State
	epoch       int64
	unsynced    []record.Record
	handled     []handledMessage // client messages whose records are not synced yet
	syncPlanned bool
	crashAt     int64 // event count at which the scheduler crashes next; 0 if no crash is due
}

type handledMessage struct {
	client *client
	link   *link
}

// restoredGrace is how long a client has to reconnect after a crash.
const restoredGrace = 30 * time.Second

// collect moves the machine's records to the journal, which syncs them a little later.
func (s *scheduler) collect() {
	j := &s.journal
	j.unsynced = append(j.unsynced, s.machine.TakeRecords()...)
	if !j.syncPlanned && len(j.unsynced)+len(j.handled) > 0 {
		j.syncPlanned = true
		s.world.after(s.world.between(0, 30*time.Millisecond), s.sync)
	}
}

// sync makes all records durable, and confirms the client messages that caused them.
func (s *scheduler) sync() {
	j := &s.journal
	j.synced.Apply(j.unsynced...)
	if s.world.chance(5) {
		j.synced.Tasks() // drops unreachable tasks, as a compaction does
	}
	for _, m := range j.handled {
		if c := m.client; c.link == m.link {
			c.unconfirmed = c.unconfirmed[1:]
		}
	}
	j.unsynced, j.handled, j.syncPlanned = nil, nil, false
}

// planCrash makes the scheduler crash after one of the next events.
func (s *scheduler) planCrash() {
	s.journal.crashAt = s.world.stats.Events + 1 + s.world.rng.Int64N(50)
}

func (s *scheduler) crashIfDue() {
	if at := s.journal.crashAt; at > 0 && s.world.stats.Events >= at && !s.world.faultsStopped {
		s.crash()
	}
}

// crash replaces the scheduler with one that has only the synced records. Messages that
// were not flushed are lost, and all connections close.
func (s *scheduler) crash() {
	w, j := s.world, &s.journal
	w.record("scheduler", " crashes", "")
	w.stats.Crashes++
	j.unsynced, j.handled, j.crashAt = nil, nil, 0
	for _, ses := range s.list {
		n, l := ses.worker, ses.link
		ses.gone = true
		l.disconnect(w.chance(10), func() { n.post(func() { n.disconnected(l) }) })
	}
	s.sessions, s.list, s.operations, s.workersToClose = map[string]*session{}, nil, nil, nil
	s.recover()
	for _, id := range slices.Sorted(maps.Keys(s.clients)) {
		s.awaitClient(s.clients[id].client, s.clients[id].link)
	}
	for _, c := range w.clients { // its removal may have been lost
		if s.clients[c.id] == nil && len(s.machine.Wants(c.id)) > 0 {
			s.awaitClient(c, nil)
		}
	}
	if w.chance(30) {
		w.afterInBackground(w.between(0, 600*time.Millisecond), s.planCrash) // in the middle of the recovery
	}
}

// recover starts a new machine from the journal.
func (s *scheduler) recover() {
	s.journal.epoch++
	s.machine = state.New(s.config)
	s.machine.Apply(s.world.clock(), state.Recover{State: &s.journal.synced, Epoch: s.journal.epoch})
	s.collect()
	s.check()
	s.flush()
}

// awaitClient closes a client's connection to the crashed scheduler, and gives it time to
// reconnect to the new one.
func (s *scheduler) awaitClient(c *client, l *link) {
	ses := &clientSession{client: c}
	s.clients[c.id] = ses
	s.handle(state.AddClient{ID: c.id})
	if l != nil {
		l.disconnect(false, func() { c.post(func() { c.schedulerCrashed(l) }) })
	}
	s.world.after(restoredGrace, func() {
		if s.clients[c.id] == ses && ses.link == nil && ses.disconnectCount == 0 {
			s.removeClient(c)
		}
	})
}

// schedulerCrashed reconnects and resends the unconfirmed messages. Unlike a disconnect,
// it does not excuse any cancelled future.
func (c *client) schedulerCrashed(l *link) {
	if c.connecting == l {
		c.connecting = nil
		c.dial()
	}
	if c.link != l {
		return
	}
	c.backlog, c.unconfirmed = append(c.unconfirmed, c.backlog...), nil
	c.crashes++
	c.reconnect()
}
