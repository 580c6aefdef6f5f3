package state

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/gdask/gdask/sdk/helper/keytable"
	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/wire"
)

// Config configures a Machine. Zero-valued fields use the defaults.
type Config struct {
	Address   string             // this worker's address, which is never fetched from
	NThreads  int                // number of slots; default 1
	Resources map[string]float64 // resources available to tasks
	Memory    MemoryLimits

	// ReservableMemory is the number of bytes that running tasks can reserve together; see
	// wire.MemoryResource.
	ReservableMemory int64

	// Host returns the host part of an address. Peers on the worker's own host are
	// preferred. If nil, all peers are treated equally.
	Host func(address string) string

	// MaxPeers is the number of peers to fetch from concurrently (default 50). It is
	// enforced only while at least ThrottleFrom bytes (default 10 MB) are in flight.
	MaxPeers     int
	ThrottleFrom int64

	// BatchBytes limits the total size of the values in one request. The default is 50 MB.
	BatchBytes int64

	// TransferLimit is the number of bytes in flight at which no new transfer starts.
	// Zero means no limit.
	TransferLimit int64

	// BusyRetry is the delay before retrying a busy peer. The default is 150 ms.
	BusyRetry time.Duration
	LogLength int    // transitions to retain; default 1000, negative for none
	Seed      uint64 // seed for breaking ties between peers and for numbering outcomes
}

func (c Config) withDefaults() Config {
	c.NThreads = max(c.NThreads, 1)
	if c.Host == nil {
		c.Host = func(string) string { return "" }
	}

	if c.MaxPeers <= 0 {
		c.MaxPeers = 50
	}
	if c.BatchBytes <= 0 {
		c.BatchBytes = 50e6
	}
	if c.ThrottleFrom <= 0 {
		c.ThrottleFrom = 10e6
	}
	if c.BusyRetry <= 0 {
		c.BusyRetry = 150 * time.Millisecond
	}
	if c.LogLength == 0 {
		c.LogLength = DefaultLogLength
	}
	return c
}

// A Machine holds the state of a worker's tasks. Feed it events with Apply, or with
// Handle and Schedule, and then call Drain to get the resulting instructions.
type Machine struct {
	config Config
	host   string // this worker's host; see Config.Host
	rng    *rand.Rand

	now             int64  // time of the current events
	stimulus        string // stimulus of the current event
	paused          bool
	offline         bool
	blocked         bool    // see Blocked
	reportFreedKeys bool    // see SetReportFreedKeys
	sequence        float64 // sequence number of the latest task; see Priority

	tasks      *keytable.Table[Task]
	staged     stagingArea
	slots      slots
	copies     copies
	memory     memory
	passing    passing
	isolation  isolation
	outcomes   outcomes
	abandoned  abandonedRuns
	stats      Stats
	log        ring.Ring[Transition]
	slabs      slabs
	out, spare *Output
}

// slots tracks runnable tasks and the slots and resources they need.
type slots struct {
	ready         taskQueue
	constrained   []*resourceQueue // ready tasks that need resources
	freeResources map[string]float64
	rejoining     []*Task // seceded tasks waiting for a slot, in request order
	executing     int     // tasks and overdue functions that have slots
	extra         int     // slots that they occupy beyond one each
	longRunning   int     // tasks that have seceded
	prefetch      int     // tasks given to the executor beyond its slots
	overdue       []*Overdue
}

// copies tracks the inputs to be fetched from peers.
type copies struct {
	peers         map[string]*peer
	peerList      []*peer
	inFlight      int        // peers with a transfer in progress
	inFlightBytes int64      // total size of those transfers
	fetching      int        // tasks in Fetch
	missing       int        // tasks in Missing
	replicas      bool       // the tasks in Fetch may include replicas that the scheduler requested
	newCopies     []wire.Key // replicas to report to the scheduler after the event
	keysToLocate  []wire.Key // keys whose holders to request after the event
}

