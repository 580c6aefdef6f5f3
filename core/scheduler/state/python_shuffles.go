package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// This file does the work of Dask's shuffle scheduler plugin: it tracks each run's participants, pins output tasks to
// their workers, and restarts a shuffle that has lost one.

// shuffleIndex holds the active P2P shuffles. In a P2P shuffle, workers send shards of
// dataframes or arrays directly to each other. A shuffle consists of transfer tasks,
// which each send the shards of one input partition; a single barrier task, which depends
// on all transfer tasks; and output tasks, which depend on the barrier and return the
// output partitions.
type shuffleIndex struct {
	*shared
	machine interface { // the Machine, which owns the tasks
		restrictWorkers(t *task, workers []string, loose bool)
	}

	active    map[string]*shuffle // keyed by ID
	lastRunID int64               // ID of the latest run; Recover starts it above the previous scheduler's
	closed    []*shuffle          // runs whose tasks have yet to be reset; empty between events
}

// shuffle is one run of a P2P shuffle. Losing a participating worker loses the shards it
// received, in which case the run is aborted and all of the shuffle's tasks restart.
type shuffle struct {
	id               string           // Dask's ID of the shuffle, which all of its runs share
	runID            int64            // distinguishes this run from earlier ones
	barrier          *task            // the task between the transfers and the outputs
	runSpec          wire.Opaque      // spec from which workers set up their side of the run
	partitionWorkers []byte           // which worker gets each output partition, as the planner encoded it
	workers          map[*worker]bool // past and future participants
	outputWorkers    []string         // addresses of those that receive partitions; unknown for a recovered run
	failed           bool             // one of the shuffle's tasks failed

	recovered    bool              // an earlier scheduler started the run
	disconnected map[string]string // server IDs of the participants that have not reconnected, by address; nil after the recovery
}

// barrierPrefix is prepended to a shuffle ID to form the key of its barrier task.
const barrierPrefix = "shuffle-barrier-"

func barrierKey(id string) wire.Key { return wire.StrKey(barrierPrefix + id) }

// shuffleOf returns the shuffle that a barrier belongs to, or nil.
func (ix *shuffleIndex) shuffleOf(barrier *task) *shuffle {
	if !barrier.is(flagShuffleBarrier) {
		return nil
	}
	return ix.active[strings.TrimPrefix(barrier.key.String(), barrierPrefix)]
}

// includes reports whether w participates in an active shuffle.
func (ix *shuffleIndex) includes(w *worker) bool {
	for _, s := range ix.active {
		if s.workers[w] {
			return true
		}
	}
	return false
}

// hasPartitionsOn reports whether w may have to run output tasks of an active shuffle.
func (ix *shuffleIndex) hasPartitionsOn(w *worker) bool {
	for _, s := range ix.active {
		if s.workers[w] && (s.recovered || slices.Contains(s.outputWorkers, w.address)) {
			return true
		}
	}
	return false
}

// ShuffleRun describes a running shuffle.
type ShuffleRun struct {
	RunID   int64
	RunSpec wire.Opaque // spec from which workers initialize their side of the run
	Workers []string    // addresses of the participating workers
}

// Shuffle returns the current run of a shuffle, or false if it is not running.
func (m *Machine) Shuffle(id string) (ShuffleRun, bool) {
	s := m.shuffles.active[id]
	if s == nil {
		return ShuffleRun{}, false
	}
	return ShuffleRun{RunID: s.runID, RunSpec: s.runSpec, Workers: s.workerAddresses()}, true
}

func (s *shuffle) workerAddresses() []string {
	addresses := make([]string, 0, len(s.workers))
	for w := range s.workers {
		addresses = append(addresses, w.address)
	}
	slices.Sort(addresses)
	return addresses
}

