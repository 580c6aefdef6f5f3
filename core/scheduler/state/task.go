package state

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/state/progress"
	"github.com/gdask/gdask/sdk/helper/keytable"
	"github.com/gdask/gdask/sdk/wire"
)

type taskFlags uint32

const (
	flagActor            taskFlags = 1 << iota
	flagLostDependencies           // a dependency is unknown, lost or cyclic, so the task can never run
	flagSeceded                    // still running, but has left its worker's thread pool
	flagNewInGraph                 // created by the graph currently being submitted
	flagRunSpec                    // has a run spec; otherwise it is pure data and cannot be recomputed
	flagStealing                   // a steal request is in flight
	flagReplicating                // a replica is pending
	flagShuffleBarrier             // barrier task of an active shuffle
	flagShuffleOutput              // output task of a shuffle; see placeShuffleOutput
	flagUnreadable                 // a worker failed to read the result; see canRead
	flagAssumedDuration            // assigned before any task with its prefix had finished; see assumedDurations
	flagOvertaking                 // sent to the front of its worker's line; see mayOvertake
	flagOvertakingShort            // counted in line.short
	flagVisited                    // temporary mark of neededFor
	flagRecovering                 // read from the journal, and a worker that has not reconnected yet may hold the result
	flagCountedErred               // counted as erred rather than done; see countedIn
	flagStarted                    // its worker has said that it is running, which for a task in a group may be premature
	flagRunning                    // a heartbeat has shown for how long it has been running
	flagInherited                  // its current generation began under an earlier scheduler
)

// taskIndex holds all known tasks and their counters.
type taskIndex struct {
	*keytable.Table[task]
	prefixes      map[string]*prefix
	listed        listedPrefixes
	groups        map[string]*group
	lastGroup     *group // group of the newest task, cached because the next task usually shares it
	groupsCreated uint64
	counts        Counts
	work          progress.Tracker
	needed        int // number of tasks with waiters
	unreadable    int // number of tasks with flagUnreadable

	graphPriority  float64    // of the latest graph
	lastGraph      clock.Time // when graphPriority last changed
	lastGeneration int64      // see newGeneration
}

// task is the scheduler's state for one key. There may be a million of these, so rarely
// used fields are kept in rareFields.
type task struct {
	key                wire.Key
	runSpec            wire.Opaque
	prefix             *prefix
	group              *group
	restrictions       *restrictions
	lane               *lane // nil for pure data
	dependencies       []edge
	dependents         []edge
	whoHas             referenceSet[*worker]
	whoWants           referenceSet[*client]
	rare               *rareFields
	resultType         *resultType
	processingOn       *worker
	priority           [3]float64
	expected           expectedTime // expected run time on processingOn
	nbytes             int64        // result size; -1 if unknown
	runID              int64
	generation         int64 // life of the key; 0 for a batch's task, and for one from an older journal
	processingIndex    int32
	waiters            int32 // number of dependents that are waiting, ready or running
	waitingOn          int32 // number of dependencies not in memory; valid in the waiting state
	stamp              uint32
	state, recommended State
	flags              taskFlags
	claim              usageClaim // valid in the processing state
	suspicious         uint8
	countedIn          uint8 // number of the work that counts its outcome; 0 if none
}

// rareFields holds the fields that most tasks do not need.
type rareFields struct {
	annotations     wire.Opaque
	item            *wire.BatchItem // nil unless the task belongs to a batch
	batch           string          // name or number of that batch
	batchRetries    bool            // the batch replaces the task by another if it fails
	batchClient     *client
	origin          string    // see task.origin; empty while that is the client of the lane
	renewed         bool      // its generation has changed since it was defined; see renew
	withdrawn       bool      // the batch wants the task back unless it has started
	started         time.Time // of its run on processingOn; zero until the worker reports it
	timeout         float64
	retries         int            // remaining retries
	retried         int            // failed attempts, excluding deaths
	graph           *tracedGraph   // graph that submitted the task; nil unless Config.Trace is set
	cause           *failure.Cause // why the task erred
	erredOn         []string
	deaths          []*failure.Death
	suspect         *record.Suspect    // set if the task must run alone
	heldFor         *worker            // lost worker whose exit report decides whether the task fails
	unrunnableSince clock.Time         // when the task entered the no-worker state
	unreadableOn    []string           // addresses of the workers that could not read the result
	readError       string             // most recent read error
	replicaTarget   int                // requested number of replicas; 0 means 1
	branchingFactor int                // of the latest Replicate; see task.fanOut
	lostReason      string             // why the task can never run, reported to its clients
	actorHome       *worker            // worker that hosts the actor
	unbound         *workerRestriction // original restriction of an output task that a shuffle bound to a worker
	outputWorkers   partitionWorkers   // of a barrier task's latest run
}

// workerRestriction is the subset of restrictions that names workers.
type workerRestriction struct {
	workers []string
	loose   bool
}

// resultType describes the type of a result. Tasks with the same prefix usually share one
// instance.
type resultType struct {
	class wire.Opaque
	name  string
}

