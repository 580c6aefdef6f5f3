package simulate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
	workerstate "github.com/gdask/gdask/sdk/worker/state"
)

// check verifies all invariants of the scheduler's state machine.
func (s *scheduler) check() {
	for _, e := range s.machine.Check() {
		s.world.fail("", "an invariant of the scheduler does not hold: %s", e)
	}
}

// checkRecipient verifies that a task is assigned only to a worker that was connected at the time.
func (s *scheduler) checkRecipient(m state.WorkerMessage) {
	c, ok := m.Msg.(*wire.ComputeTask)
	if !ok || s.sessions[m.Address] != nil {
		return
	}

	if !slices.Contains(s.lostWorkers, m.Address) || s.machine.CurrentRun(c.Key).Worker == m.Address {
		s.world.fail(c.Key, "%v is sent to %s, which is not connected", c.Key, m.Address)
	}
}

// checkOrder verifies a message to a worker: the run ID
// must be the newest, and the worker must either hold each input or be given a holder.
func (s *scheduler) checkOrder(m state.WorkerMessage) {
	c, ok := m.Msg.(*wire.ComputeTask)
	if !ok {
		return
	}

	if n := s.world.workersByAddress[m.Address]; n != nil {
		n.recordRun(c)
	}
	if c.RunID <= s.world.lastRun {
		s.world.fail(c.Key, "run %d of %v comes after run %d", c.RunID, c.Key, s.world.lastRun)
	}

	s.world.lastRun = c.RunID
	model := s.world.oracle.model(c.Key)
	if model == nil || len(c.WhoHas) > len(model.deps) ||
		(len(c.WhoHas) < len(model.deps) && !model.wasAbandoned()) {
		s.world.fail(c.Key, "%v is to run with %d inputs", c.Key, len(c.WhoHas))
	}

	for _, in := range c.WhoHas {
		lostSince := c.RunID <= s.lostInputs[lostInput{m.Address, in.Key}]
		if len(in.Addresses) == 0 && !s.mayHave(m.Address, in.Key) && !lostSince {
			s.world.fail(c.Key, "%v is to run on %s, which does not learn who has its input %v", c.Key, m.Address, in.Key)
		}
	}
}

// checkNoOnlyCopy verifies that other workers hold all of a worker's results, apart from actors.
func (s *scheduler) checkNoOnlyCopy(address, event string) {
	for _, k := range s.machine.HasWhat(address) {
		holders := s.machine.WhoHas([]wire.Key{k})[0].Addresses
		if len(holders) == 1 && !s.world.oracle.model(k).task.Actor {
			s.world.fail(k, "%s %s while it holds the only copy of %v", address, event, k)
		}
	}
}

// lostInput identifies a value that a worker has reported as lost.
type lostInput struct {
	address string
	key     wire.Key
}

// recordLostInputs records the runs that were assigned before the scheduler learned that
// their worker lost an input. Their compute messages may still be unsent and claim that
// the worker holds it.
func (s *scheduler) recordLostInputs(address string, lost ...wire.Key) {
	s.losses++
	for _, k := range s.machine.Processing(address) {
		s.lastAssigned = max(s.lastAssigned, s.machine.CurrentRun(k).ID)
	}
	for _, k := range lost {
		s.lostInputs[lostInput{address, k}] = s.lastAssigned
	}
}

// mayHave reports whether the scheduler or the worker believes that the worker holds k.
// The scheduler may have released k later in the same event, before the worker finds out.
func (s *scheduler) mayHave(address string, k wire.Key) bool {
	if holders := s.machine.WhoHas([]wire.Key{k}); slices.Contains(holders[0].Addresses, address) {
		return true
	}

	n := s.world.workersByAddress[address]
	if n == nil {
		return false
	}

	t := n.machine.Task(k)
	return t != nil && t.State == workerstate.Memory
}

// check verifies the invariants of the worker's state machine on a random sample of calls.
func (n *worker) check() {
	if !n.world.chance(100 / min(100, n.world.CheckEvery)) {
		return
	}
	if err := n.machine.Check(); err != nil {
		n.world.fail("", "an invariant of worker %s does not hold: %v", n.name, err)
	}
}

