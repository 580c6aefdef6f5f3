// Package state is the scheduler as a pure state machine: events go in, instructions come
// out. It does no I/O, reads no clock and starts no goroutine. One goroutine owns a
// Machine.
package state

import (
	"fmt"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/keytable"
	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/wire"
)

// Machine is the scheduler's state, in named parts. Apply is the only way to
// change it, and the time of each event is handed in, so every run can be
// repeated.
type Machine struct {
	shared
	clients clientIndex

	placement     placement
	stealing      stealing
	replicas      replicas
	operations    operationQueue
	memoryManager memoryManager
	shuffles      shuffleIndex
	scaling       scaling

	records  records
	watchdog watchdog
}

// shared is what all parts of the machine work with. Each part has a pointer to it, and to the
// other parts that it needs.
type shared struct {
	config      Config
	event       currentEvent
	output      outputBuffer
	tasks       taskIndex
	workers     workerIndex
	transitions transitionEngine
}

// currentEvent is what Apply is working on.
type currentEvent struct {
	now      time.Time
	stimulus string // id that came with the event; messages pass it on
	value    Event  // nil between events
	count    uint64 // number of events so far
}

// outputBuffer collects what the caller is to send and to log.
type outputBuffer struct {
	Output
	spareWorkerMessages []WorkerMessage // memory of the output before, used for the next one
	spareClientMessages []ClientMessage
	epoch               uint64 // number of this output; only messages in the same output can be merged
}

// New returns an empty machine. Invalid settings take their defaults.
func New(c Config) *Machine {
	c = c.withDefaults()
	m := &Machine{shared: shared{
		config: c,
		output: outputBuffer{epoch: 1},
		tasks: taskIndex{
			Table: keytable.New(func(t *task) wire.Key { return t.key }), prefixes: map[string]*prefix{}, groups: map[string]*group{},
		},
		workers: workerIndex{
			byAddress: map[string]*worker{}, byName: map[string]*worker{}, version: 1, bandwidth: c.Bandwidth,
		},
		transitions: transitionEngine{table: newTransitionTable()},
	}}
	s := &m.shared
	m.clients = clientIndex{byID: map[string]*client{}}
	m.placement = placement{
		shared: s, machine: m,
		restrictions: map[string]*restrictions{}, unrunnable: newTaskQueue(), unrunnableRestrictions: map[*restrictions]bool{},
	}
	m.stealing = stealing{shared: s, placement: &m.placement, inFlight: map[*task]*steal{}}
	m.replicas = replicas{shared: s, pending: map[*task][]*pendingReplica{}}
	m.operations = operationQueue{shared: s, replicas: &m.replicas, placement: &m.placement, stealing: &m.stealing}
	m.memoryManager = memoryManager{shared: s, replicas: &m.replicas, operations: &m.operations, enabled: c.MemoryManager.Start}
	m.shuffles = shuffleIndex{shared: s, machine: m, active: map[string]*shuffle{}}
	m.scaling = scaling{shared: s, placement: &m.placement, shuffles: &m.shuffles}
	m.records = records{
		transitions: ring.New[Transition](c.TransitionLogLength), failures: failure.NewHistory(c.FailedTasksLength), history: history.New(c.FailedTasksLength),
	}
	m.watchdog = watchdog{shared: s, placement: &m.placement, machine: m}
	return m
}

// Event is something that happened outside of the machine. Apply gets its time separately.
type Event interface{ apply(m *Machine) }

// Apply handles one event, which happened at now, and adds its instructions to the output.
func (m *Machine) Apply(now time.Time, e Event) {
	m.event.now, m.event.stimulus, m.event.value = now, "", e
	m.event.count++
	e.apply(m)
	m.runTransitions()
	if m.operations.mustRun() {
		m.runOperations()
	}
	if len(m.replicas.workersWithOrders) > 0 {
		m.replicas.sendOrders()
	}
	if len(m.records.traces.ending) > 0 {
		m.endGraphSpans()
	}
	m.event.value = nil
	if m.config.Validate {
		m.validate()
	}
}

// Tick runs everything that depends on time, such as worker-ttl and work stealing. Send one
// at least every second.
type Tick struct{}

func (e Tick) apply(m *Machine) {
	m.sampleLoad()
	if m.forgetAway(m.event.now) {
		m.runTransitions() // what follows gives no orders for results that are lost, or no longer needed
	}
	if m.placement.unrunnable.length > 0 || len(m.placement.queues) > 0 {
		m.placement.workersChanged() // lost workers may no longer be expected back
	}
	m.placement.checkNoWorkerTimeouts()
	m.sendPendingErrors()
	m.countSureExits()
	m.placement.findStalledTasks()
	m.stealing.run()
	m.watchdog.run()
	m.replicas.timeOut()
	m.operations.timeOut()
	m.memoryManager.runIfDue()
	if m.event.now.Sub(m.operations.lastCheck) >= time.Second {
		m.operations.lastCheck = m.event.now
		if len(m.operations.running) > 0 {
			m.operations.checkAllSoon()
		}
	}
	for _, w := range m.workers.list {
		m.fetchFailedInputs(w)
		if ttl := m.config.WorkerTTL; ttl > 0 && !w.closeRequested && m.event.now.Sub(w.lastSeen) > ttl {
			w.closeRequested = true
			m.output.CloseWorkers = append(m.output.CloseWorkers, CloseWorker{w.address, fmt.Sprintf("nothing received from the worker for more than %v", ttl)})
		}
	}
}

