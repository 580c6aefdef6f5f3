// Package state implements the scheduler as a pure state machine that consumes events and
// produces instructions. It performs no I/O, never reads the clock and starts no
// goroutines. A Machine must be owned by a single goroutine.
//
// Files are grouped by prefix. Begin with task_transitions.go and worker_lifecycle.go.
//
//   - task_: a task's states, from its submission to its result, failure or cancellation
//   - worker_: a worker's registration, contact and duty, drain, and exit
//   - placement_: which worker runs a task, and in which order; queues, fair shares and work stealing
//   - replica_: copies of results; scatter, broadcast, rebalance, and links that do not work
//   - python_: the environment that each worker serves, and P2P shuffles
//   - batch_: the tasks of batches, which package batch creates and journals
//   - pool_: how many workers each pool needs, which may leave, and whether their new version works
//   - journal: what is saved, and how a new scheduler continues from it
//   - report_: queries, explanations and history, which never affect scheduling
//
// # Terms
//
// Besides Dask's terms, the package uses these:
//
//   - program: a client, together with the tasks that it submits and the tasks that those submit. Programs share
//     threads by weight. In restrictions, it is the executable or Python environment that defines a task's function.
//   - lane: one of a program's three scheduling classes, for tiny graphs, small graphs and the rest
//   - slot: room for one task on a worker, which has worker-saturation slots per thread
//   - backlog: the tasks that a worker has been sent and that wait for its threads. A batch backlog is the tasks that
//     a batch has yet to add.
//   - dispatch: one pass that assigns queued tasks to the workers with room
//   - evaluation: one pass that reconsiders all waiting tasks because the workers have changed
//   - sweep: a tick that visits every worker
//   - generation: one life of a key, from its definition until it is forgotten or retried
//   - link: the network path from one worker to another
//   - grant: a worker's permission to fetch a large result from another host
//   - binding: the Python environment that a worker serves. A switch rebinds or replaces the worker to change it.
//
// # Prefetching
//
// Workers receive short tasks before their inputs have arrived. A thread does not wait
// for a transfer while it has other tasks, so transfer time counts for little in the work
// that a worker is assigned in advance.
package state

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/heap"
	"github.com/gdask/gdask/sdk/helper/keytable"
	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/wire"
)

// Machine holds the scheduler's state, organized into components. It changes only through
// Apply, and the caller supplies the time of each event, so every run is reproducible.
type Machine struct {
	shared
	clients clientIndex // clients, and the results that they want

	placement     placement      // assigns ready tasks to workers, or queues them
	stealing      stealing       // moves assigned tasks to idle workers
	replicas      replicas       // tracks and changes which workers hold which results
	operations    operationQueue // runs retire, replicate and rebalance requests
	memoryManager memoryManager  // drops surplus replicas and restores missing ones
	shuffles      shuffleIndex   // active P2P shuffles
	scaling       scaling        // computes how many workers are needed
	stops         batchStops     // cancelled or lost runs of batch tasks that may not be over
	earlier       earlierRuns    // cancelled or timed-out runs of other tasks that may not be over

	backoffs heap.Heap[*delayedRetry] // waits before retries, earliest first

	records  records   // history, transition log and traces
	watchdog watchdog  // reports tasks that make no progress
	recovery *recovery // nil unless recovered tasks are waiting for their workers

	completeScatters []*scatter // to report at the end of the event; empty between events
}

// shared holds the state common to all components. Each component has a pointer to it,
// plus pointers to the other components it depends on.
type shared struct {
	config      Config           // never changes after New
	clock       *clock.Clock     // converts wall time to a time that excludes pauses; set by UseClock
	event       currentEvent     // set by Apply
	output      outputBuffer     // collects instructions until the caller calls Drain
	tasks       taskIndex        // all known tasks
	workers     workerIndex      // all workers, including those that may return or be started
	links       linkTable        // network paths between workers that do not work
	transitions transitionEngine // pending recommendations
	journal     *recorder        // nil until Recover, and without a journal

	distributions distributionIndex // large results that are spreading over the hosts
}

