package session

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// historyInterval is how often changes to the history are recorded.
const historyInterval = 2 * time.Second

// journalState holds what the session recovered from, and the records of the current turn.
type journalState struct {
	// Recover sets these.
	enabled    bool       // the session produces records
	epoch      wire.Epoch // identifies this scheduler among those that have used the journal
	incomplete string     // why acknowledged changes may be missing from the recovered state, if they may

	finishedRecovery *state.Recovery // set by Flush when recovery ends, until FinishTurn has reported it

	// lostClients has the addresses of the workers whose tasks' clients were restored, but expired. It is set by
	// expireClient, and matters only for a worker that comes from an earlier scheduler.
	lostClients map[string]bool

	// These collect during a turn, until Commit returns them.
	records []record.Record
	waiters []func() // from AfterSync

	historyDue clock.Time // when Commit next includes the history
}

// Record adds records to the journal, if there is one.
func (s *Session) Record(records ...record.Record) {
	if s.journal.enabled {
		s.journal.records = append(s.journal.records, records...)
	}
}

// AfterSync runs fn once all changes made so far are in the journal, which takes milliseconds.
// Calls run in order. fn never runs if the scheduler stops first.
func (s *Session) AfterSync(fn func()) {
	if !s.journal.enabled {
		fn()
		return
	}
	s.journal.waiters = append(s.journal.waiters, fn)
}

// Commit returns the turn's records. The driver must append them as one atomic group, so that a
// recovered state is always one that the session had between turns. Once they and all earlier
// records are synced, it must call the functions in order, during a turn.
func (s *Session) Commit() (records []record.Record, afterSync []func()) {
	j := &s.journal

	// These are taken even without a journal, so that they do not pile up in the catalog.
	s.Record(s.uploads.catalog.TakeRecords()...)
	if !j.enabled {
		return nil, nil
	}

	// The history is recorded between turns, so that it covers all events with the turn's time.
	if !s.now.Before(j.historyDue) {
		s.Record(s.machine.TakeHistoryRecords()...)
		j.historyDue = s.now.Add(historyInterval)
	}

	records = s.machine.TakeRecords()
	s.recordSharedResults(records)
	records = append(records, j.records...)
	afterSync = j.waiters

	clear(j.records)
	j.records = j.records[:0]
	j.waiters = nil
	return records, afterSync
}

// recordClient records a client's registration and message count.
func (s *Session) recordClient(c *Client) {
	// If a client is removed and its last messages are counted afterward, a new record would undo its deletion.
	if !s.journal.enabled || c.removed {
		return
	}

	s.Record(record.Clients.Put(c.ID, record.Client{
		Host:       c.host,
		Process:    c.Program,
		TaskWorker: c.taskWorker,
		Weight:     c.weight,
		Go:         c.GDask,
		Resumes:    c.resumes,
		Scheduler:  c.schedulerAddress,
		Received:   c.received,
		Python:     c.pythonProgram,
		Prepared:   c.prepared,
	}))
}
