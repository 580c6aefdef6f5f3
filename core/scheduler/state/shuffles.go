package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// shuffleIndex holds the P2P shuffles that are running. In a P2P shuffle, workers send parts
// of dataframes or arrays directly to each other. It has three kinds of tasks: those that
// send the parts of an input partition, one barrier task that depends on them, and those
// that depend on the barrier and return the output partitions. They are called transfer
// tasks, barrier and output tasks here.
type shuffleIndex struct {
	*shared
	machine interface {
		restrictWorkers(t *task, workers []string, loose bool)
	}

	active    map[string]*shuffle // by id
	lastRunID int64
	ended     []*shuffle // their output tasks may still be bound to workers; empty between events
}

// shuffle is one run of a P2P shuffle. If a worker that takes part is lost, so are the parts
// that it has received. Then the run ends, and all tasks of the shuffle start again.
type shuffle struct {
	id               string
	runID            int64
	barrier          *task
	runSpec          wire.Opaque
	partitionWorkers []byte
	workers          map[*worker]bool // all that have taken part or will
	failed           bool             // one of its tasks has failed
}

// barrierPrefix and the id of a shuffle are the key of its barrier.
const barrierPrefix = "shuffle-barrier-"

func barrierKey(id string) wire.Key { return wire.StrKey(barrierPrefix + id) }

// returnsShuffleRun reports whether the task is a barrier or a transfer task. Their results are the number of a run, so those that
// a worker brings back after it was lost are of no use.
func (t *task) returnsShuffleRun() bool {
	isBarrier := func(t *task) bool { return strings.Contains(string(t.key), barrierPrefix) }
	return isBarrier(t) || slices.ContainsFunc(t.dependents, func(e edge) bool {
		return isBarrier(e.task) || e.task.fusedTask() == t && e.task.returnsShuffleRun()
	})
}

// shuffleOf returns the shuffle that a barrier belongs to, or nil.
func (ix *shuffleIndex) shuffleOf(barrier *task) *shuffle {
	if !barrier.is(flagShuffleBarrier) {
		return nil
	}
	return ix.active[strings.TrimPrefix(barrier.key.String(), barrierPrefix)]
}

// includes reports whether a worker takes part in a shuffle.
func (ix *shuffleIndex) includes(w *worker) bool {
	for _, s := range ix.active {
		if s.workers[w] {
			return true
		}
	}
	return false
}

// ShuffleRun describes a running shuffle.
type ShuffleRun struct {
	RunID   int64
	RunSpec wire.Opaque // from which workers start their part
	Workers []string    // that take part
}

// Shuffle returns the run of a shuffle, or false if it is not running.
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

// ShufflePlan is what must be known to make a run spec for a shuffle.
type ShufflePlan struct {
	RunID          int64
	BarrierRunSpec wire.Opaque
	// Workers can get output partitions.
	Workers []string
	// PartitionWorkers are those of running shuffles with the same output tasks, such as the
	// other side of a join. The same partition must go to the same worker.
	PartitionWorkers [][]byte
}

