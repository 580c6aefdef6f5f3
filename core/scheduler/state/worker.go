package state

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/wire"
)

// workerIndex holds the registered workers.
type workerIndex struct {
	byAddress map[string]*worker
	byName    map[string]*worker
	list      []*worker // all workers, in registration order
	threads   int       // total across all workers
	totals    workerTotals
	version   uint64 // incremented whenever the set of workers, a status or a resource changes

	available     [3][]*worker // running workers that can accept tasks; see withIdleThread
	nextAvailable int          // rotates the sample when there are too many workers to compare

	sets       workerSets
	changes    workerChanges
	timeLeftAt time.Time // when worker.secondsLeft was last updated

	memberIndex

	runningCount   int // cached number of running workers, as of runningVersion
	runningVersion uint64

	awaited      map[string]record.Worker // absent workers of the previous scheduler, by address
	awaitedUntil clock.Time               // when the recovery gives up on those

	lost          []*worker          // unexpectedly lost workers that may reconnect, newest last
	departed      map[string]*worker // for each runtime, the last worker outside the pools that supported it and left
	failing       []*worker          // those with a long streak of failures, as of the last reviewRests
	newRests      []Rest             // see TakeNewRests
	standby       standbyState
	pools         []*workerPool
	groupProblems map[string]string // see SetGroupProblem
	managed       bool              // see ManagedWorkers
	returning     bool              // workers of the previous scheduler are expected to reconnect
	lastJoin      clock.Time
	bandwidth     float64 // mean bandwidth between workers, in bytes per second
}

// worker is the scheduler's state for a registered worker.
type worker struct {
	registration AddWorker
	address      string
	addressList  []string // address as a one-element slice, shared by messages
	hostPort     string   // address without the protocol
	lifecycle
	nthreads     int
	slots        int // number of queued tasks the worker accepts
	sharedSlots  int // the same while several lanes are waiting for threads
	registeredAt time.Time
	lastSeen     clock.Time

	poolName        string // valid if inPool is set
	group           string // see GroupOf
	servesAllGroups bool   // see assignGroup

	processing       []*task
	hasWhat          []*task
	nbytes           int64   // total size of the results in hasWhat
	seceded          int     // number of tasks in processing that have seceded
	extraSlots       int     // slots that the other tasks in processing occupy beyond one each
	secondsLeft      float64 // until the worker stops, as of the last tick; +Inf if unknown
	reservedFor      *task   // see placement_reservations.go
	actors           int     // number of actors hosted or being created
	occupancy        float64 // expected seconds of work of the tasks in processing
	pipelinedSeconds float64 // amount of pipelined work; see pipelineCost
	usedResources    map[string]float64
	stalled          map[*task]bool // tasks waiting on an unresponsive Python process, which do not use a slot
	silentPython     bool
	startedPython    bool // its Python process is known to work
	inPool           bool // it is or was a member of a pool
	interruptedRun   bool // see BatchShutdown

	python workerPython
	health health

	availability availability
	index        indexEntry
	backlog      backlog
	neighbors    queueRange // claimed range of related queued tasks
	runOrder     runOrder
	inputs       heldInputs
	holderMark   uint64 // see markHolders

	steals          stealSums
	replicaRequests replicaRequests
	freeKeys        freeKeysMessage
	drain           drainState

	metrics         wire.Metrics
	lastHeartbeat   time.Time     // initially the registration time
	executing       []KeyDuration // tasks that were running at the last heartbeat
	unmanagedMemory recentMinimum // memory not accounted for by results, in bytes
	growth          memoryGrowth

	failedInputs failedInputs

	incomingBytes      int64      // total size of the pending replicas
	lastReplicaTimeout clock.Time // when the worker last timed out fetching a replica
	replicasAdded      uint64     // number of replicas added since registration

	tasksRemoved            uint64 // number of tasks that left processing since registration
	tasksRemovedAtLastCheck uint64 // value of tasksRemoved at the last watchdog check

	claims        claimQueue
	cancelledRuns map[wire.Key]bool // keys whose cancelled run may be in progress; only for earlier releases

	aloneRun         int64 // ID of the latest run that it started by itself
	death            *workerDeath
	lastProgramDeath programDeath
	history          *history.Worker
	counted          countedUse

	memberState
}

// availability is a worker's position in workerIndex.available.
type availability struct {
	list  int8 // index into available; -1 if unavailable
	index int
}

// stealSums holds the totals of the in-flight steal requests that involve a worker.
type stealSums struct {
	outgoing, incoming int     // slots of the tasks being stolen from and by the worker
	seconds            float64 // net change in occupancy if all steals succeed
}

// replicaRequests accumulates replica requests during an event. They are sent at the end of
// the event.
type replicaRequests struct {
	acquire []*task
	remove  []wire.Key
}

// freeKeysMessage tracks the last message queued for a worker, if it was a FreeKeys
// message. More keys can be appended to it until the output is drained.
type freeKeysMessage struct {
	message *wire.FreeKeys // nil if another message was queued after it
	epoch   uint64         // epoch of the output that contains the message
}