// currentEvent describes the event that Apply is handling.
type currentEvent struct {
	now      clock.Time // for timeouts and intervals
	wall     time.Time  // for what users see, and for comparison with the times that peers report
	stimulus string     // stimulus ID of the event, propagated to outgoing messages
	value    Event      // nil between events
	count    uint64     // number of events so far

	abandons  bool                   // the tasks that it cancels count as abandoned; see task_reruns.go
	cancelled map[*worker][]wire.Key // collects the tasks that an interrupt takes from workers; otherwise nil
}

// outputBuffer accumulates the messages and log entries for the caller.
type outputBuffer struct {
	Output
	spareWorkerMessages []WorkerMessage // buffer from the previous output, kept for reuse
	spareClientMessages []ClientMessage
	epoch               uint64 // output sequence number; messages are only merged within one output
}

// New returns an empty Machine. Invalid settings are replaced by their defaults.
func New(c Config) *Machine {
	c = c.withDefaults()

	m := &Machine{shared: shared{
		config: c,
		clock:  new(clock.Clock),
		output: outputBuffer{epoch: 1},
		tasks: taskIndex{
			Table:    keytable.New(func(t *task) wire.Key { return t.key }),
			prefixes: map[string]*prefix{},
			groups:   map[string]*group{},
		},
		workers: workerIndex{
			byAddress:  map[string]*worker{},
			byName:     map[string]*worker{},
			abandoning: map[string]*worker{},
			departed:   map[string]*worker{},
			sets:       workerSets{bySelector: map[selector]*workerSet{}},
			version:    1,
			bandwidth:  c.Bandwidth,
		},
		links:       linkTable{byPair: map[[2]*worker]*peerLink{}, waits: map[*worker]transferWait{}},
		transitions: transitionEngine{table: newTransitionTable()},
	}}

	s := &m.shared
	m.distributions.byTask = map[*task]*distribution{}
	m.backoffs = heap.New(func(a, b *delayedRetry) bool { return a.due.Before(b.due) })
	m.stops.runs = map[wire.Key]*stoppingRun{}
	m.earlier = earlierRuns{byKey: map[wire.Key]*earlierRun{}, functions: map[clientFunction][]*abandonedFunction{}}
	m.workers.lostAt = map[string]*worker{}
	m.clients = clientIndex{byID: map[string]*client{}}

	m.placement = placement{
		shared:                 s,
		machine:                m,
		shares:                 shareIndex{byClient: map[string]*share{}},
		restrictions:           map[string]*restrictions{},
		backlogs:               newBacklogHeap(),
		unrunnable:             newTaskQueue(),
		unrunnableRestrictions: map[*restrictions]bool{},
		environments:           environmentIndex{byID: map[string]*environment{}, requests: map[int64]*restrictions{}},
	}

	m.stealing = stealing{shared: s, placement: &m.placement, inFlight: map[*task]*steal{}}
	m.replicas = replicas{shared: s, pending: map[*task][]*pendingReplica{}, byRecipient: map[replica]*pendingReplica{}}
	m.operations = operationQueue{shared: s, replicas: &m.replicas, placement: &m.placement, stealing: &m.stealing, shuffles: &m.shuffles}
	m.operations.byID = map[int64]*operation{}

	m.memoryManager = memoryManager{
		shared:     s,
		replicas:   &m.replicas,
		operations: &m.operations,
		enabled:    c.MemoryManager.Start,
	}

	m.shuffles = shuffleIndex{shared: s, machine: m, active: map[string]*shuffle{}}
	m.scaling = scaling{shared: s, placement: &m.placement, shuffles: &m.shuffles}

	m.records = records{
		transitions: ring.New[Transition](c.TransitionLogLength),
		history:     history.New(c.FailedTasksLength),
	}

	m.watchdog = watchdog{shared: s, placement: &m.placement, machine: m}
	return m
}

// UseClock makes timeouts follow a clock that the caller stops during pauses. Without one, all time counts.
func (m *Machine) UseClock(c *clock.Clock) { m.clock = c }

// An Event is an external stimulus. Its timestamp is passed to Apply separately.
type Event interface{ apply(m *Machine) }