// PlanShuffle returns what is needed for StartShuffle. key is the task that asks for the
// shuffle; it must be running.
func (m *Machine) PlanShuffle(id string, key wire.Key) (p ShufflePlan, err error) {
	barrier := m.tasks.Get(barrierKey(id))
	if barrier == nil || barrier.restrictions == nil {
		return p, fmt.Errorf("the barrier task %s of the shuffle is unknown: it was cancelled, or an optimization of the graph has merged it with others", barrierKey(id))
	}
	if state, _ := m.State(key); state != Processing {
		return p, fmt.Errorf("task %s asks for the shuffle %s, but it is %v and not processing", key, id, state)
	}
	p.RunID, p.BarrierRunSpec = m.shuffles.lastRunID+1, barrier.runSpec
	if p.Workers = m.shuffles.workersFor(barrier.restrictions, statusRunning); len(p.Workers) == 0 {
		p.Workers = m.shuffles.workersFor(barrier.restrictions, statusPaused) // as that of the task may be by now
	}
	if len(p.Workers) == 0 {
		return p, fmt.Errorf("no running worker can take part in the shuffle %s", id)
	}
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

// workersFor returns the workers with a status that can run the tasks of a shuffle. Each run has another
// one first, so that small shuffles do not all use the same worker.
func (ix *shuffleIndex) workersFor(l *restrictions, status string) []string {
	var named, others []string
	for _, w := range ix.workers.list {
		switch {
		case w.status != status || !l.allows(w):
		case l.names(w):
			named = append(named, w.address)
		default:
			others = append(others, w.address)
		}
	}
	if len(named) == 0 {
		named = others
	}
	if len(named) == 0 {
		return nil
	}
	first := int(ix.lastRunID % int64(len(named)))
	return slices.Concat(named[first:], named[:first])
}

// StartShuffle begins a run for which somebody has made a run spec after PlanShuffle. It has no
// effect if the plan is outdated; then Machine.Shuffle does not return this run.
type StartShuffle struct {
	ID               string
	RunID            int64
	RunSpec          wire.Opaque
	PartitionWorkers []byte   // for PlanShuffle; the machine does not read it
	OutputWorkers    []string // that get output partitions
}

func (e StartShuffle) apply(m *Machine) {
	barrier := m.tasks.Get(barrierKey(e.ID))
	if barrier == nil || m.shuffles.active[e.ID] != nil || e.RunID <= m.shuffles.lastRunID {
		return
	}
	s := &shuffle{id: e.ID, runID: e.RunID, barrier: barrier, runSpec: e.RunSpec, partitionWorkers: e.PartitionWorkers, workers: map[*worker]bool{}}
	for _, a := range e.OutputWorkers {
		w := m.workers.byAddress[a]
		if w == nil {
			return
		}
		s.workers[w] = true
	}
	m.shuffles.lastRunID = e.RunID
	m.shuffles.active[e.ID] = s
	barrier.set(flagShuffleBarrier)
	for _, output := range barrier.dependents {
		output.task.set(flagShuffleOutput)
	}
}

// JoinShuffle says that a worker takes part in a running shuffle.
type JoinShuffle struct{ ID, Worker string }

func (e JoinShuffle) apply(m *Machine) {
	if s, w := m.shuffles.active[e.ID], m.workers.byAddress[e.Worker]; s != nil && w != nil {
		s.workers[w] = true
	}
}

// BindShuffleOutput lets an output task run only on the worker that has its partition. Nobody knows
// that worker before the task has run for the first time and has asked for its partition.
type BindShuffleOutput struct {
	Key    wire.Key
	Worker string
}

func (e BindShuffleOutput) apply(m *Machine) {
	t := m.tasks.Get(e.Key)
	if t == nil || t.restrictions == nil || t.rareFields().unbound != nil {
		return
	}
	l := t.restrictions
	t.rare.unbound = &workerRestriction{l.workers, l.loose}
	m.restrictWorkers(t, []string{e.Worker}, false)
}

// workerRestriction is the part of restrictions that says which workers may run a task.
type workerRestriction struct {
	workers []string
	loose   bool
}

// unbindOutputs lets the output tasks run again where they could before.
func (ix *shuffleIndex) unbindOutputs(s *shuffle) {
	for _, output := range s.barrier.dependents {
		if t := output.task; t.rare != nil && t.rare.unbound != nil {
			before := t.rare.unbound
			t.rare.unbound = nil
			ix.machine.restrictWorkers(t, before.workers, before.loose)
		}
	}
}

// unbindEnded does that for all shuffles that have ended.
func (ix *shuffleIndex) unbindEnded() {
	for _, s := range ix.ended {
		ix.unbindOutputs(s)
	}
	clear(ix.ended)
	ix.ended = ix.ended[:0]
}

// placeShuffleOutput assigns an output task although the worker may be busy, and reports whether
// it could. A task that is bound to a worker gains nothing from a queue, and before that it runs
// for a moment only.
func (p *placement) placeShuffleOutput(t *task) bool {
	l := t.restrictions
	if l.loose || len(l.resources) > 0 {
		return false
	}
	var best *worker
	if len(l.workers) == 1 {
		best = p.workers.byAddress[l.workers[0]]
	}
	if best == nil {
		for _, w := range p.workers.list {
			if w.running() && l.allows(w) && (best == nil || w.usedSlots()*best.nthreads < best.usedSlots()*w.nthreads) {
				best = w
			}
		}
	}
	if best == nil || !best.running() || !l.allows(best) {
		return false
	}
	p.assign(t, best)
	return true
}

// RestartShuffle ends a run and starts all tasks of the shuffle again, because their results belong
// to different runs.
type RestartShuffle struct {
	ID         string
	RunID      int64
	StimulusID string
}

func (e RestartShuffle) apply(m *Machine) {
	m.event.stimulus = e.StimulusID
	if s := m.shuffles.active[e.ID]; s != nil && s.runID == e.RunID {
		m.shuffles.restart(s, "some inputs belong to an earlier run")
	}
}

// restartAllOf restarts all shuffles in which a lost worker took part.
func (ix *shuffleIndex) restartAllOf(w *worker) {
	for _, id := range slices.Sorted(maps.Keys(ix.active)) {
		if s := ix.active[id]; s != nil && s.workers[w] {
			ix.restart(s, "worker "+w.address+" has left")
		}
	}
}

// restart also restarts shuffles with the same output tasks, since workers may keep an output
// partition for one read only. If an output task has failed, nothing runs again.
func (ix *shuffleIndex) restart(s *shuffle, reason string) {
	ix.end(s, reason)
	ix.unbindEnded()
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
	for _, transfer := range s.barrier.dependencies {
		ix.restartTask(transfer.task)
		if fused := transfer.task.fusedTask(); fused != nil {
			ix.restartTask(fused)
		}
	}
}

// fusedTask returns the task that does the work of this one; nil if it does that itself. When Dask fuses a chain of tasks, the last
// one stays as an alias of a new task, whose name ends with its own.
func (t *task) fusedTask() *task {
	if len(t.dependencies) == 1 && strings.HasSuffix(t.dependencies[0].task.group.name, "-"+t.group.name) {
		return t.dependencies[0].task
	}
	return nil
}

// restartTask releases a task, and so starts it again if somebody needs it.
func (ix *shuffleIndex) restartTask(t *task) {
	if t.state != Released { // else a recommendation to wait must stay
		ix.transitions.recommend(t, Released)
	}
}

// end forgets a run and has the workers drop its data. It must not change tasks, because it is
// called in the middle of transitions.
func (ix *shuffleIndex) end(s *shuffle, reason string) {
	delete(ix.active, s.id)
	s.barrier.clear(flagShuffleBarrier)
	ix.ended = append(ix.ended, s)
	for _, a := range s.workerAddresses() {
		if w := ix.workers.byAddress[a]; w != nil && s.workers[w] {
			ix.output.sendToWorker(w, &wire.ShuffleFail{ShuffleID: s.id, RunID: s.runID, Message: fmt.Sprintf("run %d of the shuffle %s has ended: %s", s.runID, s.id, reason)})
		}
	}
	ix.output.EndedShuffles = append(ix.output.EndedShuffles, s.runID)
}

// barrierChanged ends a shuffle when its barrier is no longer needed, has failed, or must run again.
func (ix *shuffleIndex) barrierChanged(barrier *task, to State) {
	if to != Released && to != Erred && to != Forgotten {
		return
	}
	if s := ix.shuffleOf(barrier); s != nil {
		ix.end(s, "its barrier task is "+to.String())
	}
}

// FailedShuffle is a shuffle with a failed task.
type FailedShuffle struct{ ID, Stimulus string }

// recordFailure reports the shuffle that a failed task belongs to, unless an earlier task failed
// the shuffle already.
func (ix *shuffleIndex) recordFailure(t *task) {
	if c := t.cause(); c == nil || c.Key != t.key {
		return // a dependency has failed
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
