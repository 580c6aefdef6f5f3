package simulate

import (
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// interrupted is the status of the operations that a crash has left without a result.
const interrupted = "interrupted"

// journal is a journal on a simulated disk. Only its synced part survives a crash.
type journal struct {
	scheduler   *scheduler
	synced      record.State
	unsynced    []record.Record
	waiters     []func()
	syncPlanned bool
}

// append adds records, which are synced a little later.
func (j *journal) append(records []record.Record, afterSync ...func()) {
	w := j.scheduler.world
	j.unsynced = append(j.unsynced, w.Bug.toJournal(records)...)
	j.waiters = append(j.waiters, afterSync...)

	if !j.syncPlanned && len(j.unsynced)+len(j.waiters) > 0 {
		j.syncPlanned = true
		j.scheduler.after(w.between(0, 30*time.Millisecond), j.sync)
	}
}

// sync makes all records durable, and runs the functions that wait for that.
func (j *journal) sync() {
	j.synced.Apply(j.unsynced...)
	if j.scheduler.world.chance(5) {
		j.synced.Tasks() // drops unreachable tasks, as a compaction does
	}

	waiters := j.waiters
	j.dropUnsynced()
	for _, fn := range waiters {
		j.scheduler.do("synced", fn)
	}
}

func (j *journal) dropUnsynced() {
	j.unsynced = nil
	j.waiters = nil
	j.syncPlanned = false
}

// Save, Behind and Problem implement session.BatchStore.
func (j *journal) Save(out batch.Output, _ bool, synced func()) { j.append(out.Records, synced) }
func (j *journal) IsBacklogged() bool                           { return false }
func (j *journal) Problem() string                              { return "" }

// sync makes all changes so far durable.
func (s *scheduler) sync() {
	s.flush()
	s.journal.sync()
}

// planCrash makes the scheduler crash after one of the next events.
func (s *scheduler) planCrash() {
	s.crashAt = s.world.stats.Events + 1 + s.world.rng.Int64N(50)
}

func (s *scheduler) crashIfDue() {
	if at := s.crashAt; at > 0 && s.world.stats.Events >= at && !s.world.faultsStopped && !s.process.closed() {
		s.crash()
	}
}

// crash replaces the scheduler with one that has only the synced records. Messages that
// were not flushed are lost, and all connections close.
func (s *scheduler) crash() {
	w := s.world
	w.record("scheduler", " crashes", "")
	w.stats.Crashes++

	s.checkExits()
	s.losses++
	s.crashAt = 0
	s.journal.dropUnsynced()
	s.batchStore.dropUnsynced()
	s.giveUpUnsavedWorkers()

	for _, ses := range s.list {
		ses.gone = true
		ses.link.disconnect(w.chance(10))
	}
	for _, id := range slices.Sorted(maps.Keys(s.clients)) {
		s.clients[id].Close()
	}

	for _, op := range s.operations {
		op.then(state.OperationResult{Status: interrupted})
	}

	s.recover()
	s.repeatLockRequests()

	if w.chance(30) {
		w.afterInBackground(w.between(0, 600*time.Millisecond), s.planCrash) // in the middle of the recovery
	}
}

// recover starts a new session from the journals.
func (s *scheduler) recover() {
	s.sessions = map[string]*workerSession{}
	s.clients = map[string]*clientSession{}
	s.list = nil
	s.operations = nil

	s.lastTick = s.world.now
	s.epoch++
	s.session = session.New(s.world.clock(), s.config, s)
	s.machine = s.session.Machine()
	if s.world.scenario.batches {
		s.session.OpenBatches(must(batch.New(&s.batchStore.synced)), &s.batchStore)
	}
	s.session.Recover(wire.Epoch{Cluster: "simulated", Number: s.epoch}, session.Saved{State: &s.journal.synced})

	s.check()
	s.flush()
}