// runningAmong returns the running workers with the given addresses, or all running
// workers if addresses is nil.
func (ix *workerIndex) runningAmong(addresses []string) []*worker {
	return ix.matchingAmong(addresses, (*worker).acceptsTasks)
}

func (ix *workerIndex) matchingAmong(addresses []string, matches func(*worker) bool) (workers []*worker) {
	var named map[string]bool
	if addresses != nil {
		named = make(map[string]bool, len(addresses))
	}

	for _, a := range addresses {
		named[a] = true
	}

	for _, w := range ix.list {
		if matches(w) && (addresses == nil || named[w.address]) {
			workers = append(workers, w)
		}
	}
	return workers
}

// countRunning returns the number of running workers.
func (ix *workerIndex) countRunning() int {
	if ix.runningVersion != ix.version {
		ix.runningVersion = ix.version
		ix.runningCount = len(ix.runningAmong(nil))
	}
	return ix.runningCount
}

// occupancy returns the total occupancy of all workers, in seconds.
func (ix *workerIndex) occupancy() (sum float64) {
	for _, w := range ix.list {
		sum += w.occupancy
	}
	return sum
}

func (s *shared) newWorker(e AddWorker) *worker {
	if e.Name == "" {
		e.Name = e.Address
	}
	if len(e.Runtimes) == 0 {
		e.Runtimes = []string{pythonRuntime}
	}

	e.GDask = e.GDask || !slices.Equal(e.Runtimes, []string{pythonRuntime})
	if e.Status == "" {
		e.Status = statusInit
	}

	e.NThreads = max(e.NThreads, 1)
	if !e.Environments {
		e.Binding = wire.OwnEnvironment
	}

	w := &worker{
		registration:  e,
		address:       e.Address,
		addressList:   []string{e.Address},
		lifecycle:     lifecycle{status: e.Status, duty: DutyOf(e.Status)},
		nthreads:      e.NThreads,
		registeredAt:  s.event.wall,
		lastSeen:      s.event.now,
		lastHeartbeat: s.event.wall,
		availability:  availability{list: -1},
	}
	w.registration.Held = nil
	w.registration.HeldGenerations = nil
	w.registration.Running = nil
	w.history = &history.Worker{Name: e.Name, Address: e.Address, Threads: e.NThreads}
	w.startedPython = wire.PackageVersions(e.Versions)["distributed"] != ""
	w.learnPython(s.event.now)
	w.python.lastUsed = s.event.now
	_, w.hostPort, _ = strings.Cut(e.Address, "://")

	w.secondsLeft = math.Inf(1)
	if e.TimeLeft > 0 {
		w.secondsLeft = e.TimeLeft.Seconds()
	}

	w.slots = math.MaxInt
	if slots := math.Ceil(s.config.WorkerSaturation * float64(e.NThreads)); slots < math.MaxInt32 {
		w.slots = max(int(slots), 1)
	}

	w.sharedSlots = min(w.slots, e.NThreads+e.NThreads/10+1)
	return w
}

// usedSlots returns the number of slots that tasks occupy.
func (w *worker) usedSlots() int {
	return len(w.processing) + w.extraSlots - w.seceded - len(w.stalled)
}

// Indexes into workerIndex.available.
const (
	withIdleThread   = 0 // workers with an idle thread
	withFreeSlot     = 1 // other workers with a free slot
	withPipelineRoom = 2 // workers with no free slot that can still accept pipelined tasks
)

func (ix *workerIndex) anyAvailable() bool {
	return len(ix.available[withIdleThread])+len(ix.available[withFreeSlot])+len(ix.available[withPipelineRoom]) > 0
}

func (p *placement) unlimitedSlots() bool { return math.IsInf(p.config.WorkerSaturation, 1) }

// availabilityOf returns the index of the availability list that w belongs in, or -1.
func (p *placement) availabilityOf(w *worker) int8 {
	switch n := w.usedSlots(); {
	case !w.acceptsTasks():
	case n < min(w.slots, w.nthreads):
		return withIdleThread
	case w.backlog.overdue:
	case n < w.slots:
		return withFreeSlot
	case p.hasPipelineRoom(w):
		return withPipelineRoom
	}
	return -1
}

// updateAvailability moves w to the appropriate availability list.
func (p *placement) updateAvailability(w *worker) {
	p.workers.totals.updateThreads(w)
	p.workers.markChanged(w)
	if !w.acceptsTasks() {
		p.unwatchBacklog(w)
		p.setReservation(w, nil)
	}

	want := p.availabilityOf(w)
	if want == w.availability.list {
		return
	}

	if w.availability.list >= 0 {
		list := p.workers.available[w.availability.list]
		end := len(list) - 1
		list[w.availability.index] = list[end]
		list[w.availability.index].availability.index = w.availability.index
		list[end] = nil
		p.workers.available[w.availability.list] = list[:end]
	}

	w.availability.list = want
	if !w.acceptsTasks() {
		w.releaseRange()
	}

	if want >= 0 {
		w.availability.index = len(p.workers.available[want])
		p.workers.available[want] = append(p.workers.available[want], w)
	}
}