// checkReport verifies that a worker's report is consistent with its state.
func (n *worker) checkReport(m wire.Msg) {
	var keys []wire.Key
	switch m := m.(type) {
	case *wire.TaskFinished:
		keys = []wire.Key{m.Key}
	case *wire.AddKeys:
		keys = m.Keys
	case *wire.TaskErred:
		if t := n.machine.Task(m.Key); m.RunID >= 0 && (t == nil || t.State != workerstate.Error) {
			n.world.fail(m.Key, "%s reports a failure of %v, which has not failed there", n.name, m.Key)
		}
	}

	for _, k := range keys {
		if t := n.machine.Task(k); t == nil || t.State != workerstate.Memory || n.world.orCommandResult(k, t.Data) == nil {
			n.world.fail(k, "%s reports %v as in memory, which it is not", n.name, k)
		}
	}
}

// checkItems verifies values received from a peer.
func (n *worker) checkItems(items []workerstate.Item) {
	for _, i := range items {
		if model := n.world.oracle.tasks[i.Key]; model == nil || (i.Err == nil && i.Data != model.value) {
			n.world.fail(i.Key, "%s got a wrong value of %v", n.name, i.Key)
		}
	}
}

// describeKey describes the state of a key in every machine.
func (w *World) describeKey(k wire.Key) (r []string) {
	if i, ok := w.scheduler.machine.Task(k); ok {
		r = append(r, fmt.Sprintf("scheduler: %v, on %q, wanted by %q, held by %q, waits for %v, run %d, from %v, for %v",
			i.State, i.ProcessingOn, i.WhoWants, i.WhoHas, i.WaitingOn, i.RunID, i.Dependencies, i.Dependents))
	} else {
		r = append(r, "scheduler: unknown")
	}

	for _, l := range w.scheduler.machine.Explain(k) {
		r = append(r, "  "+l)
	}

	for _, t := range w.scheduler.machine.Story(k) {
		r = append(r, fmt.Sprintf("  %v: %v to %v by %s", t.Time.Sub(w.clock())+w.now, t.From, t.To, t.Stimulus))
	}

	for _, n := range w.workers {
		if t := n.machine.Task(k); t != nil {
			r = append(r, fmt.Sprintf("%s (%s, %s, dead %v, connected %v): %v",
				n.name, n.address, n.status, n.dead, n.link != nil, t.State))
		}
	}

	for _, c := range w.clients {
		if f := c.futures[k]; f != nil {
			r = append(r, fmt.Sprintf("%s (gone %v): %v, got %v, %s", c.id, c.gone, f.status, f.fetched, f.text))
		}
	}

	return r
}

// settleTimeout returns how long a world has to settle after the last fault. Unrunnable tasks
// wait up to 30 seconds for a lost worker.
func (w *World) settleTimeout() time.Duration {
	if w.scenario.environments { // downloads, switches that time out, and their backoff
		return 15 * time.Minute
	}
	return 150*time.Second + time.Duration(w.Tasks)*time.Second/2 // large graphs have long chains
}

// stopFaults stops injecting faults. All nodes resume, all connections are restored, and
// a worker joins that can run any task not restricted to another worker.
func (w *World) stopFaults() {
	w.faultsStopped = true
	w.deadline = w.now + w.settleTimeout()

	for _, n := range w.workers {
		n.resume()
		n.post(func() { n.setStatus("running") })
	}

	for _, c := range w.clients {
		c.resume()
		c.post(c.fetchAll)
	}

	n := w.startWorker(0)
	n.resources = map[string]float64{"GPU": 4, "MEM": 40}
	n.runtimes = []string{goRuntime, "rare"}
	n.python = false
	n.threads = 4
	n.executor.limit = 4

	n.machine = workerstate.New(workerstate.Config{
		Address:          n.address,
		NThreads:         n.threads,
		Resources:        n.resources,
		ReservableMemory: reservableMemory,
		Seed:             w.Seed,
	})
}

// checkSettled winds down the simulation in two phases. Once everything has settled, the
// clients leave; once it has settled again, no state may remain.
func (w *World) checkSettled() (over bool) {
	reason := w.pendingReason()
	if reason == "" {
		w.settledChecks++
	} else {
		w.settledChecks = 0
	}

	switch {
	case w.failed != nil:
		return true
	case w.settledChecks >= 3 && !w.clientsLeaving:
		w.clientsLeaving = true
		w.settledChecks = 0
		w.deadline = w.now + w.settleTimeout()
		w.checkOutcomes()
		w.checkBatches()
		w.checkHolders()

		for _, c := range w.clients {
			c.leave(false)
		}
	case w.settledChecks >= 3:
		w.checkEmpty()
		return true
	case w.now > w.deadline:
		w.fail(w.pendingKey(), "not settled %v after the last fault: %s", w.settleTimeout(), reason)
		return true
	}

	return false
}