// ShufflePlan holds the information needed to build a shuffle's run spec.
type ShufflePlan struct {
	RunID          int64
	BarrierRunSpec wire.Opaque

	// Workers lists the workers that can receive output partitions.
	Workers []string

	// PartitionWorkers holds the partition assignments of active shuffles that share
	// output tasks with this one, such as the other side of a join. Matching partitions
	// must go to the same worker.
	PartitionWorkers [][]byte
}

// PlanShuffle returns the information needed for StartShuffle. key identifies the task
// that requests the shuffle, which must be processing.
func (m *Machine) PlanShuffle(id string, key wire.Key) (p ShufflePlan, err error) {
	barrier := m.tasks.Get(barrierKey(id))
	if barrier == nil || barrier.restrictions == nil {
		return p, fmt.Errorf("unknown shuffle barrier task %s: it was cancelled, or graph optimization fused it with other tasks",
			barrierKey(id))
	}

	if state, _ := m.State(key); state != Processing {
		return p, fmt.Errorf("task %s requested shuffle %s, but its state is %v instead of processing", key, id, state)
	}

	p.RunID = m.shuffles.lastRunID + 1
	p.BarrierRunSpec = barrier.runSpec

	outputs := admittedOutputs(barrier)
	p.Workers = m.shuffles.workersFor(barrier.restrictions, outputs, (*worker).acceptsTasks)
	if len(p.Workers) == 0 { // the requesting worker may have paused by now
		p.Workers = m.shuffles.workersFor(barrier.restrictions, outputs, (*worker).mayJoinShuffle)
	}
	if len(p.Workers) == 0 && len(outputs) > 0 {
		return p, fmt.Errorf("no running worker may run all outputs of shuffle %s, such as %s, with the settings that admission "+
			"plugins gave them; start such a worker, or persist the shuffle's result before using it", id, outputs[0].key)
	}
	if len(p.Workers) == 0 {
		return p, fmt.Errorf("no running worker can participate in shuffle %s", id)
	}

	// Collect the other shuffles that feed the same output tasks.
	seen := map[*shuffle]bool{}
	for _, output := range barrier.dependents {
		for _, e := range output.task.dependencies {
			if other := m.shuffles.shuffleOf(e.task); other != nil && !seen[other] {
				seen[other] = true
				p.PartitionWorkers = append(p.PartitionWorkers, other.partitionWorkers)
			}
		}
	}

	return p, nil
}

// UnstartedWorkers returns the workers among addresses whose Python process must be started for the
// program of a shuffle. A peer's shards would otherwise start it in the worker's own environment.
func (m *Machine) UnstartedWorkers(shuffle string, addresses []string) (unstarted []string, program string) {
	barrier := m.tasks.Get(barrierKey(shuffle))
	if barrier == nil || barrier.restrictions == nil || !barrier.restrictions.environment.isSent() {
		return nil, ""
	}

	for _, w := range m.workers.matchingAmong(addresses, func(w *worker) bool { return !w.startedPython }) {
		unstarted = append(unstarted, w.address)
	}
	return unstarted, barrier.restrictions.program
}

// mayJoinShuffle reports whether w will do if no worker accepts tasks. One that leaks memory is usually paused, and may be the only one.
func (w *worker) mayJoinShuffle() bool {
	return w.isStaying() || w.drain.replacement == replacedForLeak
}

// workersFor returns the eligible workers that can run a shuffle's tasks, and each of outputs.
// The list is rotated for each run so that small shuffles do not all land on the same
// worker.
func (ix *shuffleIndex) workersFor(rs *restrictions, outputs []*task, isEligible func(*worker) bool) []string {
	var named, others, draining []string
	for _, w := range ix.workers.list {
		switch {
		case !isEligible(w) || !rs.allows(w):
		case slices.ContainsFunc(outputs, func(t *task) bool { return !t.restrictions.selects(w) }):
		case w.python.switching != nil || w.drain.predecessor != nil: // a shuffle would prevent its switch
			draining = append(draining, w.address)
		case ix.event.now < w.drain.postponedUntil, w.isOccupied(), slices.ContainsFunc(w.abandoned.runs, ix.isStuck):
			draining = append(draining, w.address)
		case rs.names(w):
			named = append(named, w.address)
		default:
			others = append(others, w.address)
		}
	}

	// Use the best kind of worker that exists.
	if len(named) == 0 {
		named = others
	}
	if len(named) == 0 {
		named = draining
	}

	if len(named) == 0 {
		return nil
	}

	first := int(ix.lastRunID % int64(len(named)))
	return slices.Concat(named[first:], named[:first])
}