// isDaskWorker reports whether w is a Dask worker.
func (w *worker) isDaskWorker() bool { return !w.registration.GDask }

// check verifies that all indexes contain the same workers and that each worker's task
// and result totals are accurate.
func (ix *workerIndex) check(m *Machine, report reportFunc) {
	threads, named := 0, 0
	for _, w := range ix.list {
		threads += w.nthreads
		hasName := ix.byName[w.registration.Name] == w
		if hasName {
			named++
		}
		if ix.byAddress[w.address] != w || (!hasName && !w.drain.sharesName) {
			report("worker not indexed by address or name: "+w.address, "")
		}

		if !w.isRegistered() || w.duty != w.nextDuty() {
			report(fmt.Sprintf("worker %s is %v and %v, with status %s", w.address, w.contact, w.duty, w.status), "")
		}

		w.checkProcessing(m, report)
		w.checkResults(m, report)
		w.checkAvailability(m, report)
		w.failedInputs.check(w, report)
	}

	if threads != ix.threads || len(ix.list) != len(ix.byAddress) || named != len(ix.byName) {
		report("incorrect worker or thread count", "")
	}

	for class, available := range ix.available {
		for i, w := range available {
			if int(w.availability.list) != class || w.availability.index != i || ix.byAddress[w.address] != w {
				report("incorrect availability index for "+w.address, "")
			}
		}
	}

	for t := range m.tasks.All() {
		for i := range t.whoHas.len() {
			if ref := t.whoHas.ref(i); int(ref.index) >= len(ref.node.hasWhat) || ref.node.hasWhat[ref.index] != t ||
				ix.byAddress[ref.node.address] != ref.node {
				report("incorrect hasWhat index on "+ref.node.address, t.key)
			}
		}
	}

	ix.checkLost(report)
	ix.checkSets(report)
}

func (w *worker) checkProcessing(m *Machine, report reportFunc) {
	occupancy := 0.0
	pipelined := 0.0
	countSeceded := 0
	extra := 0
	used := map[string]float64{}
	for i, t := range w.processing {
		if t.processingOn != w || int(t.processingIndex) != i || m.tasks.Get(t.key) != t {
			report("incorrect processing index on "+w.address, t.key)
		}

		occupancy += t.expected.seconds()
		if t.is(flagAssumedDuration) {
			occupancy += t.prefix.assumed.correction
		}

		if t.is(flagSeceded) {
			countSeceded++
		} else {
			pipelined += m.placement.pipelineCost(t, t.expected)
			extra += t.restrictions.threads - 1
		}

		for r, n := range t.restrictions.resources {
			used[r] += n
		}
	}

	if countSeceded != w.seceded || extra != w.extraSlots {
		report("incorrect extra slot or long-running task count on "+w.address, "")
	}
	if !isClose(occupancy, w.occupancy) || !isClose(pipelined, w.pipelinedSeconds) {
		report("incorrect occupancy on "+w.address, "")
	}

	for _, r := range slices.AppendSeq([]string{wire.MemoryResource}, maps.Keys(w.registration.Resources)) {
		if !isClose(used[r], w.usedResources[r]) {
			report("incorrect resource usage on "+w.address, "")
		}
	}
}

func (w *worker) checkResults(m *Machine, report reportFunc) {
	nbytes := int64(0)
	actors := 0
	for i, t := range w.hasWhat {
		nbytes += m.sizeOf(t)
		if t.actorHome() == w {
			actors++
		}
		if ref := t.whoHas.find(w); ref == nil || int(ref.index) != i || m.tasks.Get(t.key) != t {
			report("incorrect hasWhat index on "+w.address, t.key)
		}
	}

	for _, t := range w.processing {
		if t.is(flagActor) {
			actors++
		}
	}

	if nbytes != w.nbytes || actors != w.actors {
		report("incorrect byte or actor count on "+w.address, "")
	}
}

func (w *worker) checkAvailability(m *Machine, report reportFunc) {
	if w.availability.list != m.placement.availabilityOf(w) {
		report("incorrect availability list for "+w.address, "")
	}
}

// checkLost verifies that lost workers no longer own any state.
func (ix *workerIndex) checkLost(report reportFunc) {
	if n := len(ix.lost); n > maxLostWorkers && ix.lost[n-1].lastSeen.Sub(ix.lost[0].lastSeen) >= rejoinTimeout {
		report("too many lost workers retained", "")
	}

	for _, w := range ix.lost {
		orders := len(w.replicaRequests.acquire) + len(w.replicaRequests.remove)
		if len(w.processing)+len(w.hasWhat)+orders+w.actors+w.steals.outgoing+w.drain.operations > 0 ||
			w.incomingBytes != 0 {
			report(fmt.Sprintf("lost worker %s still has %d tasks, %d results, %d orders, %d actors, "+
				"%d steals, %d retirements and %d incoming bytes",
				w.address, len(w.processing), len(w.hasWhat), orders, w.actors,
				w.steals.outgoing, w.drain.operations, w.incomingBytes), "")
		}
	}
}
