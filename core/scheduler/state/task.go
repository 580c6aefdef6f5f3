package state

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/helper/keytable"
	"github.com/gdask/gdask/sdk/wire"
)

type taskFlags uint16

const (
	flagActor            taskFlags = 1 << iota
	flagLostDependencies           // a dependency is unknown, lost or part of a cycle: the task can never run
	flagSeceded                    // it left its worker's thread pool but still runs
	flagNewInGraph                 // created by the graph that is being submitted
	flagRunSpec                    // without one it is pure data, which cannot be computed again
	flagStealing                   // its worker was asked to give it up
	flagReplicating                // a worker was asked to fetch a replica
	flagShuffleBarrier             // the barrier of a running shuffle
	flagShuffleOutput              // it returns a partition of a shuffle, see placeShuffleOutput
	flagUnreadable                 // some worker could not read the result, see canRead
	flagAssumedDuration            // sent before a task of its prefix had finished, see assumedDurations
)

// taskIndex holds all known tasks, and counts of them.
type taskIndex struct {
	*keytable.Table[task]
	prefixes   map[string]*prefix
	groups     map[string]*group
	lastGroup  *group // of the newest task; the next task is usually in the same group
	counts     Counts
	needed     int // tasks with waiters
	unreadable int // tasks with flagUnreadable

	generation float64   // priority of the latest graph
	lastGraph  time.Time // when the current generation began
}

// task is one key. The scheduler may hold a million of them, so fields that few tasks use
// are in rareFields.
type task struct {
	key                wire.Key
	runSpec            wire.Opaque
	prefix             *prefix
	group              *group
	restrictions       *restrictions
	dependencies       []edge
	dependents         []edge
	whoHas             links[*worker]
	whoWants           links[*client]
	rare               *rareFields
	resultType         *resultType
	processingOn       *worker
	priority           [3]float64
	expected           expectedTime // on processingOn
	nbytes             int64        // size of the result; -1 while unknown
	runID              int64
	processingIndex    int32
	waiters            int32 // dependents that are waiting, ready or running
	waitingOn          int32 // number of dependencies that are not in memory, while the task is waiting
	stamp              uint32
	state, recommended State
	flags              taskFlags
	suspicious         uint8
}

// rareFields are the fields that few tasks use.
type rareFields struct {
	annotations     wire.Opaque
	timeout         float64
	retries         int            // that are left
	retried         int            // attempts that have failed, without those in deaths
	graph           *tracedGraph   // that it came with; nil without Config.Trace
	cause           *failure.Cause // why the task is erred
	erredOn         []string
	deaths          []*failure.Death
	unrunnableSince time.Time          // when it entered the state no-worker
	unreadableOn    []string           // addresses of workers that could not read the result
	readError       string             // why the latest of them could not
	replicaTarget   int                // number of replicas that somebody asked for; 0 means one
	lostReason      string             // why the task can never run, for the clients that want it
	actorHome       *worker            // the worker where an actor lives
	unbound         *workerRestriction // of an output task that a shuffle has bound to a worker: what held before
}

// resultType is a type of results. Tasks of the same name mostly share one.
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

// addWaiters changes a task's number of waiters.
func (ix *taskIndex) addWaiters(t *task, n int32) {
	if t.waiters == 0 {
		ix.needed++
	}
	if t.waiters += n; t.waiters == 0 {
		ix.needed--
	}
}

// unreferenced reports whether no client and no dependent refers to the task, so that it
// can be forgotten.
func (t *task) unreferenced() bool { return t.whoWants.first.node == nil && len(t.dependents) == 0 }

func (t *task) rareFields() *rareFields {
	if t.rare == nil {
		t.rare = &rareFields{}
	}
	return t.rare
}

// markLostDependencies marks a task that can never run. It keeps the first reason.
func (t *task) markLostDependencies(reason string) {
	t.set(flagLostDependencies)
	if x := t.rareFields(); x.lostReason == "" {
		x.lostReason = reason
	}
}

// lostDependenciesReason explains why the task can never run, or that its data is lost.
func (t *task) lostDependenciesReason() string {
	if t.rare != nil && t.rare.lostReason != "" {
		return t.rare.lostReason
	}
	return "the last copy of " + t.key.String() + " is gone, and it cannot be computed again; scatter it again"
}

func (s *shared) sizeOf(t *task) int64 {
	if t.nbytes < 0 {
		return s.config.DefaultDataSize
	}
	return t.nbytes
}

// maxNbytes is the largest size of a result that is believed, so that sums cannot overflow.
const maxNbytes = 1 << 50

