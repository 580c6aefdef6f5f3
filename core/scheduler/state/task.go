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

// This file holds the scheduler's record of each task, the index of all tasks, and the edges between them.

// taskFlags is a set of facts about a task that are independent of its State.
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
	flagShuffleOutput              // output task of a shuffle, which is assigned without queuing
	flagUnreadable                 // some worker failed to read the result, and is listed in unreadableOn
	flagAssumedDuration            // assigned before any task with its prefix had finished, so its duration is a guess
	flagOvertaking                 // sent to the front of its worker's backlog, ahead of another lane's tasks
	flagOvertakingShort            // also short, so it counts in runOrder.short instead of runOrder.long
	flagVisited                    // temporary mark of neededFor
	flagRecovering                 // read from the journal, and a worker that has not reconnected yet may hold the result
	flagCountedErred               // the progress counts include it as erred rather than done
	flagStarted                    // its worker has said that it is running, which for a task in a group may be premature
	flagRunning                    // a heartbeat has shown for how long it has been running
	flagLargeValues                // counted in its worker's largeTasks
	flagInherited                  // its current generation began under an earlier scheduler
	flagAbandoned                  // its client has stopped waiting for it; see task_reruns.go
	flagAwaitsAbandoned            // it was last kept from starting by abandoned tasks of its function
)

// taskIndex holds all known tasks and their counters.
type taskIndex struct {
	*keytable.Table[task] // tasks by key; added by newTask and removed by toForgotten

	prefixes      map[string]*prefix // by name; a prefix outlives its tasks while it is listed
	listed        listedPrefixes     // the prefixes that are reported by name
	groups        map[string]*group  // by name; a group is removed with its last task
	lastGroup     *group             // group of the newest task, cached because the next task usually shares it
	groupsCreated uint64             // source of the groups' IDs

	counts     Counts           // number of tasks in each state; updated by setState
	work       progress.Tracker // progress since the cluster was last idle, for status
	needed     int              // number of tasks with waiters
	unreadable int              // number of tasks with flagUnreadable

	graphPriority  float64    // priority of the latest graph; incremented by nextGraphPriority
	lastGraph      clock.Time // when graphPriority last changed
	lastGeneration int64      // the highest generation that was issued or recovered
}

// task is the scheduler's state for one key. There may be a million of these, so rarely
// used fields are kept in rareFields.
type task struct {
	// newTask and defineTask set these.
	key          wire.Key
	runSpec      wire.Opaque     // what the worker runs; empty for pure data
	prefix       *prefix         // statistics of the tasks with its name
	group        *group          // statistics of the tasks with its name and token
	restrictions *restrictions   // which workers may run it, and the queue that it waits in; nil for pure data
	modules      *programModules // what a Python task expects of its program's modules; usually nil
	lane         *lane           // its scheduling class, which changeLane may replace; nil for pure data

	dependencies []edge                // tasks whose results it needs
	dependents   []edge                // tasks that need its result
	whoHas       referenceSet[*worker] // workers that hold its result; not empty exactly in the memory state
	whoWants     referenceSet[*client] // clients that hold a future for it

	rare         *rareFields // nil until one of them is set
	resultType   *resultType // set when it finishes
	processingOn *worker     // set by addProcessing; nil in any state but processing

	priority   [3]float64   // negated user priority, graph priority and order in the graph; lowest runs first
	expected   expectedTime // expected run time on processingOn
	nbytes     int64        // result size as last reported; -1 if unknown
	runID      int64        // new for each assignment, so that a report of an earlier run is recognized
	generation int64        // life of the key; 0 for a batch's task, and for one from an older journal

	processingIndex int32  // position in processingOn.processing; -1 if it is not assigned
	waiters         int32  // number of dependents that are waiting, ready or running; updated by setState
	waitingOn       int32  // number of dependencies not in memory; valid in the waiting state
	stamp           uint32 // identifies its current queue entry; markCycles also uses it to mark new tasks

	state       State      // changed only by setState
	recommended State      // target of its pending transition; noRecommendation between events
	flags       taskFlags  // accessed through is, set and clear
	claim       usageClaim // what it adds to its lane's usage; valid in the processing state
	suspicious  uint8      // worker deaths that count toward allowed-failures; reset by a retry
	countedIn   uint8      // number of the work that counts its outcome; 0 if none
}