// Apply handles an event that occurred at time now and appends the resulting instructions
// to the output.
func (m *Machine) Apply(now time.Time, e Event) {
	m.event.now = m.clock.At(now)
	m.event.wall = now
	m.event.stimulus = ""
	m.event.value = e
	m.event.abandons = false
	m.event.count++
	earlierMessages := len(m.output.WorkerMessages)
	e.apply(m)
	m.runTransitions()

	// Components defer work to the end of the event, so that it is done once for all changes. Operations and scatters
	// request replicas, so those requests are sent after them.
	if m.placement.environments.changed {
		mayPlaceTasks := m.reconcileEnvironments()
		if mayPlaceTasks {
			m.runTransitions()
		}
	}
	if m.operations.mustRun() {
		m.runOperations()
	}
	if len(m.completeScatters) > 0 {
		m.finishScatters()
	}
	if len(m.replicas.workersWithRequests) > 0 {
		m.replicas.sendRequests()
	}
	if len(m.records.traces.finishing) > 0 {
		m.endGraphSpans()
	}

	m.stealing.requestBacklogCheck()
	m.recordFetches(m.output.WorkerMessages[earlierMessages:])
	m.event.value = nil
	if m.config.Validate {
		m.validate()
	}
}

// Tick drives all time-based behavior, such as timeouts and work stealing. Callers
// should send one at least once per second.
type Tick struct {
	BatchBacklog bool // batches have tasks that the machine does not hold yet
}

func (e Tick) apply(m *Machine) {
	m.admitNestedTasks() // first, while no recommendation is pending

	// Steps that visit every worker run only in sweeps, which a large cluster has less often than ticks.
	isSweep := m.isSweepDue()
	if isSweep {
		m.sampleLoad()
		m.sampleMemory()
	}

	m.decayShares()
	m.tasks.work.Backlog = e.BatchBacklog

	m.tasks.work.Sample(m.event.wall, m.workers.threads)
	m.workers.updateTimeLeft(m.event.wall)
	m.placement.checkAwaitedDedicated()

	if m.recovery != nil || len(m.workers.awaited) > 0 {
		m.checkRecoveryTimeout()
	}
	m.updateRests()
	m.endBackoffs()
	m.checkEarlierRuns()
	m.placement.checkRetries()
	m.placement.evaluateIfDue()

	m.checkEnvironments()
	m.placement.checkNoWorkerTimeouts()
	m.failHeldTasks()
	m.checkStoppingRuns()
	m.checkAbandonedRuns()
	m.sendPendingErrors()
	m.countConfirmedExits()
	m.checkLinks()
	m.checkGrants()
	if isSweep {
		m.placement.findStalledTasks()
		m.updateTransferWaits()
	}

	m.stealing.moveBlockedTasks()
	m.stealing.run()
	m.stealing.checkBacklogs()
	m.watchdog.run()
	m.replicas.timeOut()
	m.operations.timeOut()
	m.memoryManager.runIfDue()

	// Changes trigger checks only while few operations are running, so all of them also get one each second.
	if m.event.now.Sub(m.operations.lastCheck) >= time.Second {
		m.operations.lastCheck = m.event.now
		if len(m.operations.running) > 0 {
			m.operations.scheduleCheckAll()
		}
	}

	if isSweep {
		for _, w := range m.workers.list {
			m.fetchFailedInputs(w)
			w.peers.fetches = slices.DeleteFunc(w.peers.fetches, m.isFetchOver) // a key keeps its whole graph message alive
			if !m.mayHaveAbandonedRuns(w) {
				w.abandoned.interrupters = nil
			}
		}
	}
	m.records.running = runningCache{} // likewise
}