// Stats holds the current counts of tasks and values.
type Stats struct {
	Executing   int
	Ready       int
	InFlight    int
	Fetching    int
	LongRunning int
	Missing     int
	Tasks       int

	// InMemory is the number of tasks that have a value, and OnDisk is how many of those
	// values are spilled.
	InMemory, OnDisk int

	// Managed is the total size of all values. SpilledMemory is the in-memory size of the
	// spilled values, and SpilledDisk is the size of their files. All are in bytes.
	Managed, SpilledMemory, SpilledDisk int64

	// Reads and ReadBytes count accesses to in-memory values.
	Reads, ReadBytes int64
	InFlightBytes    int64 // size of the values being fetched from peers
}

// New returns an empty machine.
func New(c Config) *Machine {
	c = c.withDefaults()

	m := &Machine{
		config: c,
		host:   c.Host(c.Address),
		rng:    rand.New(rand.NewPCG(c.Seed, 1)),
		tasks:  keytable.New(func(t *Task) wire.Key { return t.Key }),
		staged: stagingArea{},
		slots:  slots{ready: newTaskQueue(), freeResources: make(map[string]float64)},
		copies: copies{peers: make(map[string]*peer)},
		log:    ring.New[Transition](c.LogLength),
		out:    new(Output),
		spare:  new(Output),
	}
	m.memory.spillOrder = newSpillOrder()
	m.memory.estimates = make(map[string]*estimate)
	m.outcomes = newOutcomes(c.Seed)

	maps.Copy(m.slots.freeResources, c.Resources)
	m.slots.freeResources[wire.MemoryResource] = float64(c.ReservableMemory)
	return m
}

// SetReportFreedKeys controls whether free-keys is acknowledged with release-worker-data,
// as Dask workers do. The gdask scheduler does not need this.
func (m *Machine) SetReportFreedKeys(on bool) { m.reportFreedKeys = on }

// Task returns the task with key k, or nil.
func (m *Machine) Task(k wire.Key) *Task { return m.tasks.Get(k) }

// Each calls f for each task.
func (m *Machine) Each(f func(*Task)) {
	for t := range m.tasks.All() {
		f(t)
	}
}

// Stats returns the current counts.
func (m *Machine) Stats() Stats {
	s := m.stats
	s.Executing = m.slots.executing
	s.LongRunning = m.slots.longRunning
	s.Fetching = m.copies.fetching
	s.InFlight = m.copies.inFlight
	s.Ready = m.slots.ready.len()
	s.Missing = m.copies.missing
	s.Tasks = m.tasks.Len()
	s.InFlightBytes = m.copies.inFlightBytes

	for _, c := range m.slots.constrained {
		s.Ready += c.queue.len()
	}
	for _, h := range m.passing.held {
		s.Ready += h.queue.len()
	}
	return s
}

// Drain returns the accumulated instructions and starts a new Output.
func (m *Machine) Drain() *Output {
	m.out, m.spare = m.spare, m.out
	m.out.reset()
	return m.spare
}

func (o *Output) reset() {
	clear(o.Execute)
	clear(o.Send)
	clear(o.Gather)
	clear(o.Timers)
	clear(o.Spill)
	clear(o.DropFiles)
	clear(o.EndedActors)
	clear(o.FreedValues)

	*o = Output{
		Execute:     o.Execute[:0],
		Cancel:      o.Cancel[:0],
		Interrupt:   o.Interrupt[:0],
		Rejoined:    o.Rejoined[:0],
		Gather:      o.Gather[:0],
		Send:        o.Send[:0],
		Timers:      o.Timers[:0],
		Spill:       o.Spill[:0],
		DropFiles:   o.DropFiles[:0],
		EndedActors: o.EndedActors[:0],
		FreedValues: o.FreedValues[:0],
	}
}

// Apply handles one event and then starts any tasks and transfers that it can. For an
// unknown event type, it returns an error and changes nothing.
func (m *Machine) Apply(e Event) error {
	if err := m.Handle(e); err != nil {
		return err
	}
	m.Schedule()
	return nil
}