// pendingReason returns the reason the world has not settled, or "" if it has.
func (w *World) pendingReason() string {
	for _, c := range w.clients {
		if c.gone && w.scheduler.session.Client(c.id) != nil {
			return c.id + " has left, but is still registered"
		}
		if c.gone {
			continue
		}
		if c.link == nil {
			return c.id + " is not connected"
		}

		for _, f := range c.futureList {
			if !f.status.done() || (f.status == finished && !f.fetched && !c.insideTask()) {
				return c.id + " waits for " + f.model.name
			}
		}
	}

	for _, n := range w.workers {
		switch s := n.machine.Stats(); {
		case n.dead:
		case n.link == nil:
			return "worker " + n.name + " is not connected"
		case s.InFlight > 0 || len(n.executor.running)+len(n.executor.queue) > 0:
			return "worker " + n.name + " is busy"
		case s.Missing > 0 && w.clientsLeaving: // its next request shows that the key is forgotten
			return "worker " + n.name + " is looking for a replica"
		}
	}

	if n := len(w.scheduler.operations); n > 0 {
		return fmt.Sprintf("%d operations have not ended", n)
	}
	if n := len(w.scheduler.lockRequests); n > 0 {
		return fmt.Sprintf("%d requests wait for the lock", n)
	}
	if batches := w.scheduler.session.Batches(); batches != nil && !batches.Settled(nil) {
		return "a batch has not settled"
	}
	if n := w.scheduler.machine.CountStopping(); n > 0 {
		return fmt.Sprintf("%d attempts are stopping", n)
	}
	if w.scheduler.machine.Recovering() {
		return "the scheduler is recovering"
	}
	if w.queue.pending > 0 {
		return "messages or tasks are under way"
	}

	return ""
}

// pendingKey returns a key that the world is still waiting for, or "".
func (w *World) pendingKey() wire.Key {
	reason := w.pendingReason()
	if _, after, ok := strings.CutLast(reason, " waits for "); ok {
		return wire.StrKey(after)
	}

	for _, n := range w.workers {
		if !n.dead && len(n.executor.running) > 0 {
			return n.executor.running[0].model.key
		}
	}
	return ""
}

// checkOutcomes verifies that every future without a value has a legitimate reason.
func (w *World) checkOutcomes() {
	w.scheduler.check()
	w.scheduler.checkExits()

	for _, c := range w.clients {
		if c.gone {
			continue
		}

		for _, f := range c.futureList {
			switch {
			case f.status == erred && !f.model.explainsFailure(f.text):
				w.fail(f.model.key, "%v failed, which it must not: %s", f.model.key, f.text)
			case f.status == cancelled && !c.mayBeCancelled(f):
				w.fail(f.model.key, "%v was cancelled, which it must not be: %s", f.model.key, f.text)
			case f.status == finished && f.model.anyAncestor(func(model *taskModel) bool {
				return model.program.behavior == fails
			}):
				w.fail(f.model.key, "%v has a value, though a function that it needs fails", f.model.key)
			}
		}
	}
}

// explainsFailure reports whether the model allows the task to fail with the given message.
func (model *taskModel) explainsFailure(text string) bool {
	if name, ok := strings.CutPrefix(text, "failure of "); ok {
		return model.anyAncestor(func(x *taskModel) bool {
			return x.name == name && (x.program.behavior == fails || x.program.behavior == flaky ||
				x.program.behavior == failsLater)
		})
	}

	if name, ok := strings.CutPrefix(text, "cannot be sent: "); ok {
		name, _, _ = strings.Cut(name, ": worker ") // the scheduler appends the worker that could not read it
		return model.anyAncestor(func(x *taskModel) bool { return x.name == name && x.unsendable })
	}

	switch {
	case strings.HasPrefix(text, "KilledWorker: "):
		return model.anyAncestor(func(x *taskModel) bool { return strings.Contains(text, x.name) && x.deaths > 0 })
	case strings.Contains(text, "Worker holding Actor was lost"):
		return model.anyAncestor(func(x *taskModel) bool { return x.task.Actor })
	case strings.Contains(text, "no worker can run"):
		return model.anyAncestor(func(x *taskModel) bool { return x.mayFail })
	}

	return false
}