// StartShuffle starts a shuffle run using a run spec built from the result of
// PlanShuffle. If the plan is stale, the event has no effect and Machine.Shuffle does not
// return the run.
type StartShuffle struct {
	ID               string
	RunID            int64
	RunSpec          wire.Opaque
	PartitionWorkers []byte   // opaque to the machine; returned by PlanShuffle
	OutputWorkers    []string // workers that receive output partitions
}

func (e StartShuffle) apply(m *Machine) {
	// Other events can come between PlanShuffle and this one. If they released the barrier or started another run, the
	// plan is stale.
	barrier := m.tasks.Get(barrierKey(e.ID))
	if barrier == nil || m.shuffles.active[e.ID] != nil || e.RunID <= m.shuffles.lastRunID {
		return
	}

	s := &shuffle{
		id:               e.ID,
		runID:            e.RunID,
		barrier:          barrier,
		runSpec:          e.RunSpec,
		partitionWorkers: e.PartitionWorkers,
		outputWorkers:    e.OutputWorkers,
		workers:          map[*worker]bool{},
	}

	for _, a := range e.OutputWorkers {
		w := m.workers.byAddress[a]

		// Likewise, a planned worker may have left or changed its Python since, and would never receive its shards.
		if w == nil || w.hasWithdrawn(pythonRuntime) || !barrier.fitsPython(w) || w.drain.replacement == replacedForSwitch {
			return
		}
		s.workers[w] = true
	}

	m.shuffles.lastRunID = e.RunID
	m.shuffles.activate(s)

	m.journal.add(record.Shuffles.Put(s.id, record.Shuffle{
		RunID:            s.runID,
		RunSpec:          record.ValueOf(s.runSpec),
		PartitionWorkers: s.partitionWorkers,
	}))

	for _, a := range s.workerAddresses() {
		w := m.workers.byAddress[a]
		m.shuffles.recordWorker(s, w)

		// Binding the participants now keeps another environment's task from taking one before its shards arrive.
		if barrier.restrictions != nil {
			m.placement.bind(w, barrier.restrictions.environment)
		}
	}
}

// activate makes s the current run of its shuffle, and marks its tasks.
func (ix *shuffleIndex) activate(s *shuffle) {
	ix.active[s.id] = s
	s.barrier.set(flagShuffleBarrier)
	s.barrier.rareFields().outputWorkers = parsePartitionWorkers(s.partitionWorkers)
	for _, output := range s.barrier.dependents {
		output.task.set(flagShuffleOutput)
	}
}

// JoinShuffle reports that a worker participates in a running shuffle.
type JoinShuffle struct{ ID, Worker string }

func (e JoinShuffle) apply(m *Machine) {
	s := m.shuffles.active[e.ID]
	w := m.workers.byAddress[e.Worker]
	if s != nil && w != nil && !s.workers[w] {
		s.workers[w] = true
		m.shuffles.recordWorker(s, w)
	}
}

// BindShuffleOutput restricts an output task to the worker that holds its partition. That
// worker is not known until the task first runs and requests its partition.
type BindShuffleOutput struct {
	Key    wire.Key
	Worker string
}

func (e BindShuffleOutput) apply(m *Machine) {
	t := m.tasks.Get(e.Key)
	if t == nil || t.restrictions == nil || t.rareFields().unbound != nil {
		return
	}
	rs := t.restrictions
	t.rare.unbound = &workerRestriction{rs.workers, rs.loose}
	m.restrictWorkers(t, []string{e.Worker}, false)
}

