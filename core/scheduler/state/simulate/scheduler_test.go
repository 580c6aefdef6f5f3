package simulate

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// scheduler wraps the scheduler's state machine in a minimal server that handles worker
// and client sessions, timers and message delivery.
type scheduler struct {
	world          *World
	config         state.Config
	machine        *state.Machine
	journal        journal
	sessions       map[string]*session
	list           []*session // sessions in registration order
	clients        map[string]*clientSession
	flushPlanned   bool
	workersToClose []state.CloseWorker
	lostInputs     map[lostInput]bool // inputs lost since the last flush

	operations    []operation
	lastOperation int64
}

// session is a registered worker.
type session struct {
	withdrew bool // the worker has withdrawn the rare runtime
	worker   *worker
	link     *link
	gone     bool
	aloneRun int64 // latest run that the worker started alone
	closing  bool  // the worker is expected to exit
}

func newScheduler(w *World) *scheduler {
	s := &scheduler{
		world: w, config: w.schedulerConfig(),
		sessions: map[string]*session{}, clients: map[string]*clientSession{}, lostInputs: map[lostInput]bool{},
	}
	s.recover()
	return s
}

// apply passes an event to the state machine. The resulting messages are sent either
// immediately or batched with those of a few later events, as in a busy scheduler.
func (s *scheduler) apply(e state.Event) {
	s.handle(e)
	switch {
	case s.world.chance(70):
		s.flush()
	case !s.flushPlanned:
		s.flushPlanned = true
		s.world.after(s.world.between(0, 300*time.Microsecond), s.flush)
	}
}

func (s *scheduler) handle(e state.Event) {
	s.world.stats.Events++
	s.world.record("scheduler", " <", e)
	switch e := e.(type) {
	case state.ReleaseWorkerData:
		s.noteLostInputs(e.Worker, e.Key)
	case state.MissingData:
		s.noteLostInputs(e.Worker, e.Keys...)
	}
	s.machine.Apply(s.world.clock(), e)
	s.collect()
	if s.world.stats.Events%int64(s.world.CheckEvery) == 0 {
		s.check()
	}
}

// flush sends the state machine's pending messages.
func (s *scheduler) flush() {
	s.flushPlanned = false
	s.deliver(s.machine.Drain())
	clear(s.lostInputs)
	for len(s.workersToClose) > 0 {
		c := s.workersToClose[0]
		s.workersToClose = s.workersToClose[1:]
		if ses := s.sessions[c.Address]; ses != nil {
			s.removeWorker(ses)
			s.deliver(s.machine.Drain())
		}
	}
}

func (s *scheduler) deliver(out state.Output) {
	for _, e := range out.Errors {
		s.world.fail("", "the scheduler's machine reports: %s", e)
	}
	for _, m := range out.WorkerMessages {
		s.checkOrder(m)
		for _, msg := range s.world.Bug.toWorker(s.world, m.Address, m.Msg) {
			s.toWorker(msg.Address, msg.Msg)
		}
	}
	for _, m := range out.ClientMessages {
		for _, msg := range s.world.Bug.toClient(s.world, m.Msg) {
			s.toClient(m.Client, msg)
		}
	}
	for _, c := range out.StatusChanges {
		if ses := s.sessions[c.Address]; ses != nil {
			ses.closing = c.Status == "closing_gracefully"
		}
	}
	s.workersToClose = append(s.workersToClose, out.CloseWorkers...)
	for _, d := range slices.Clone(out.OperationResults) {
		s.operationDone(d)
	}
}

func (s *scheduler) toWorker(address string, m wire.Msg) {
	ses := s.sessions[address]
	if ses == nil {
		return // still registering; see register
	}
	if c, ok := m.(*wire.ComputeTask); ok && c.Runtime == "rare" && ses.withdrew {
		s.world.fail(c.Key, "%s receives %v after withdrawing its runtime", ses.worker.name, c.Key)
	}
	s.world.record("scheduler> ", address, m)
	s.world.stats.Messages++
	s.sendTo(ses, m)
}

func (s *scheduler) sendTo(ses *session, m wire.Msg) {
	l, n := ses.link, ses.worker
	l.send(&l.down, func() { n.receive(l, m) })
}

// register adds a worker. The reply is the first message that the worker receives.
func (s *scheduler) register(n *worker, l *link, e state.AddWorker) {
	if old := s.sessions[n.address]; old != nil {
		s.removeWorker(old)
	}
	s.flush()
	ses := &session{worker: n, link: l}
	s.sessions[n.address] = ses
	s.list = append(s.list, ses)
	l.send(&l.down, func() { n.registered(l) })
	s.handle(e)
	s.flush()
}