// setNbytes sets the size of a result and updates the sums that contain it.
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

// maxAddresses limits the holders that a message names for each key.
const maxAddresses = 20

// addresses returns up to maxAddresses workers that hold the result. The slice is shared.
func (t *task) addresses() []string {
	n := t.whoHas.len()
	if n <= 1 {
		if n == 0 {
			return nil
		}
		return t.whoHas.first.node.addressList
	}
	r := make([]string, min(n, maxAddresses))
	for i := range r {
		r[i] = t.whoHas.at((i + int(t.waiters)) % n).address
	}
	return r
}

func (s *shared) newTask(k wire.Key) *task {
	t := s.tasks.Add(k)
	t.key, t.nbytes, t.recommended, t.processingIndex = k, -1, noRecommendation, -1
	t.group = s.groupOf(k)
	t.prefix = t.group.prefix
	t.group.tasks++
	s.tasks.counts[Released]++
	t.prefix.counts[Released]++
	t.group.counts[Released]++
	return t
}

// node is what a task is linked to: a worker that holds its result, or a client that wants
// it. Each node has a list of its tasks.
type node interface{ *worker | *client }

// link connects a task to a node. index is the task's position in the node's list.
type link[T node] struct {
	node  T
	index int32
}

// links are the nodes of one task. Most tasks have one, which needs no allocation.
type links[T node] struct {
	first link[T]
	rest  *[]link[T]
}

func (l *links[T]) len() int {
	if l.first.node == nil {
		return 0
	}
	if l.rest == nil {
		return 1
	}
	return 1 + len(*l.rest)
}

func (l *links[T]) at(i int) T { return l.ref(i).node }

func (l *links[T]) ref(i int) *link[T] {
	if i == 0 {
		return &l.first
	}
	return &(*l.rest)[i-1]
}

// find returns the link to x, or nil.
func (l *links[T]) find(x T) *link[T] {
	for i := range l.len() {
		if r := l.ref(i); r.node == x {
			return r
		}
	}
	return nil
}

func (l *links[T]) add(x T, pos int) {
	n := link[T]{x, int32(pos)}
	switch {
	case l.first.node == nil:
		l.first = n
	case l.rest == nil:
		l.rest = &[]link[T]{n}
	default:
		*l.rest = append(*l.rest, n)
	}
}

// remove removes a link that find or ref returned.
func (l *links[T]) remove(r *link[T]) {
	if l.rest == nil {
		l.first = link[T]{}
		return
	}
	end := len(*l.rest) - 1
	*r = (*l.rest)[end]
	(*l.rest)[end] = link[T]{}
	if end == 0 {
		l.rest = nil
		return
	}
	*l.rest = (*l.rest)[:end]
}

// edge is one end of a dependency: the task at the other end, and the position of the
// opposite edge there.
type edge struct {
	task  *task
	index int32
}

// addDependency makes t depend on d.
func addDependency(t, d *task) {
	t.dependencies = append(t.dependencies, edge{d, int32(len(d.dependents))})
	d.dependents = append(d.dependents, edge{t, int32(len(t.dependencies) - 1)})
}

// removeDependency removes t.dependencies[i] and the opposite edge.
func (t *task) removeDependency(i int) {
	e := t.dependencies[i]
	d, at := e.task, int(e.index)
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

// An actor is a task whose result is an object that stays on the worker that created it.
// Other workers only hold handles, which look like replicas. So only the actor's home
// counts.

// actorHome returns the worker where the actor lives, or nil.
func (t *task) actorHome() *worker {
	if t.rare == nil {
		return nil
	}
	return t.rare.actorHome
}

// setActorHome notes that w has created the actor, unless it has a home.
func (t *task) setActorHome(w *worker) {
	if t.actorHome() == nil {
		t.rareFields().actorHome = w
		w.actors++
	}
}

// clearActorHome notes that w no longer has the actor, if that was its home.
func (t *task) clearActorHome(w *worker) {
	if t.actorHome() == w {
		t.rare.actorHome = nil
		w.actors--
	}
}

// hasNoHolder reports whether the result is lost. An actor is lost with its home, even if
// other workers have handles.
func (t *task) hasNoHolder() bool {
	return t.whoHas.len() == 0 || t.is(flagActor) && t.actorHome() == nil
}

// Actors returns the number of actors that live or are being created on a worker.
func (m *Machine) Actors(address string) int {
	if w := m.workers.byAddress[address]; w != nil {
		return w.actors
	}
	return 0
}
