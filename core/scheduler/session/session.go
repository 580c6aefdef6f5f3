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
	State state.Config // for the task state machine
	Coord coord.Config // for locks, queues, variables and events

	GDaskWorkerTTL time.Duration // longest silence of a gdask worker; zero means State.WorkerTTL, negative no limit
	WorkerGrace    time.Duration // how long an absent worker is kept; none unless positive
	ClientTTL      time.Duration // longest silence of a gdask client; zero means six heartbeats, negative no limit
	ClientGrace    time.Duration // how long a disconnected client's futures are kept
	IdleTimeout    time.Duration // how long the scheduler may be idle before it shuts down; zero means no limit

	Journaled   bool // Recover will be called
	RefusesCode bool // clients may not send code to workers
}

// Session is the state of one scheduler. One goroutine, the driver's loop, owns it and every Worker and Client in it.
// Only the methods that say so may be called from other goroutines.
type Session struct {
	// New sets these, and they never change.
	config  Config
	driver  Driver         // performs all I/O
	machine *state.Machine // the task state machine

	// BeginTurn sets these.
	clock clock.Clock // stops while the scheduler is paused; the machines share it
	now   clock.Time  // start of the current turn, for timeouts
	wall  time.Time   // the same, for display and the journal

	// lastTick is when Tick or Recover last ran. It has no monotonic reading, which would hide that the system slept.
	lastTick time.Time

	commPluginExit clock.Time // set by CommPluginExited

	// These hold the workers from listWorker to unlistWorker, including absent ones.
	workers       map[string]*Worker // by address
	sortedWorkers []*Worker          // in the order they joined

	// These hold the absent workers, from beginAbsence to endAbsence.
	absent        map[string]*Worker    // by address
	absentByAlias multimap.Map[*Worker] // by address, name and nanny, to find those that a new worker replaces

	// These hold the clients from registration or recovery to removeClient, including disconnected ones.
	clients     map[string]*Client    // by ID
	taskClients multimap.Map[*Client] // by the address of the worker whose task created them

	// savedMessageCounts holds Client.received for clients that were removed after losing their connection, by ID.
	// AddClient takes the entry if the client returns.
	savedMessageCounts map[string]int64

	// startingNannies holds the nannies whose workers have not joined yet, by address. AddNanny adds an entry, and the
	// worker's registration or a timeout removes it.
	startingNannies map[string]startingNanny

	// rejected holds the state machine's refusals. Flush collects them, and AddWorker resets and reads them.
	rejected []state.RejectedWorker

	totals   Totals     // updated as peers join and leave
	lastScan workerScan // set by scanWorkers, and reused by the ticks between two scans

	// The recipients of the last messages usually receive the next ones too, so sending caches them.
	lastWorker *Worker
	lastClient *Client

	coordination  coordination  // locks, queues, variables and events
	batches       batches       // the batch machine and its store
	uploads       uploadState   // uploaded files and plugins, and who waits for them after a restart
	sharedResults sharedResults // results that datasets, queues and variables refer to
	journal       journalState  // records that wait for Commit
	idleTimer     idleTimer     // updated by each tick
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
		coordination: coordination{
			machine:     coord.New(c.Coord),
			waiting:     map[coord.Ticket]func(coord.Reply){},
			pooledConns: map[coord.Owner]*pooledConn{},
		},
		idleTimer: idleTimer{limit: c.IdleTimeout},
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

	// There is no later Commit, so this one must include the history.
	s.journal.historyDue = s.now

	s.runBatches()
	s.Flush()
}