// workerDisconnected handles a closed worker connection.
func (s *scheduler) workerDisconnected(l *link, n *worker) {
	if ses := s.sessions[n.address]; ses != nil && ses.link == l {
		s.removeWorker(ses)
		s.flush()
	}
}

// removeWorker removes a worker and closes its connection.
func (s *scheduler) removeWorker(ses *session) {
	n := ses.worker
	s.deliver(s.machine.Drain()) // deliver messages queued before the removal
	ses.gone = true
	delete(s.sessions, n.address)
	s.list = slices.DeleteFunc(s.list, func(x *session) bool { return x == ses })
	if n.outOfMemory {
		s.reportOutOfMemory(ses)
	} else if !ses.closing {
		s.countDeath(n)
	}
	s.handle(state.RemoveWorker{Address: n.address, Expected: ses.closing})
	l := ses.link
	l.disconnect(false, func() { n.post(func() { n.disconnected(l) }) })
}

// countDeath counts an unexpected worker exit against the tasks it was processing.
func (s *scheduler) countDeath(n *worker) {
	s.world.stats.Lost++
	for _, k := range s.machine.Processing(n.address) {
		s.world.oracle.tasks[k].deaths++
	}
}

func (s *scheduler) tick() { s.apply(state.Tick{}) }

// runOf returns the run ID in a report, or 0.
func runOf(m wire.Msg) int64 {
	switch m := m.(type) {
	case *wire.TaskFinished:
		return m.RunID
	case *wire.TaskErred:
		return m.RunID
	case *wire.LongRunning:
		return m.RunID
	}
	return 0
}

// fromWorkerChecked handles a report and verifies that the scheduler does not attribute
// it to a newer run on the same worker. At most, the scheduler may restart the task.
func (s *scheduler) fromWorkerChecked(l *link, n *worker, m wire.Msg, run int64) {
	if run == 0 {
		s.fromWorker(l, n, m)
		return
	}
	k := keyOf(m)
	before := s.machine.CurrentRun(k)
	s.fromWorker(l, n, m)
	if before.Worker != n.address || before.ID == run {
		return
	}
	after := s.machine.CurrentRun(k)
	task, _ := s.machine.Task(k)
	if after != before && after.ID == before.ID || task.State == state.Memory || task.State == state.Erred {
		s.world.fail(k, "%s about run %d of %v changes run %d", m.Op(), run, k, before.ID)
	}
}

func keyOf(m wire.Msg) wire.Key {
	switch m := m.(type) {
	case *wire.TaskFinished:
		return m.Key
	case *wire.TaskErred:
		return m.Key
	case *wire.LongRunning:
		return m.Key
	}
	return ""
}

// fromWorker handles a message from a worker.
func (s *scheduler) fromWorker(l *link, n *worker, m wire.Msg) {
	ses := s.sessions[n.address]
	if ses == nil || ses.link != l {
		return // from a closed session
	}
	a := n.address
	switch m := m.(type) {
	case *wire.TaskFinished:
		s.apply(state.TaskFinished{Worker: a, TaskFinished: m})
	case *wire.TaskErred:
		s.apply(state.TaskErred{Worker: a, TaskErred: m})
	case *wire.ReleaseWorkerData:
		s.apply(state.ReleaseWorkerData{Worker: a, ReleaseWorkerData: m})
	case *wire.AddKeys:
		s.apply(state.AddKeys{Worker: a, AddKeys: m})
	case *wire.LongRunning:
		s.apply(state.LongRunning{Worker: a, LongRunning: m})
	case *wire.Reschedule:
		s.apply(state.Reschedule{Worker: a, Reschedule: m})
	case *startedAlone:
		ses.aloneRun = m.run
		s.apply(state.StartedAlone{Worker: a, RunID: m.run})
	case *wire.StealResponse:
		s.apply(state.StealResponse{Worker: a, StealResponse: m})
	case *wire.RequestRefreshWhoHas:
		s.apply(state.RequestRefreshWhoHas{Worker: a, RequestRefreshWhoHas: m})
	case *wire.WorkerStatusChange:
		ses.closing = m.Status == "closing" || m.Status == "closing_gracefully"
		s.apply(state.WorkerStatus{Address: a, Status: m.Status})
	default:
		s.world.fail("", "a worker sends %s, which the scheduler does not handle", m.Op())
	}
}

// heartbeat handles a worker's heartbeat, which may overtake messages on its stream. It
// reports whether the worker is registered.
func (s *scheduler) heartbeat(n *worker, running []state.KeyDuration) bool {
	if s.sessions[n.address] == nil {
		return false
	}
	s.apply(state.Heartbeat{Address: n.address, Executing: running, Metrics: wire.Metrics{Bandwidth: n.bandwidth}})
	return true
}