// unbindOutputs restores the original worker restrictions of the output tasks.
func (ix *shuffleIndex) unbindOutputs(s *shuffle) {
	for _, output := range s.barrier.dependents {
		if t := output.task; t.rare != nil && t.rare.unbound != nil {
			before := t.rare.unbound
			t.rare.unbound = nil
			ix.machine.restrictWorkers(t, before.workers, before.loose)
		}
	}
}

// resetClosed removes the traces of the runs in ix.closed from their tasks.
func (ix *shuffleIndex) resetClosed() {
	for _, s := range ix.closed {
		ix.unbindOutputs(s)

		// A barrier that was released only to be placed again has kept the transfers' results, but their shards are gone.
		if s.barrier.state.active() {
			ix.restartTransfers(s)
		}
	}
	clear(ix.closed)
	ix.closed = ix.closed[:0]
}

// placeShuffleOutput assigns an output task even if the worker is busy, and reports
// whether it succeeded. Queuing would not help: the task can run on only one worker, and
// leaves any other at once. Starting there keeps the outputs in priority order.
func (p *placement) placeShuffleOutput(t *task) bool {
	rs := t.restrictions
	if rs.loose || len(rs.resources) > 0 {
		return false
	}

	// Prefer the worker that the task is bound to, then the one that probably has its partition, then the least busy.
	var best *worker
	if len(rs.workers) == 1 {
		best = p.workers.byAddress[rs.workers[0]]
	}

	for _, e := range t.dependencies {
		if best == nil && e.task.is(flagShuffleBarrier) {
			if w := p.workers.byAddress[e.task.rareFields().outputWorkers.Of(t.key)]; w != nil && w.acceptsTasks() &&
				rs.allows(w) {
				best = w
			}
		}
	}

	if best == nil {
		for w := range p.workers.search(workerQuery{restrictions: rs, level: levelFull, limit: maxComparedWorkers, rotates: true}) {
			isEligible := w.acceptsTasks() && rs.allows(w) && !w.isCordonedFor(t)
			if isEligible && (best == nil || compareSlotsPerThread(w, best) < 0) {
				best = w
			}
		}
	}

	if best == nil || !best.acceptsTasks() || !rs.allows(best) {
		return false
	}

	p.assign(t, best)
	return true
}

// RestartShuffle aborts a run and restarts all of the shuffle's tasks, because their
// results come from different runs.
type RestartShuffle struct {
	ID         string
	RunID      int64
	StimulusID string
}

func (e RestartShuffle) apply(m *Machine) {
	m.event.stimulus = e.StimulusID

	// The run may have been replaced before this request arrived, and the new run must not be aborted for it.
	if s := m.shuffles.active[e.ID]; s != nil && s.runID == e.RunID {
		m.shuffles.restart(s, "some inputs belong to an earlier run")
	}
}

// restartAllOf restarts every shuffle in which w participated. what describes why it no
// longer can.
func (ix *shuffleIndex) restartAllOf(w *worker, what string) {
	for _, id := range slices.Sorted(maps.Keys(ix.active)) {
		if s := ix.active[id]; s != nil && s.workers[w] {
			ix.restart(s, "worker "+w.address+" "+what)
		}
	}
}

// restart restarts s along with any shuffles that share its output tasks, since workers
// may discard an output partition after it is read once. Nothing is rerun if an output
// task has failed.
func (ix *shuffleIndex) restart(s *shuffle, reason string) {
	ix.closeRun(s, reason)
	ix.resetClosed()

	for _, output := range s.barrier.dependents {
		if output.task.state == Erred {
			return
		}
	}

	for _, output := range s.barrier.dependents {
		ix.restartTask(output.task)
		for _, e := range output.task.dependencies {
			if other := ix.shuffleOf(e.task); other != nil {
				ix.restart(other, reason)
			}
		}
	}

	ix.restartTask(s.barrier)
	ix.restartTransfers(s)
}