// mayBeCancelled reports whether a future's task could have been cancelled.
func (c *client) mayBeCancelled(f *future) bool {
	return c.removals > 0 || f.model.wasAbandoned()
}

// wasAbandoned reports whether a client force-cancelled the task or one of its ancestors, or whether
// one of them is an actor, which is not created again after its release.
func (model *taskModel) wasAbandoned() bool {
	return model.anyAncestor(func(x *taskModel) bool { return x.cancelledForAll || x.borrowed || x.task.Actor })
}

// checkHolders verifies that the scheduler's view of the replicas matches what the workers hold.
func (w *World) checkHolders() {
	for _, n := range w.workers {
		if n.dead || w.scheduler.sessions[n.address] == nil {
			continue
		}

		known := map[wire.Key]bool{}
		for _, k := range w.scheduler.machine.HasWhat(n.address) {
			known[k] = true
			if t := n.machine.Task(k); t == nil || t.State != workerstate.Memory {
				w.fail(k, "the scheduler believes that %s has %v", n.name, k)
			}
		}

		for _, h := range n.held() {
			if !known[h.Key] {
				w.fail(h.Key, "%s has %v, which the scheduler does not know", n.name, h.Key)
			}
		}

		if ks := w.scheduler.machine.Processing(n.address); len(ks) > 0 {
			w.fail(ks[0], "%v is processing on %s, though all is at rest", ks[0], n.name)
		}
	}
}

// checkEmpty verifies that no tasks remain after the last client has left.
func (w *World) checkEmpty() {
	w.scheduler.check()
	if ks := w.scheduler.machine.Keys(); len(ks) > 0 {
		w.fail(ks[0], "the scheduler keeps %d tasks that nobody wants: %v", len(ks), ks[0])
	}

	for _, n := range w.workers {
		if s := n.machine.Stats(); (!n.dead && s.Tasks+s.InFlight+s.Executing+s.OnDisk > 0) || (!n.dead && s.Managed != 0) {
			w.fail(firstKey(n.machine), "%s keeps what nobody wants: %+v", n.name, s)
		}
	}
	w.checkEmptyWithoutWorkers()
}

// checkEmptyWithoutWorkers verifies that no worker state remains after all workers are removed.
func (w *World) checkEmptyWithoutWorkers() {
	for _, ses := range w.scheduler.list {
		w.scheduler.machine.Apply(w.clock(), state.RemoveWorker{Address: ses.worker.address, Expected: true})
	}

	w.scheduler.machine.Drain()
	w.scheduler.check()

	if n := len(w.scheduler.machine.Workers()); n > 0 {
		w.fail("", "the scheduler keeps %d workers that have gone", n)
	}
}

func firstKey(m *workerstate.Machine) (k wire.Key) {
	m.Each(func(t *workerstate.Task) {
		if k == "" || t.Key < k {
			k = t.Key
		}
	})
	return k
}

// checkPriorityOrder verifies that no waiting task has a higher priority than the tasks
// that just started.
func (n *worker) checkPriorityOrder(started []*workerstate.Task) {
	if len(started) == 0 || !n.world.chance(10) {
		return
	}

	n.machine.Each(func(r *workerstate.Task) {
		if r.State != workerstate.Ready {
			return
		}

		for _, t := range started {
			if t.State == workerstate.Executing && len(n.runResources[t.RunID]) == 0 &&
				runsBefore(n.priorities[r.RunID], n.priorities[t.RunID]) {
				n.world.fail(t.Key, "%s begins %v while %v waits, which comes before it", n.name, t.Key, r.Key)
			}
		}
	})
}

// runsBefore reports whether a task with priority a must start before a task with priority b.
func runsBefore(a, b []float64) bool {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return a[i] < b[i]
		}
	}
	return false
}

// recordRun records the priority and resources of a run assigned by the scheduler.
func (n *worker) recordRun(m *wire.ComputeTask) {
	n.priorities[m.RunID] = m.Priority
	if m.Isolation != nil { // suspects are first
		n.priorities[m.RunID] = []float64{-1e12, m.Isolation.Seconds}
	}
	n.runResources[m.RunID] = m.ResourceRestrictions
}