// Output holds the instructions that the caller must carry out. Messages to the same
// recipient are in order.
type Output struct {
	WorkerMessages []WorkerMessage
	ClientMessages []ClientMessage

	// StatusChanges lists the worker status changes initiated by the machine.
	StatusChanges []WorkerStatus

	// OperationResults holds the results of finished operations.
	OperationResults []OperationResult

	// OperationsDeferred asks the caller to apply ContinueOperations once it has handled other events.
	OperationsDeferred bool

	// RejectedWorkers lists the rejected registrations.
	RejectedWorkers []RejectedWorker

	// ClosedShuffles holds the IDs of shuffle runs that are no longer active.
	ClosedShuffles []int64

	// FailedShuffles lists the shuffles in which a task failed.
	FailedShuffles []FailedShuffle

	// ForgottenKeys lists the forgotten tasks for which ReportForgotten was called.
	ForgottenKeys []wire.Key

	// Alarms lists the tasks that are not making progress.
	Alarms []Alarm

	// Errors lists bugs in the machine itself: impossible transitions and, if
	// Config.Validate is set, violated invariants. The machine keeps running; the caller
	// should log them.
	Errors []Defect

	// Warnings describes client mistakes that the caller should log.
	Warnings []string

	// ClientWarnings tells clients that their tasks could not be interrupted, or what that has cost.
	ClientWarnings []ClientWarning

	// Reruns tells clients that their new tasks wait for those that they have abandoned.
	Reruns []Rerun

	// BrokenLinks describes the links between workers that were found to be broken, for logging.
	BrokenLinks []string

	// UnsupportedTasks lists the clients whose tasks are waiting for a runtime that the
	// cluster does not support. The same client can be listed again later.
	UnsupportedTasks []UnsupportedTasks

	// EnvironmentWaits lists the environments whose clients should learn why their tasks have long
	// been waiting. The same environment can be listed again later.
	EnvironmentWaits []EnvironmentWait

	// SwitchingWorkers lists the addresses of the workers that have just been asked to switch environments.
	SwitchingWorkers []string

	// StandbyChanged is set when workers have gone on or off standby; see Machine.PythonStandby.
	StandbyChanged bool

	// FailedTasks lists the directly failed tasks, for logging.
	FailedTasks []*failure.Task

	// CheckBacklogsIn, if positive, asks for a CheckBacklogs event after that time, instead of any earlier request.
	CheckBacklogsIn time.Duration

	// Recovery is set when a recovery has finished.
	Recovery *Recovery

	// GraphSpans and RunSpans hold trace spans. See Config.Trace.
	GraphSpans []GraphSpan
	RunSpans   []RunSpan
}

// WorkerMessage is a message to send to a worker.
type WorkerMessage struct {
	Address string
	Msg     wire.Msg
}

// ClientMessage is a message to send to a client.
type ClientMessage struct {
	Client string
	Msg    wire.Msg
}

// RejectedWorker describes a rejected worker registration.
type RejectedWorker struct{ Address, Reason string }

// Drain returns the instructions produced since the previous call. The slices are valid
// only until the next call, but the messages in them remain valid.
func (m *Machine) Drain() Output { return m.output.drain() }

func (b *outputBuffer) drain() Output {
	out := b.Output

	// The caller is done with the previous output, so its buffers are reused for the next.
	clear(b.spareWorkerMessages)
	clear(b.spareClientMessages)
	b.Output = Output{WorkerMessages: b.spareWorkerMessages[:0], ClientMessages: b.spareClientMessages[:0]}
	b.spareWorkerMessages = out.WorkerMessages
	b.spareClientMessages = out.ClientMessages
	b.epoch++
	return out
}

func (b *outputBuffer) sendToWorker(w *worker, msg wire.Msg) {
	// A later key must not be appended to an earlier free-keys message, or it would overtake this one.
	w.freeKeys.message = nil
	b.WorkerMessages = append(b.WorkerMessages, WorkerMessage{w.address, msg})
}

func (b *outputBuffer) sendToClient(c *client, msg wire.Msg) {
	if c.unreportedGeneration != 0 {
		b.ClientMessages = append(b.ClientMessages, ClientMessage{c.id, &wire.ClientGeneration{Generation: c.unreportedGeneration}})
		c.unreportedGeneration = 0
	}
	b.ClientMessages = append(b.ClientMessages, ClientMessage{c.id, msg})
}

// freeKey instructs a worker to drop a task or its result. Consecutive keys are batched
// into one message.
func (s *shared) freeKey(w *worker, k wire.Key) {
	if w.freeKeys.message != nil && w.freeKeys.epoch == s.output.epoch {
		w.freeKeys.message.Keys = append(w.freeKeys.message.Keys, k)
		return
	}

	f := &wire.FreeKeys{Keys: []wire.Key{k}, StimulusID: s.stimulusName()}
	s.output.sendToWorker(w, f)
	w.freeKeys.message = f
	w.freeKeys.epoch = s.output.epoch
}
