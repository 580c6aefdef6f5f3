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

// Config has the settings of a Machine. Zero fields take the defaults.
type Config struct {
	Address   string             // of this worker, which is never asked for inputs
	NThreads  int                // slots; default 1
	Resources map[string]float64 // that tasks may use
	Memory    MemoryLimits
	// Host returns the host of an address. Peers on the worker's own host are asked first;
	// by default none is preferred.
	Host func(address string) string
	// MaxPeers is how many peers are asked for values at the same time; default 50. It
	// applies only while at least ThrottleFrom bytes are being copied; default 10 MB.
	MaxPeers     int
	ThrottleFrom int64
	// BatchBytes is the size of the values that a peer is asked for at once; default 50 MB.
	BatchBytes int64
	// TransferLimit is in bytes: no copy starts while so many are being copied; 0: no limit.
	TransferLimit int64
	// BusyRetry is the time after which a busy peer is asked again; default 150 ms.
	BusyRetry time.Duration
	LogLength int    // transitions to remember; default 1000, negative: none
	Seed      uint64 // of the random choice between equal peers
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

// Machine is all that a worker knows of its tasks. Events change it through Apply, or
// through Handle and Schedule; Drain returns what the worker must do then.
type Machine struct {
	config Config
	host   string // of this worker, see Config.Host
	rng    *rand.Rand

	now             int64  // of the present events
	stimulus        string // of the present event
	paused          bool
	blocked         bool    // see Blocked
	reportFreedKeys bool    // see SetReportFreedKeys
	sequence        float64 // number of the last task that came, see Priority

	tasks      *keytable.Table[Task]
	slots      slots
	copies     copies
	memory     memory
	stats      Stats
	log        ring.Ring[Transition]
	slabs      slabs
	out, spare *Output
}

// slots has the tasks that can run, and what they need.
type slots struct {
	ready         taskQueue
	constrained   []*resourceQueue // of ready tasks that need resources
	freeResources map[string]float64
	rejoining     []*Task // that have seceded and wait for a slot again, in the order of their requests
	executing     int     // slots in use
	longRunning   int     // tasks that have seceded
	prefetch      int     // tasks that the executor gets beyond the slots
	overdue       []*Overdue
}

// copies has the inputs that are to come from peers.
type copies struct {
	peers         map[string]*peer
	peerList      []*peer
	inFlight      int        // peers that are sending values
	inFlightBytes int64      // of these values
	fetching      int        // tasks in Fetch
	missing       int        // tasks in Missing
	newCopies     []wire.Key // that the scheduler is told of after the event
	keysToLocate  []wire.Key // the scheduler is asked for their holders after the event
}

// Stats are the present counts of tasks and values.
type Stats struct {
	Executing, Ready, InFlight, Fetching, LongRunning, Missing, Tasks int
	// InMemory counts the tasks with a value, OnDisk those whose value is on disk.
	InMemory, OnDisk int
	// Managed is the size of all values, SpilledMemory what those on disk took in memory,
	// and SpilledDisk the size of their files, all in bytes.
	Managed, SpilledMemory, SpilledDisk int64
	// Reads counts the uses of values in memory, ReadBytes their bytes.
	Reads, ReadBytes int64
	InFlightBytes    int64 // of the values that are being copied from peers
}

// New returns a machine without tasks.
func New(c Config) *Machine {
	c = c.withDefaults()
	m := &Machine{
		config: c, host: c.Host(c.Address), rng: rand.New(rand.NewPCG(c.Seed, 1)),
		tasks: keytable.New(func(t *Task) wire.Key { return t.Key }), slots: slots{ready: newTaskQueue(), freeResources: make(map[string]float64)},
		copies: copies{peers: make(map[string]*peer)}, log: ring.New[Transition](c.LogLength), out: new(Output), spare: new(Output),
	}
	maps.Copy(m.slots.freeResources, c.Resources)
	return m
}

// SetReportFreedKeys has free-keys answered with release-worker-data, as Dask's own workers
// do. gdask's scheduler needs no answer.
func (m *Machine) SetReportFreedKeys(on bool) { m.reportFreedKeys = on }

// Task returns the task of that key, or nil.
func (m *Machine) Task(k wire.Key) *Task { return m.tasks.Get(k) }

// Each calls f for all tasks.
func (m *Machine) Each(f func(*Task)) {
	for t := range m.tasks.All() {
		f(t)
	}
}

// Stats returns the present counts.
func (m *Machine) Stats() Stats {
	s := m.stats
	s.Executing, s.LongRunning, s.Fetching, s.InFlight = m.slots.executing, m.slots.longRunning, m.copies.fetching, m.copies.inFlight
	s.Ready, s.Missing, s.Tasks = m.slots.ready.len(), m.copies.missing, m.tasks.Len()
	s.InFlightBytes = m.copies.inFlightBytes
	for _, c := range m.slots.constrained {
		s.Ready += c.queue.len()
	}
	return s
}

// Drain returns what the worker must do, and begins a new Output.
func (m *Machine) Drain() *Output {
	o := m.out
	m.out, m.spare = m.spare, o
	m.out.reset()
	return o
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
		Execute: o.Execute[:0], Cancel: o.Cancel[:0], Rejoined: o.Rejoined[:0],
		Gather: o.Gather[:0], Send: o.Send[:0], Timers: o.Timers[:0],
		Spill: o.Spill[:0], DropFiles: o.DropFiles[:0], EndedActors: o.EndedActors[:0], FreedValues: o.FreedValues[:0],
	}
}

// Apply handles one event, and then starts the tasks and copies that can start. An
// event of an unknown type is an error and changes nothing.
func (m *Machine) Apply(e Event) error {
	if err := m.Handle(e); err != nil {
		return err
	}
	m.Schedule()
	return nil
}

// Handle handles one event without starting anything. After several events, one call of
// Schedule is enough.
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
		for _, k := range e.Keys {
			m.freeKey(k, e.StimulusID)
		}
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
		m.answerStealRequest(e)
	case *wire.RemoveWorker:
		m.stimulus = cmp.Or(e.StimulusID, "remove-worker")
		m.removePeer(e.Worker)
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
	case *UpdateData:
		m.stimulus = "update-data"
		m.updateData(e)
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
	case Pause:
		m.paused = true
	case Unpause:
		m.paused = false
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
		m.reset()
	default:
		return fmt.Errorf("worker state: unknown event %T", e)
	}
	return nil
}

// Schedule starts tasks and copies as far as slots, resources and limits allow.
func (m *Machine) Schedule() {
	m.stimulus = "schedule"
	if m.blocked {
		m.returnReadyTasks()
	}
	m.startTasks()
	m.startCopies()
	if len(m.copies.keysToLocate) > 0 {
		m.out.Send = append(m.out.Send, &wire.RequestRefreshWhoHas{Keys: m.copies.keysToLocate})
		m.copies.keysToLocate = nil
	}
}
