// Package session decides how the scheduler treats its workers and clients: who may register,
// what a returning peer keeps, and when a silent one is removed. It also connects the state
// machines of packages state, coord, batch and uploads, and collects their journal records.
//
// A [Session] performs no I/O, never reads the clock and starts no goroutines, and the same calls
// always have the same effects. It leaves those effects to a [Driver] and to each peer's connection.
// Package loop implements them with sockets and files, and package simulate in memory.
//
// The driver works in turns:
//
//  1. [Session.BeginTurn] sets the time.
//  2. Any number of calls report what happened.
//  3. [Session.FinishTurn] lets the machines react to each other, and sends the messages.
//  4. [Session.Commit] returns the records, which the journal must append as one group.
//
// Files are grouped by prefix:
//
//   - session: the Session type, its driver, outgoing messages and the periodic tick.
//   - worker: registration, liveness, runtimes and nannies.
//   - client: registration, liveness, reconnection, and locks and other coordination primitives.
//   - batch: the exchange between the batch machine, the task state machine and the batch store.
//   - journal: what is recorded, and how a restarted scheduler recovers it.
package session

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/multimap"
	"github.com/gdask/gdask/core/scheduler/state"
)

// fireAndForget is the client that owns fire_and_forget tasks, as in Dask.
const fireAndForget = "fire-and-forget"

// Config holds a session's settings. Package options documents those with the same names.
type Config struct {
	State state.Config
	Coord coord.Config

	GDaskWorkerTTL time.Duration
	WorkerGrace    time.Duration // none unless positive
	ClientTTL      time.Duration
	ClientGrace    time.Duration
	IdleTimeout    time.Duration

	Journaled   bool // Recover will be called
	RefusesCode bool // clients may not send code to workers
}

// Session is the state of one scheduler. It must be owned by a single goroutine.
type Session struct {
	config  Config
	driver  Driver
	machine *state.Machine

	clock    clock.Clock // stops while the scheduler is paused; the machines share it
	now      clock.Time  // start of the current turn, for timeouts
	wall     time.Time   // the same, for display and the journal
	lastTick time.Time   // without a monotonic reading, which would hide that the system slept

	workers            map[string]*Worker // by address
	absent             map[string]*Worker // a subset of workers
	clients            map[string]*Client // by ID
	savedMessageCounts map[string]int64   // see saveMessageCount
	startingNannies    map[string]startingNanny
	rejected           []state.RejectedWorker // by the state machine, during a registration
	totals             Totals

	sortedWorkers []*Worker             // workers, sorted by compareWorkers
	absentByAlias multimap.Map[*Worker] // absent, by address, name and nanny
	taskClients   multimap.Map[*Client] // clients, by the worker whose task created them
	lastScan      workerScan

	// The recipients of the last messages, which usually receive the next ones too.
	lastWorker *Worker
	lastClient *Client

	coordination  coordination
	batches       batches
	uploads       uploadState
	sharedResults sharedResults
	journal       journalState
	idleTimer     idleTimer
}

// Totals holds cumulative counts since startup.
type Totals struct {
	WorkersAdded, WorkersRemoved int64
	ClientsAdded, ClientsRemoved int64
}

// New returns a session without workers or clients.
func New(now time.Time, c Config, d Driver) *Session {
	s := &Session{
		config:          c,
		driver:          d,
		machine:         state.New(c.State),
		workers:         map[string]*Worker{},
		absent:          map[string]*Worker{},
		clients:         map[string]*Client{},
		startingNannies: map[string]startingNanny{},
		coordination:    coordination{machine: coord.New(c.Coord), waiting: map[coord.Ticket]func(coord.Reply){}},
		idleTimer:       idleTimer{limit: c.IdleTimeout},
	}
	s.machine.UseClock(&s.clock)
	s.BeginTurn(now)
	s.Apply(state.AddClient{ID: fireAndForget})
	return s
}

// FinishTurn passes the turn's changes between the state machines, and sends the resulting messages.
func (s *Session) FinishTurn() {
	s.runBatches()
	s.Flush()

	if len(s.coordination.awaitingTasks) > 0 {
		s.submitForKnownTasks()
	}
	if s.journal.finishedRecovery != nil {
		s.reportRecovery(s.journal.finishedRecovery)
		s.journal.finishedRecovery = nil
	}
}

// Apply passes an event to the task state machine.
func (s *Session) Apply(e state.Event) { s.machine.Apply(s.wall, e) }

// Machine returns the task state machine, for queries.
func (s *Session) Machine() *state.Machine { return s.machine }

// Now returns the time at which the current turn began.
func (s *Session) Now() time.Time { return s.wall }

// Clock returns the clock for timeouts, which the caller must not change.
func (s *Session) Clock() *clock.Clock { return &s.clock }

// Totals returns the numbers of peers that have joined and left.
func (s *Session) Totals() Totals { return s.totals }

func (s *Session) log(level hclog.Level, text string, fields ...any) {
	s.driver.Notify(LogLine{Level: level, Text: text, Fields: fields})
}

// ExpectDisconnects records that all peers are being told of a shutdown, so that none counts as lost.
func (s *Session) ExpectDisconnects() {
	for _, w := range s.workers {
		w.ExpectedExit = true
	}
	for _, c := range s.clients {
		c.shutdownNotified = true
	}
}

// CancelBatches cancels the batches of a scheduler that is shutting down permanently.
func (s *Session) CancelBatches() {
	s.batches.shuttingDown = true
	if s.batches.machine != nil {
		s.batches.machine.CancelAll(s.wall, "the cluster was shut down")
		s.saveBatches()
	}
}

// Suspend replaces FinishTurn in the last turn before a restart. The following Commit leaves
// the journal complete.
func (s *Session) Suspend() {
	s.batches.shuttingDown = true
	s.journal.historyDue = s.now

	s.runBatches()
	s.Flush()
}