// Handle handles one event without starting anything. A single call to Schedule suffices
// after a batch of events.
func (m *Machine) Handle(e Event) error {
	switch e := e.(type) {
	case *Done:
		m.stimulus = "run-ended"
		m.handleDone(e)
	case *wire.ComputeTask:
		m.stimulus = cmp.Or(e.StimulusID, "compute-task")
		m.compute(e)
	case *wire.FreeKeys:
		m.stimulus = cmp.Or(e.StimulusID, "free-keys")
		m.freeKeys(e)
	case *wire.ClaimValues:
		m.stimulus = "claim"
		m.claim(e)
	case *Gathered:
		m.stimulus = "gathered"
		m.handleGathered(e)
	case *wire.AcquireReplicas:
		m.stimulus = cmp.Or(e.StimulusID, "acquire-replicas")
		m.acquireReplicas(e)
	case *wire.RemoveReplicas:
		m.stimulus = cmp.Or(e.StimulusID, "remove-replicas")
		m.removeReplicas(e)
	case *wire.RefreshWhoHas:
		m.stimulus = cmp.Or(e.StimulusID, "refresh-who-has")
		m.refreshWhoHas(e)
	case *wire.StealRequest:
		m.stimulus = cmp.Or(e.StimulusID, "steal-request")
		m.handleStealRequest(e)
	case *wire.RemoveWorker:
		m.stimulus = cmp.Or(e.StimulusID, "remove-worker")
		m.removePeer(e.Worker)
	case *wire.InterruptRuns:
		m.interrupt(e)
	case *wire.Isolated:
		m.isolation.unconfirmed = false
	case *wire.OutcomesSaved:
		m.outcomes.forget(e.Numbers)
	default:
		return m.handleOther(e)
	}

	return nil
}

func (m *Machine) handleOther(e Event) error {
	switch e := e.(type) {
	case *Revoked:
		m.stimulus = "revoked"
		m.handleRevoked(e.Key)
	case *Secede:
		m.stimulus = "secede"
		m.secede(e)
	case *Rejoin:
		m.stimulus = "rejoin"
		m.rejoin(e.Key)
	case *EndOverdue:
		m.endOverdue(e.Function)
	case *ReleaseOverdue:
		m.releaseOverdue(e.Function)
	case reportAbandoned:
		m.abandoned.hasTimer = false
	case *UpdateData:
		m.stimulus = "update-data"
		m.updateData(e)
	case *StageData:
		m.stage(e)
	case NotHeld:
		m.reportNotHeld(e)
	case *MemorySample:
		m.sampleMemory(e)
	case *Spilled:
		m.handleSpilled(e)
	case *SpillFailed:
		m.handleSpillFailed(e)
	case *Unspilled:
		m.handleUnspilled(e)
	case []Lost:
		m.handleLost(e)
	case *PeerRetry:
		m.stimulus = "peer-retry"
		m.retryPeer(e.Peer)
	case FindMissing:
		m.stimulus = "find-missing"
		m.findMissing()
		m.dropStagedUntil(m.now - int64(stagingTimeout))
	case Pause:
		m.paused = true
	case Unpause:
		m.paused = false
	case Offline:
		m.offline = bool(e)
	case Blocked:
		m.blocked = bool(e)
	case ForceResume:
		m.forceResume()
	case SetPrefetch:
		m.slots.prefetch = max(e.Tasks, 0)
	case SetResources:
		m.setResources(e)
	case Reset:
		m.stimulus = "reset"
		m.reset(false)
	case Disconnect:
		m.stimulus = "disconnect"
		m.reset(true)
	case Clear:
		m.stimulus = "clear"
		m.clearAll()
	default:
		return fmt.Errorf("worker state: unknown event %T", e)
	}

	return nil
}

// Schedule starts as many tasks and transfers as slots, resources and limits allow.
func (m *Machine) Schedule() {
	m.stimulus = "schedule"
	m.memory.holding = false
	m.memory.reclaiming = false
	m.passing.reset()

	if m.blocked {
		m.returnReadyTasks()
	}

	m.startTasks()
	m.startCopies()
	m.sendAbandoned()

	if len(m.copies.keysToLocate) > 0 {
		m.out.Send = append(m.out.Send, &wire.RequestRefreshWhoHas{Keys: m.copies.keysToLocate})
		m.copies.keysToLocate = nil
	}
}