func (ix *shuffleIndex) restartTransfers(s *shuffle) {
	for _, transfer := range s.barrier.dependencies {
		ix.restartTask(transfer.task)
		if fused := transfer.task.fusedTask(); fused != nil {
			ix.restartTask(fused)
		}
	}
}

// restartTask releases t, which reruns it if it is still needed.
func (ix *shuffleIndex) restartTask(t *task) {
	if t.state != Released { // do not overwrite a pending Waiting recommendation
		ix.transitions.recommend(t, Released)
	}
}

// closeRun removes a run and instructs the workers to drop its data. It is called during
// transitions, so it must not modify tasks.
func (ix *shuffleIndex) closeRun(s *shuffle, reason string) {
	delete(ix.active, s.id)
	s.barrier.clear(flagShuffleBarrier)
	ix.closed = append(ix.closed, s)
	ix.recordClosed(s)

	for _, a := range s.workerAddresses() {
		if w := ix.workers.byAddress[a]; w != nil && s.workers[w] {
			ix.output.sendToWorker(w, &wire.ShuffleFail{
				ShuffleID: s.id,
				RunID:     s.runID,
				Message:   fmt.Sprintf("run %d of shuffle %s stopped: %s", s.runID, s.id, reason),
			})
		}
	}

	ix.output.ClosedShuffles = append(ix.output.ClosedShuffles, s.runID)
}

// barrierChanged stops a shuffle when its barrier is no longer needed, has failed or must
// be rerun.
func (ix *shuffleIndex) barrierChanged(barrier *task, to State) {
	if to != Released && to != Erred && to != Forgotten {
		return
	}
	if s := ix.shuffleOf(barrier); s != nil {
		ix.closeRun(s, "its barrier task is "+to.String())
	}
}

// FailedShuffle identifies a shuffle in which a task failed.
type FailedShuffle struct{ ID, Stimulus string }

// recordFailure reports the shuffle that a failed task belongs to. Only the first failure
// in each shuffle is reported.
func (ix *shuffleIndex) recordFailure(t *task) {
	if c := t.cause(); c == nil || c.Key != t.key {
		return // a dependency failed, not t itself
	}

	barriers := []*task{t}
	for _, e := range slices.Concat(t.dependents, t.dependencies) {
		barriers = append(barriers, e.task)
	}

	for _, b := range barriers {
		if s := ix.shuffleOf(b); s != nil && !s.failed {
			s.failed = true
			ix.output.FailedShuffles = append(ix.output.FailedShuffles, FailedShuffle{s.id, ix.stimulusName()})
		}
	}
}

// isBarrier reports whether t is the barrier task of a P2P shuffle.
func (t *task) isBarrier() bool { return strings.Contains(string(t.key), barrierPrefix) }

// downstreamBarriers appends the barriers of the shuffles whose run ID t returns. Only barrier and
// transfer tasks have any.
func (t *task) downstreamBarriers(barriers []*task) []*task {
	if t.isBarrier() {
		return append(barriers, t)
	}

	for _, e := range t.dependents {
		if e.task.isBarrier() || e.task.fusedTask() == t {
			barriers = e.task.downstreamBarriers(barriers)
		}
	}
	return barriers
}

// barriers returns the barriers of the shuffles in which t is a transfer, barrier or output task.
func (t *task) barriers() []*task {
	barriers := t.downstreamBarriers(nil)
	for _, e := range t.dependencies {
		if e.task.isBarrier() {
			barriers = append(barriers, e.task)
		}
	}
	return barriers
}

// fusedTask returns the fused task that t is an alias of, or nil if there is none. When
// Dask fuses a chain of tasks, the last one becomes an alias of a new task whose name has
// the original name as a suffix.
func (t *task) fusedTask() *task {
	if len(t.dependencies) == 1 && strings.HasSuffix(t.dependencies[0].task.group.name, "-"+t.group.name) {
		return t.dependencies[0].task
	}
	return nil
}