func (t *task) is(f taskFlags) bool { return t.flags&f != 0 }
func (t *task) set(f taskFlags)     { t.flags |= f }
func (t *task) clear(f taskFlags)   { t.flags &^= f }
func (t *task) hasRunSpec() bool    { return t.flags&flagRunSpec != 0 }

// needed reports whether a client or an active dependent needs the result.
func (t *task) needed() bool { return t.waiters > 0 || t.whoWants.first.node != nil }

// addWaiters adds n to t's waiter count.
func (ix *taskIndex) addWaiters(t *task, n int32) {
	if t.waiters == 0 {
		ix.needed++
	}
	t.waiters += n
	if t.waiters == 0 {
		ix.needed--
	}
}

// unreferenced reports whether t has no clients and no dependents, and can therefore be
// forgotten.
func (t *task) unreferenced() bool { return t.whoWants.first.node == nil && len(t.dependents) == 0 }

func (t *task) rareFields() *rareFields {
	if t.rare == nil {
		t.rare = &rareFields{}
	}
	return t.rare
}

// markLostDependencies marks t as unable to ever run. Only the first reason is kept.
func (t *task) markLostDependencies(reason string) {
	t.set(flagLostDependencies)
	if rare := t.rareFields(); rare.lostReason == "" {
		rare.lostReason = reason
	}
}

// lostDependenciesReason explains why t can never run or why its data is lost.
func (t *task) lostDependenciesReason() string {
	if t.rare != nil && t.rare.lostReason != "" {
		return t.rare.lostReason
	}
	if t.is(flagActor) {
		return "actor " + t.key.Short() + " was released, and a new one would lack its state; keep its future, or create it again"
	}
	return "the last copy of " + t.key.Short() + " was lost and cannot be recomputed; scatter it again"
}

func (s *shared) sizeOf(t *task) int64 {
	if t.nbytes < 0 {
		return s.config.DefaultDataSize
	}
	return t.nbytes
}

// maxNbytes caps reported result sizes so that sums cannot overflow.
const maxNbytes = 1 << 50

// setNbytes sets the size of t's result and updates the affected totals.
func (s *shared) setNbytes(t *task, n int64) {
	if n < 0 {
		return
	}

	n = min(n, maxNbytes)
	old := s.sizeOf(t)
	t.nbytes = n

	for i := range t.whoHas.len() {
		t.whoHas.at(i).nbytes += n - old
	}

	if t.state == Memory {
		t.group.nbytes += n - old
	}
}

// maxAddresses is the maximum number of holders listed per key in a message.
const maxAddresses = 20

// addresses returns the addresses of up to maxAddresses workers that hold the result. The
// slice is shared.
func (t *task) addresses() []string {
	n := t.whoHas.len()
	if n == 0 {
		return nil
	}
	if n == 1 {
		return t.whoHas.first.node.addressList
	}

	addresses := make([]string, 0, min(n, maxAddresses))
	for _, absent := range [...]bool{false, true} { // absent holders are the last resort
		for i := 0; i < n && len(addresses) < maxAddresses; i++ {
			if w := t.whoHas.at((i + int(t.waiters)) % n); (w.contact == Absent) == absent {
				addresses = append(addresses, w.address)
			}
		}
		if len(addresses) > 0 {
			break
		}
	}
	return addresses
}

func (s *shared) newTask(k wire.Key) *task {
	t := s.tasks.Add(k)
	t.key = k
	t.nbytes = -1
	t.recommended = noRecommendation
	t.processingIndex = -1
	t.group = s.groupOf(k)
	t.prefix = t.group.prefix

	t.group.tasks++
	s.tasks.counts[Released]++
	t.prefix.counts[Released]++
	t.group.counts[Released]++
	return t
}

// edge is one direction of a dependency. It holds the task at the other end and the index
// of the reverse edge in that task.
type edge struct {
	task  *task
	index int32
}

// addDependency makes t depend on d.
func addDependency(t, d *task) {
	t.dependencies = append(t.dependencies, edge{d, int32(len(d.dependents))})
	d.dependents = append(d.dependents, edge{t, int32(len(t.dependencies) - 1)})
}

// removeDependency removes t.dependencies[i] and its reverse edge.
func (t *task) removeDependency(i int) {
	e := t.dependencies[i]
	d := e.task
	at := int(e.index)
	if end := len(d.dependents) - 1; at != end {
		moved := d.dependents[end]
		d.dependents[at] = moved
		moved.task.dependencies[moved.index].index = int32(at)
	}

	d.dependents[len(d.dependents)-1] = edge{}
	d.dependents = d.dependents[:len(d.dependents)-1]

	if end := len(t.dependencies) - 1; i != end {
		moved := t.dependencies[end]
		t.dependencies[i] = moved
		moved.task.dependents[moved.index].index = int32(i)
	}

	t.dependencies[len(t.dependencies)-1] = edge{}
	t.dependencies = t.dependencies[:len(t.dependencies)-1]
	if len(d.dependents) == 0 {
		d.dependents = nil
	}
}