// restartCluster cancels all tasks of all clients.
func (w *World) restartCluster() {
	for _, model := range w.oracle.list {
		model.cancelledForAll = true
	}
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

// retire moves a worker's data to other workers and removes it. If tell is true, the
// worker is instructed to exit; otherwise it exits on its own.
func (s *scheduler) retire(n *worker, tell bool) {
	if s.sessions[n.address] == nil {
		return
	}
	timeout := s.world.between(50*time.Millisecond, 20*time.Second)
	s.startOperation(func(id int64) state.Event {
		return state.Retire{ID: id, Address: n.address, Timeout: timeout, Leaves: s.world.chance(30)}
	}, func(d state.OperationResult) {
		if ses := s.sessions[n.address]; ses != nil && d.Status == state.OperationOK {
			ses.closing = true
			s.removeRetired(ses, tell)
		}
	})
}

func (s *scheduler) removeRetired(ses *session, tell bool) {
	if tell {
		s.sendTo(ses, &wire.CloseWorker{Reason: "scheduler-retire"})
	}
	s.world.after(5*time.Millisecond, func() {
		if !ses.gone {
			s.removeWorker(ses)
			s.flush()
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
	keys := s.machine.Keys()
	if len(keys) == 0 {
		return
	}
	e := state.SetRestrictions{Workers: map[wire.Key][]string{}}
	k := keys[s.world.rng.IntN(len(keys))]
	s.world.oracle.tasks[k].mayFail = true
	e.Workers[k] = []string{s.world.workers[s.world.rng.IntN(len(s.world.workers))].name}
	s.apply(e)
}

// clientGrace is how long the scheduler keeps a disconnected client's tasks.
const clientGrace = 3 * time.Second

// clientSession is the scheduler's view of a client.
type clientSession struct {
	client          *client
	link            *link // nil while disconnected
	disconnectCount int   // number of disconnects so far
}

// connectClient starts a client's session, or resumes it on a new connection.
func (s *scheduler) connectClient(c *client, l *link) {
	if ses := s.clients[c.id]; ses != nil {
		ses.link = l
	} else {
		s.clients[c.id] = &clientSession{client: c, link: l}
		s.apply(state.AddClient{ID: c.id})
	}
	l.send(&l.down, func() { c.post(func() { c.connected(l) }) })
}

// clientDisconnected handles a closed client connection.
func (s *scheduler) clientDisconnected(c *client, l *link) {
	ses := s.clients[c.id]
	if ses == nil || ses.link != l {
		return
	}
	ses.link = nil
	ses.disconnectCount++
	left := ses.disconnectCount
	s.world.after(clientGrace, func() {
		if s.clients[c.id] == ses && ses.link == nil && ses.disconnectCount == left {
			s.removeClient(c)
		}
	})
}

func (s *scheduler) removeClient(c *client) {
	delete(s.clients, c.id)
	c.forgotten = true
	s.apply(state.RemoveClient{ID: c.id})
}

// fromClient handles a message from a client.
func (s *scheduler) fromClient(c *client, l *link, m any) {
	ses := s.clients[c.id]
	if ses == nil || ses.link != l {
		return
	}
	switch m := m.(type) {
	case state.Event:
		s.journal.handled = append(s.journal.handled, handledMessage{c, l})
		s.apply(m)
	case *wire.CloseClient:
		delete(s.clients, c.id)
		s.apply(state.RemoveClient{ID: c.id})
		l.disconnect(false)
	}
}

// toClient sends a message to a client. A disconnected client misses it, and requests the
// state of its futures when it reconnects.
func (s *scheduler) toClient(id string, m wire.Msg) {
	ses := s.clients[id]
	if ses == nil || ses.link == nil {
		return
	}
	s.world.record("scheduler> ", id, m)
	s.world.stats.Messages++
	l, c := ses.link, ses.client
	l.send(&l.down, func() {
		c.post(func() {
			if c.link == l {
				c.read(m)
			}
		})
	})
}

// fetch fetches a value for a client and passes it to the callback, or passes nil on failure.
func (s *scheduler) fetch(k wire.Key, then func(any)) {
	holders := s.machine.WhoHas([]wire.Key{k})[0].Addresses
	if len(holders) == 0 {
		s.world.after(s.world.delay(), func() { then(nil) })
		return
	}
	a := holders[s.world.rng.IntN(len(holders))]
	s.world.requestValues(a, []wire.Key{k}, func(got answer) {
		if got.err == nil && !got.busy && len(got.items) == 0 && s.sessions[a] != nil {
			s.apply(state.MissingData{Worker: a, Keys: []wire.Key{k}})
		}
		var v any
		if len(got.items) == 1 {
			v = valueForClient(got.items[0], s.world.oracle.tasks[k])
		}
		s.world.after(s.world.delay(), func() { then(v) })
	})
}
