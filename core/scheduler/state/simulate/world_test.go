// Package simulate tests the scheduler's session and the worker's state machine by simulating entire
// clusters. A simulation is randomized but runs in a single goroutine, and the same
// [Settings] always produce the same history, so any failure can be reproduced from its
// seed.
//
// The simulated network delays messages and drops connections. Workers are killed,
// frozen, paused, retired and restarted. Clients submit graphs, release and cancel tasks,
// compete for a lock, and lose their connections. Batches run next to their tasks. The scheduler
// crashes after any event, and continues from the records that were synced. It also pauses, hosts
// vanish, and routes are cut in one or both directions. In a third of the worlds, clients have different Python
// environments, and nannies replace workers to switch between them. In some, a large result is broadcast repeatedly.
//
// An oracle knows the correct result of every task and which tasks may fail, and the
// state machines are checked against it after each step. At the end, every future must
// have its value or a failure that the oracle can explain, and no state may remain once
// the clients have left.
//
// Its clients and engines are imitations, which makes it fast enough for placement, memory, links and Dask's
// workers. What programs can rely on is checked by package simulation, with the real ones.
package simulate

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// World is a simulated cluster, including its clients, network and clock.
type World struct {
	Settings
	rng              *rand.Rand
	now              time.Duration
	queue            eventQueue
	trace            trace
	oracle           *oracle
	scenario         scenario
	scheduler        *scheduler
	workers          []*worker // oldest first, including workers that have exited
	workersByAddress map[string]*worker
	clients          []*client // including clients that have left
	batches          []*batchModel
	rejoined         bool // a worker registered again, which cancels its runs
	restarted        bool // the cluster was restarted, which cancels batches
	graphs           int
	failed           *Failure
	stats            Stats
	lastRun          int64
	faultsStopped    bool // the world must now settle
	done             bool
	clientsLeaving   bool // the simulation is in its final phase
	settledChecks    int  // consecutive checks that found the world settled
	deadline         time.Duration
	shortestBinding  time.Duration // of those that ended in a switch
}

// Stats holds the counters of a simulation.
type Stats struct {
	Events      int64 // events handled by all state machines
	Messages    int64 // messages sent on all connections
	Graphs      int
	Tasks       int
	Runs        int64 // runs started on workers
	Commands    int   // finished runs of batch tasks
	Locks       int   // times that the lock was acquired
	Switches    int   // of a worker to another environment
	Faults      int
	Crashes     int // of the scheduler
	Steals      int64
	Lost        int // workers lost
	Time        time.Duration
	FinalValues int
}

func (s *Stats) add(o Stats) {
	s.Events += o.Events
	s.Messages += o.Messages
	s.Graphs += o.Graphs
	s.Tasks += o.Tasks
	s.Runs += o.Runs
	s.Commands += o.Commands
	s.Locks += o.Locks
	s.Switches += o.Switches
	s.Faults += o.Faults
	s.Crashes += o.Crashes
	s.Steals += o.Steals
	s.Lost += o.Lost
	s.Time += o.Time
	s.FinalValues += o.FinalValues
}

// String formats the counters as a single line.
func (s Stats) String() string {
	return fmt.Sprintf("%d graphs with %d tasks, %d runs, %d messages, %d faults, %d crashes, %d workers lost, "+
		"%d commands, %d locks, %d switches, %d steals asked for, %d values fetched, %v of simulated time",
		s.Graphs, s.Tasks, s.Runs, s.Messages, s.Faults, s.Crashes, s.Lost,
		s.Commands, s.Locks, s.Switches, s.Steals, s.FinalValues, s.Time.Round(1e9))
}

// Result is the outcome of a simulation.
type Result struct {
	Stats
	Hash    uint64   // hash of the entire history
	Failure *Failure // nil if all checks passed
}

// newWorld creates a world's nodes and schedules its faults, without running any events.
func newWorld(s Settings) *World {
	s = s.withDefaults()

	w := &World{
		Settings:         s,
		rng:              rand.New(rand.NewPCG(s.Seed, 0x51)),
		workersByAddress: map[string]*worker{},
		oracle:           newOracle(),
		trace:            newTrace(s.HistoryLines),
		queue:            newEventQueue(),
		shortestBinding:  forever,
	}
	w.scenario = w.newScenario()
	w.scheduler = newScheduler(w)

	for i := range s.Workers {
		w.startWorker(w.initialStart(i))
	}

	w.afterInBackground(w.tickInterval(), w.tickScheduler)
	if s.Scripted {
		return w
	}

	for i := range s.Clients {
		c := w.startClient(nil)
		if w.scenario.environments {
			c.environment = environmentName(i)
		}
	}

	for range s.Graphs {
		c := w.clients[w.rng.IntN(len(w.clients))]
		w.after(w.between(0, s.Span), func() { w.currentClient(c).submitRandomGraph() })
	}

	w.planBatches()
	if s.Broadcasts {
		w.planBroadcasts()
	}
	w.planFaults()
	w.after(s.Span, w.stopFaults)
	return w
}

// currentClient returns c, or the client that replaced it.
func (w *World) currentClient(c *client) *client {
	for c.gone && c.successor != nil {
		c = c.successor
	}
	return c
}

// Run simulates a cluster until everything has settled or a check fails.
func Run(s Settings) Result {
	w := newWorld(s)
	for w.failed == nil && !w.done {
		w.step()
		if w.stats.Events > w.MaxEvents {
			w.fail("", "not settled after %d events", w.stats.Events)
		}
	}

	w.stats.Time = w.now
	w.stats.Graphs = w.graphs
	w.stats.Tasks = len(w.oracle.list)

	stealing := w.scheduler.machine.StealingStats()
	for _, n := range stealing.Requests {
		w.stats.Steals += n
	}
	return Result{Stats: w.stats, Hash: w.trace.hash, Failure: w.failed}
}

// step runs the next event. There always is one, since the scheduler ticks.
func (w *World) step() {
	next, _ := w.queue.pop()
	w.now = next.at
	next.run()
	w.scheduler.crashIfDue()
}

func (w *World) tickScheduler() {
	if !w.scheduler.process.closed() {
		w.scheduler.tick()
	}
	w.done = w.faultsStopped && w.checkSettled()
	w.afterInBackground(w.tickInterval(), w.tickScheduler)
}

// clock returns the simulated time as a time.Time for the state machines.
func (w *World) clock() time.Time { return time.Unix(1_000_000_000, 0).Add(w.now) }

// keysOf returns the keys of the given tasks.
func keysOf(ds []*taskModel) []wire.Key {
	r := make([]wire.Key, len(ds))
	for i, model := range ds {
		r[i] = model.key
	}
	return r
}

// must is for calls that can fail only if the simulation itself is wrong.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