// rareFields holds the fields that most tasks do not need.
type rareFields struct {
	// These are set when the task is submitted.
	annotations wire.Opaque  // passed on to the worker
	timeout     float64      // seconds after which the worker fails a run; 0 if there is no limit
	origin      string       // ID of the client that it is attributed to; empty while that is the client of its lane
	graph       *tracedGraph // graph that submitted the task; nil unless Config.Trace is set
	lineage     string       // who submitted it, for admission plugins; empty if there were none
	callDigests []int64      // as in wire.TaskDef

	suspectAncestors []wire.Key // tasks that submitted it, and because of which it runs alone; set by inheritSuspicion

	lastPrincipal string // of the worker that it was last assigned to; set by addProcessing

	// AddBatchTasks sets the first four of these. They are zero for any other task.
	item         *wire.BatchItem // identifies the task in its batch
	batch        string          // name or number of that batch
	batchRetries bool            // the batch replaces the task by another if it fails
	batchClient  *client         // the client through which the batch wants it
	withdrawn    bool            // the batch wants it back unless it has started; set by WithdrawBatchTasks
	started      time.Time       // start of its run on processingOn; zero until the worker reports it

	// Failures, worker deaths and retries update these.
	retries         int              // remaining retries
	retried         int              // failed attempts, excluding deaths
	displaced       int              // how often it was taken from a worker for the interrupt of another task
	backoff         *delayedRetry    // the wait before its next retry, if that is not over
	renewed         bool             // renewGeneration has run, so the journal must record the generation
	cause           *failure.Cause   // why the task erred
	erredOn         []string         // addresses of the workers that keep its error until they are told to free it
	deaths          []*failure.Death // deaths that it was blamed for, including excused ones
	suspect         *record.Suspect  // set if it may have exhausted a worker's memory, and must run alone
	turns           turns            // updated while it is suspected of crashes
	heldFor         *worker          // lost worker whose exit report decides whether the task fails
	lostReason      string           // why the task can never run, reported to its clients
	unrunnableSince clock.Time       // when the task entered the no-worker state

	// These describe its result.
	unreadableOn    []string // addresses of the workers that could not read it; set by markUnreadable
	readError       string   // the most recent of their errors
	replicaTarget   int      // number of replicas that the latest Replicate asked for; 0 means 1
	branchingFactor int      // branching factor of that Replicate, which can raise fanOut
	actorHome       *worker  // worker that hosts the actor; set when the task finishes

	// These belong to P2P shuffles.
	unbound       *workerRestriction // an output task's own restriction, saved by BindShuffleOutput
	outputWorkers partitionWorkers   // a barrier task's assignment of partitions; set when a run starts
}

// workerRestriction is the subset of restrictions that names workers.
type workerRestriction struct {
	workers []string
	loose   bool
}

// resultType describes the type of a result. Tasks with the same prefix usually share one
// instance.
type resultType struct {
	class wire.Opaque // the pickled class, for Python clients
	name  string      // such as "numpy.ndarray"
}

// annotation returns one of the task's annotations.
func (t *task) annotation(name string) (wire.Opaque, bool) {
	if t.rare == nil {
		return wire.Opaque{}, false
	}
	return t.rare.annotations.Field(name)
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

// rareFields returns t.rare, which it allocates if necessary.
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

// sizeOf returns the size of t's result, or the configured default if that is unknown.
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
	t.group.producedBytes += n - max(t.nbytes, 0)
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
			// The offset varies, so that dependents do not all try the same holder first.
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

// newTask adds a task in the released state. It is pure data until defineTask is called.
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

	// Each list fills its gap with its last edge, whose reverse edge must learn the new position.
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
