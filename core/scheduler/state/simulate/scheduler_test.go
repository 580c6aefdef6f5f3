package simulate

import (
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// scheduler drives the product's session, as package loop does, over simulated connections and disks.
type scheduler struct {
	world   *World
	config  session.Config
	session *session.Session
	machine *state.Machine // the session's

	process  gate // closed during a pause
	lastTick time.Duration
	pauseEnd time.Duration

	journal    journal
	batchStore journal
	epoch      int64
	crashAt    int64 // event count at which the scheduler crashes next; 0 if no crash is due

	sessions     map[string]*workerSession
	list         []*workerSession          // sessions in registration order
	clients      map[string]*clientSession // the latest connection of each client
	flushPlanned bool
	lostInputs   map[lostInput]int64 // lastAssigned at each loss since the last flush
	lastAssigned int64               // latest run seen at any loss, which may have ended that run
	lostWorkers  []string            // addresses of the workers removed since the last flush
	losses       int                 // counts the crashes, removed workers and lost values, each of which can leave an only copy behind
	drains       int                 // in progress

	operations    []operation
	lastOperation int64
	lockRequests  []*lockRequest // without a response
}

func newScheduler(w *World) *scheduler {
	s := &scheduler{
		world:      w,
		config:     session.Config{State: w.schedulerConfig(), ClientGrace: clientGrace, ClientTTL: clientTTL, Journaled: true},
		lostInputs: map[lostInput]int64{},
	}
	s.journal.scheduler = s
	s.batchStore.scheduler = s
	if !w.scenario.noGrace {
		s.config.WorkerGrace = workerGrace
	}
	w.Bug.configure(&s.config)

	s.recover()
	return s
}

// step makes one change to the session. what describes it in the history.
func (s *scheduler) step(what any, change func()) {
	s.world.stats.Events++
	s.world.record("scheduler", " <", what)
	if s.process.closed() {
		s.world.fail("", "the simulation runs the scheduler during its pause")
	}

	s.session.BeginTurn(s.world.clock())
	change()

	if s.world.stats.Events%int64(s.world.CheckEvery) == 0 {
		s.check()
	}
}

// do is like step, but also finishes the turn, either immediately or after a few more changes, as in
// a busy scheduler.
func (s *scheduler) do(what any, change func()) {
	s.step(what, change)

	switch {
	case s.world.chance(70) || s.drains > 0: // a later event could hide the state in which a drain finished
		s.flush()
	case !s.flushPlanned:
		s.flushPlanned = true
		s.after(s.world.between(0, 300*time.Microsecond), s.flush)
	}
}

// apply passes an event to the task state machine.
func (s *scheduler) apply(e state.Event) {
	switch e := e.(type) {
	case state.ReleaseWorkerData:
		s.recordLostInputs(e.Worker, e.Key)
	case state.MissingData:
		s.recordLostInputs(e.Worker, e.Keys...)
	}

	s.do(e, func() { s.session.Apply(e) })
}

// flush finishes the turn.
func (s *scheduler) flush() {
	s.flushPlanned = false
	s.session.BeginTurn(s.world.clock())
	s.session.FinishTurn()

	records, afterSync := s.session.Commit()
	s.journal.append(records, afterSync...)
}

// Flush implements session.Driver.
func (s *scheduler) Flush(out state.Output) {
	for _, e := range out.Errors {
		s.world.fail("", "the scheduler's machine reports: %s", e)
	}
	for _, m := range out.WorkerMessages {
		s.checkRecipient(m)
	}
	for _, d := range out.OperationResults {
		s.operationDone(d)
	}

	clear(s.lostInputs)
	s.lostWorkers = nil
}

// Notify implements session.Driver.
func (s *scheduler) Notify(n session.Notice) {
	switch n := n.(type) {
	case session.WorkerStatusChanged:
		ses := n.Worker.Link().(*workerSession)
		ses.closing = strings.HasPrefix(n.Worker.Status, "closing")
	case session.ClientRemoved:
		s.clientRemoved(n.Client.ID)
	}
}

// restartCluster cancels all tasks of all clients.
func (w *World) restartCluster() {
	for _, model := range w.oracle.list {
		model.cancelledForAll = true
	}
	w.restarted = true
	w.scheduler.apply(state.Restart{})
	w.scheduler.sync()
}

// startOperation starts an operation and passes its result to the callback.
func (s *scheduler) startOperation(order func(id int64) state.Event, then func(state.OperationResult)) {
	s.lastOperation++
	s.operations = append(s.operations, operation{s.lastOperation, then})
	s.apply(order(s.lastOperation))
}

// operation is an operation in progress.
type operation struct {
	id   int64
	then func(state.OperationResult)
}

func (s *scheduler) operationDone(d state.OperationResult) {
	i := slices.IndexFunc(s.operations, func(e operation) bool { return e.id == d.ID })
	if i < 0 {
		s.world.fail("", "operation %d ended, which was not started", d.ID)
		return
	}

	then := s.operations[i].then
	s.operations = slices.Delete(s.operations, i, i+1)
	then(d)
}

// drain starts a Retire, and verifies that it succeeds only if the worker can leave.
func (s *scheduler) drain(e state.Retire, then func(state.OperationResult)) {
	s.drains++
	s.startOperation(func(id int64) state.Event {
		e.ID = id
		return e
	}, func(d state.OperationResult) {
		s.drains--
		if d.Status == state.OperationOK && len(s.lostWorkers) == 0 { // a tick may have removed the other holder afterward
			s.checkNoOnlyCopy(e.Address, "has drained")
		}
		then(d)
	})
}

// retire moves a worker's data to other workers and removes it. If tell is true, the
// worker is instructed to exit; otherwise it exits on its own.
func (s *scheduler) retire(n *worker, tell bool) {
	if s.sessions[n.address] == nil {
		return
	}

	timeout := s.world.between(50*time.Millisecond, 20*time.Second)
	s.drain(state.Retire{Address: n.address, Timeout: timeout, Leaves: s.world.chance(30)}, func(d state.OperationResult) {
		if ses := s.sessions[n.address]; ses != nil && d.Status == state.OperationOK {
			ses.registered.ExpectedExit = true
			s.removeRetired(ses, tell)
		}
	})
}

func (s *scheduler) removeRetired(ses *workerSession, tell bool) {
	if tell {
		s.sendTo(ses, &wire.CloseWorker{Reason: "scheduler-retire"})
	}

	s.after(5*time.Millisecond, func() {
		if !ses.gone {
			s.removeWorker(ses, "retired")
		}
	})
}

// replicateOrRebalance replicates or rebalances some results.
func (s *scheduler) replicateOrRebalance() {
	var keys []wire.Key
	held := s.machine.WhoHas(nil)
	for range min(len(held), 1+s.world.rng.IntN(8)) {
		if k := held[s.world.rng.IntN(len(held))].Key; !slices.Contains(keys, k) {
			keys = append(keys, k)
		}
	}

	timeout := s.world.between(time.Millisecond, 10*time.Second)
	s.startOperation(func(id int64) state.Event {
		switch s.world.rng.IntN(3) {
		case 0:
			return state.Rebalance{ID: id, Timeout: timeout}
		case 1:
			return state.Rebalance{ID: id, Keys: keys, Timeout: timeout}
		}
		return state.Replicate{ID: id, Keys: keys, N: s.world.rng.IntN(4), BranchingFactor: s.world.rng.IntN(3), Timeout: timeout}
	}, func(state.OperationResult) {})
}

// changeRestrictions changes the worker restrictions of one task.
func (s *scheduler) changeRestrictions() {
	keys := slices.DeleteFunc(s.machine.Keys(), func(k wire.Key) bool {
		return isBatchKey(k) || s.world.oracle.model(k).task.Runtime == pythonRuntime // see chooseRuntime
	})
	if len(keys) == 0 {
		return
	}

	e := state.SetRestrictions{Workers: map[wire.Key][]string{}}
	k := keys[s.world.rng.IntN(len(keys))]
	s.world.oracle.model(k).mayFail = true
	e.Workers[k] = []string{s.world.workers[s.world.rng.IntN(len(s.world.workers))].clusterName}
	s.apply(e)
}

// fetch fetches a value for a client and passes it to the callback, or passes nil on failure.
func (s *scheduler) fetch(k wire.Key, then func(any)) {
	holders := s.machine.WhoHas([]wire.Key{k})[0].Addresses
	holders = slices.DeleteFunc(slices.Clone(holders), func(a string) bool { return s.world.workersByAddress[a].route.isCut() })
	if len(holders) == 0 {
		s.world.after(s.world.delay(), func() { then(nil) })
		return
	}

	a := holders[s.world.rng.IntN(len(holders))]
	s.world.requestValues(a, []wire.Key{k}, func(got response) {
		if got.err == nil && !got.busy && !s.process.closed() && len(got.items) == 0 && s.sessions[a] != nil {
			s.apply(state.MissingData{Worker: a, Keys: []wire.Key{k}})
		}

		var v any
		if len(got.items) == 1 {
			v = valueForClient(got.items[0], s.world.oracle.model(k))
		}
		s.world.after(s.world.delay(), func() { then(v) })
	})
}