// Output is what the caller must do. The messages to one receiver are in order.
type Output struct {
	WorkerMessages []WorkerMessage
	ClientMessages []ClientMessage
	// CloseWorkers are workers whose connections the caller must close, for instance after
	// worker-ttl. They stay known until RemoveWorker.
	CloseWorkers []CloseWorker
	// StatusChanges are workers whose status the machine changed.
	StatusChanges []WorkerStatus
	// OperationResults are the operations that have finished.
	OperationResults []OperationResult
	// RejectedWorkers are the refused registrations.
	RejectedWorkers []RejectedWorker
	// EndedShuffles are the ids of shuffle runs that have ended.
	EndedShuffles []int64
	// FailedShuffles are the shuffles with a task that has failed.
	FailedShuffles []FailedShuffle
	// ForgottenKeys are forgotten tasks for which ReportForgotten was called.
	ForgottenKeys []wire.Key
	// Alarms are tasks that make no progress.
	Alarms []Alarm
	// Errors are bugs of the machine itself: impossible transitions and, with
	// Config.Validate, broken invariants. The machine continues; log them.
	Errors []Defect
	// Warnings are mistakes of clients, to be logged.
	Warnings []string
	// FailedTasks are the tasks that have failed themselves, to be logged.
	FailedTasks []*failure.Task
	// GraphSpans and RunSpans are for traces, see Config.Trace.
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

// CloseWorker asks the caller to close a worker's connection.
type CloseWorker struct{ Address, Reason string }

// RejectedWorker is a refused registration.
type RejectedWorker struct{ Address, Reason string }

// Drain returns the instructions since the last Drain. Its slices are valid until the next
// Drain; the messages stay valid.
func (m *Machine) Drain() Output { return m.output.drain() }

func (b *outputBuffer) drain() Output {
	out := b.Output
	clear(b.spareWorkerMessages)
	clear(b.spareClientMessages)
	b.Output = Output{WorkerMessages: b.spareWorkerMessages[:0], ClientMessages: b.spareClientMessages[:0]}
	b.spareWorkerMessages, b.spareClientMessages = out.WorkerMessages, out.ClientMessages
	b.epoch++
	return out
}

func (b *outputBuffer) sendToWorker(w *worker, msg wire.Msg) {
	w.freeKeys.message = nil
	b.WorkerMessages = append(b.WorkerMessages, WorkerMessage{w.address, msg})
}

func (b *outputBuffer) sendToClient(c *client, msg wire.Msg) {
	b.ClientMessages = append(b.ClientMessages, ClientMessage{c.id, msg})
}

// freeKey tells a worker to drop a task or its result. Consecutive keys share a message.
func (s *shared) freeKey(w *worker, k wire.Key) {
	if w.freeKeys.message != nil && w.freeKeys.epoch == s.output.epoch {
		w.freeKeys.message.Keys = append(w.freeKeys.message.Keys, k)
		return
	}
	f := &wire.FreeKeys{Keys: []wire.Key{k}, StimulusID: s.stimulusName()}
	s.output.sendToWorker(w, f)
	w.freeKeys.message, w.freeKeys.epoch = f, s.output.epoch
}

const (
	// maxDefects bounds the defects in one Output, maxDefectStory the transitions that each
	// one shows.
	maxDefects     = 100
	maxDefectStory = 100
)

// Defect is a bug of the machine: an impossible transition or, with Config.Validate, a
// broken invariant.
type Defect struct {
	What     string
	Key      wire.Key // "" if it concerns no single task
	From, To State    // of an impossible transition; equal for a broken invariant
	Stimulus string   // id or name of the event that revealed it
	Story    []Transition
}

// String returns the description and the key.
func (d Defect) String() string { return d.What + ": " + d.Key.String() }

// IsTransition reports whether this is an impossible transition.
func (d *Defect) IsTransition() bool { return d.From != d.To }

func (m *Machine) reportBroken(what string, k wire.Key) { m.reportDefect(Defect{What: what, Key: k}) }

func (m *Machine) reportImpossible(t *task, s State) {
	m.reportDefect(Defect{What: "impossible transition from " + t.state.String() + " to " + s.String(), Key: t.key, From: t.state, To: s})
}

// reportDefect adds d to the output, with the latest transitions of its task.
func (m *Machine) reportDefect(d Defect) {
	if len(m.output.Errors) >= maxDefects {
		return
	}
	d.Stimulus = m.stimulusName()
	if d.Key != "" {
		d.Story = m.Story(d.Key)
		d.Story = d.Story[max(0, len(d.Story)-maxDefectStory):]
	}
	m.output.Errors = append(m.output.Errors, d)
}

// stimulusName returns the cause of the current transitions, for Story and for messages to
// workers: the event's id, or its name if it has none.
func (s *shared) stimulusName() string {
	if s.event.stimulus != "" {
		return s.event.stimulus
	}
	switch s.event.value.(type) {
	case TaskFinished:
		return "task-finished"
	case UpdateGraph:
		return "update-graph"
	case TaskErred:
		return "task-erred"
	case LongRunning:
		return "long-running"
	case Reschedule:
		return "reschedule"
	case StealResponse:
		return "steal-response"
	case AddKeys:
		return "add-keys"
	case ReleaseWorkerData:
		return "release-worker-data"
	case MissingData:
		return "missing-data"
	case AddWorker:
		return "add-worker"
	case RemoveWorker:
		return "remove-worker"
	case WorkerStatus:
		return "worker-status-change"
	case Heartbeat:
		return "heartbeat"
	case RemoveClient:
		return "remove-client"
	case ClientDesiresKeys:
		return "client-desires-keys"
	case ClientReleasesKeys:
		return "client-releases-keys"
	case CancelKeys:
		return "cancel-keys"
	case RetryKeys:
		return "retry-keys"
	case UpdateData:
		return "update-data"
	case SetResources:
		return "set-resources"
	case SetRestrictions:
		return "set-restrictions"
	case Restart:
		return "restart"
	case Tick:
		return "tick"
	}
	return ""
}
