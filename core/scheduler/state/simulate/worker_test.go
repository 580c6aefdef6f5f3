package simulate

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
	workerstate "github.com/gdask/gdask/sdk/worker/state"
)

// worker wraps the worker's state machine in a minimal runtime.
type worker struct {
	world         *World
	host          string
	address       string
	name          string // unique, for the history
	clusterName   string // under which it registers; a successor has that of its predecessor
	nanny         *nanny // nil outside the environments scenario
	process       pythonProcess
	machine       *workerstate.Machine
	executor      executor
	threads       int
	resources     map[string]float64
	runtimes      []string
	python        bool         // a Python worker, which confirms freed keys and exits when it is disconnected
	dask          daskInputs   // used only by Python workers
	program       *programHost // nil if functions run in the worker's own process
	prefetch      int
	bandwidth     float64
	status        string
	route         *route
	cutUntil      map[*worker]time.Duration // when it can connect to a peer again
	stream        *workerSession            // of its latest registration
	resumable     bool                      // that stream can continue on a new connection
	link          *link                     // nil while disconnected
	joining       *link                     // connection with a pending registration
	epoch         wire.Epoch                // of the latest scheduler that accepted it
	sinceSnapshot []wire.Msg                // sent once the registration is answered
	calls         map[string]*call
	priorities    map[int64][]float64 // keyed by run ID, like runResources
	runResources  map[int64]wire.Resources
	inbox         []func() // messages received while the worker is frozen
	unflushed     int      // events since the last flush
	frozen        bool
	dead          bool
	vanished      bool // with its host, so nothing refuses connections
	givenUp       bool // see giveUp
	memoryLimit   int64
	outOfMemory   bool      // why it is dead
	replaced      bool      // its nanny has stopped it
	switchedAt    time.Time // when the scheduler removed it, if it knew by then that it was closing for its nanny
}

// startWorker adds a new worker that joins after d.
func (w *World) startWorker(d time.Duration) *worker { return w.startWorkerWith(d, func(*worker) {}) }

// startWorkerWith is like startWorker, but lets adjust override the random choices.
func (w *World) startWorkerWith(d time.Duration, adjust func(*worker)) *worker {
	i := len(w.workers)
	host := fmt.Sprintf("10.0.%d.%d", i%5, i)
	n := &worker{
		world:        w,
		host:         host,
		address:      "tcp://" + host + ":1",
		name:         fmt.Sprintf("w%d", i),
		clusterName:  fmt.Sprintf("w%d", i),
		threads:      1 + w.rng.IntN(4),
		runtimes:     []string{goRuntime},
		python:       w.chance(20),
		status:       "init",
		prefetch:     w.rng.IntN(4),
		bandwidth:    1e6 * float64(1+w.rng.IntN(100)),
		calls:        map[string]*call{},
		priorities:   map[int64][]float64{},
		runResources: map[int64]wire.Resources{},
		dask:         newDaskInputs(),
		route:        &route{},
		cutUntil:     map[*worker]time.Duration{},
		memoryLimit:  1 << (30 + i%3/2),
	}

	if w.faultsStopped && (w.scenario.batches || w.scenario.environments) { // it may replace the last gdask worker
		n.python = false
	}
	if w.chance(40) {
		n.resources = map[string]float64{"GPU": float64(1 + w.rng.IntN(3)), "MEM": 20}
	}
	if w.chance(20) {
		n.runtimes = append(n.runtimes, "rare")
	}

	if w.Scripted {
		n.threads = w.Threads
		n.python = false
	}
	if w.scenario.environments {
		n.nanny = &nanny{downloadEnds: map[string]time.Duration{}}
	}
	adjust(n)

	limits := workerstate.MemoryLimits{}
	if w.chance(30) {
		limits.Target = int64(1000 + w.rng.IntN(30_000))
	}
	if w.scenario.memoryPressure {
		limits = memoryPressureLimits()
		w.afterInBackground(d+w.between(0, 100*time.Millisecond), n.watchMemory)
	}

	n.machine = workerstate.New(workerstate.Config{
		Memory:           limits,
		Address:          n.address,
		NThreads:         n.threads,
		Resources:        n.resources,
		ReservableMemory: reservableMemory,
		Seed:             uint64(i),
		MaxPeers:         1 + w.rng.IntN(8),
		BatchBytes:       int64(1000 + w.rng.IntN(100_000)),
	})

	n.machine.SetReportFreedKeys(n.python)
	n.machine.SetReportAbandoned(!n.python)
	n.executor = executor{worker: n, limit: n.threads}
	if w.chance(50) {
		n.program = &programHost{}
	}

	w.workers = append(w.workers, n)
	w.workersByAddress[n.address] = n
	w.after(d, func() { n.post(n.join) })
	w.afterInBackground(d, n.heartbeat)
	return n
}

// post calls do immediately, or once the worker is no longer frozen.
func (n *worker) post(do func()) {
	switch {
	case n.dead:
	case n.frozen:
		n.inbox = append(n.inbox, do)
	default:
		do()
		n.flush()
	}
}

// apply passes an event to the state machine and arranges for a flush.
func (n *worker) apply(e workerstate.Event) {
	n.world.stats.Events++
	n.unflushed++
	n.world.record(n.name, " <", e)
	if err := n.machine.Handle(e); err != nil {
		n.world.fail("", "worker %s: %v", n.name, err)
	}
}

// flush starts the ready tasks and carries out the state machine's instructions.
func (n *worker) flush() {
	if n.dead {
		return
	}

	if n.world.chance(2) {
		n.apply(workerstate.SetPrefetch{Tasks: n.world.rng.IntN(n.prefetch + 1)})
	}

	n.machine.SetNow(int64(n.world.now))
	n.runWaiting()
	n.machine.Schedule()
	out := n.machine.Drain()
	n.check()
	n.checkPriorityOrder(out.Execute)

	for _, k := range out.Cancel {
		n.executor.cancel(k)
	}

	for _, k := range out.Rejoined {
		n.executor.rejoined(k)
	}

	for _, t := range out.Execute {
		n.executor.submit(t)
	}

	alone := n.unflushed <= 1
	n.unflushed = 0
	for _, m := range out.Send {
		n.send(m, alone)
	}

	n.reportAlone(out.Execute)
	for _, g := range out.Gather {
		n.gather(g)
	}

	for _, s := range out.Spill {
		n.spill(s)
	}

	n.free(out.FreedValues)
	for _, t := range out.Timers {
		n.world.after(t.After, func() { n.post(func() { n.apply(t.Event) }) })
	}

	n.applyMemoryOrders(out.Memory)
	n.executor.startRuns()
}

// send sends a message to the scheduler if the worker is connected. If the message
// resulted from a single event, it must be consistent with the state machine.
func (n *worker) send(m wire.Msg, alone bool) {
	hasStream := n.link != nil || n.resumable
	if !hasStream && n.joining != nil {
		n.sinceSnapshot = append(n.sinceSnapshot, m)
	}
	if !hasStream || n.dask.hold(m) {
		return
	}

	run := runOf(m)
	for _, m := range n.world.Bug.fromWorker(n.world, m) {
		n.world.record(n.name, "> ", m)
		n.world.stats.Messages++
		if alone {
			n.checkReport(m)
		}
		n.stream.up.send(n.link, func(l *link) {
			l.toScheduler(func() { n.world.scheduler.fromWorkerChecked(l, n, m, run) })
		})
	}
}

// join resumes the worker's stream, or else registers the worker along with the values it holds.
func (n *worker) join() {
	if n.link != nil || n.joining != nil || n.status == "closing" {
		return
	}

	s := n.world.scheduler
	if n.route.isCut() || s.process.closed() { // the handshake fails
		n.joinLater()
		return
	}

	l := &link{world: n.world, route: n.route}
	l.nodeEnd = func() { n.post(func() { n.disconnected(l) }) }
	l.schedulerEnd = func() { s.workerDisconnected(l, n) }
	n.joining = l
	n.sinceSnapshot = nil

	if n.resumable {
		l.toScheduler(func() { s.resumeWorker(n.stream, l) })
		return
	}

	m := n.registration()
	m.Held, m.Running = n.machine.Snapshot()
	m.Stopping = n.machine.Stopping()
	m.Abandoned = n.machine.AbandonedKeys()
	m.Outcomes = n.machine.UnsavedOutcomes()
	slices.SortFunc(m.Held, func(a, b wire.KeySize) int { return cmp.Compare(a.Key, b.Key) })
	m.HeldGenerations = n.machine.Generations(m.Held)
	l.toScheduler(func() { s.register(n, l, m) })
}

func (n *worker) registration() *wire.RegisterWorker {
	m := &wire.RegisterWorker{
		Address:   n.address,
		Name:      wire.StringOpaque(n.clusterName),
		ServerID:  n.name,
		NThreads:  n.threads,
		Resources: n.resources,
		Runtimes:  n.runtimes,
		Status:    n.status,
	}
	if n.world.scenario.outOfMemory {
		m.MemoryLimit = wire.Number(n.memoryLimit)
		m.Nanny = wire.StringOpaque("nanny-" + n.name)
	}
	if n.python {
		return m
	}

	extra := map[string]any{"gdask_reservable_memory": reservableMemory}
	if !n.epoch.IsZero() {
		extra["gdask_last_epoch"] = map[string]any{"cluster": n.epoch.Cluster, "number": n.epoch.Number}
	}

	m.Runtimes = append(slices.Clone(n.runtimes), commandRuntime)
	if n.world.scenario.environments {
		n.announcePython(m)
	}
	m.Extra = must(wire.OpaqueOf(extra))
	return m
}

func (n *worker) held() (r wire.KeySizes) {
	n.machine.Each(func(t *workerstate.Task) {
		if t.State == workerstate.Memory {
			r = append(r, wire.KeySize{Key: t.Key, Nbytes: t.Nbytes})
		}
	})
	slices.SortFunc(r, func(a, b wire.KeySize) int { return cmp.Compare(a.Key, b.Key) })
	return r
}

// registered handles the scheduler's reply to the registration.
func (n *worker) registered(ses *workerSession, l *link, epoch wire.Epoch) {
	n.post(func() {
		if n.joining != l {
			return
		}
		n.joining = nil
		n.link = l
		n.stream = ses
		n.resumable = !n.python && !n.world.scenario.noGrace
		if !ses.gone {
			n.givenUp = false
		}

		if epoch == n.epoch { // only the connection was lost, so the scheduler has reassigned the tasks
			n.apply(workerstate.Reset{})
		}
		n.epoch = epoch

		if n.status == "init" {
			n.status = "running"
		}
		n.send(&wire.WorkerStatusChange{Status: n.status}, true)
		for _, m := range n.sinceSnapshot {
			n.send(m, false)
		}
	})
}

// disconnected handles a closed connection. A gdask worker reconnects with its data,
// whereas a Python worker exits.
func (n *worker) disconnected(l *link) {
	if n.link != l && n.joining != l {
		return
	}

	startTime := n.link == l
	n.link = nil
	n.joining = nil

	if n.status == "closing" || (n.status == "closing_gracefully" && !n.resumable) || (n.python && startTime) {
		n.kill(false)
		n.world.startWorker(n.world.between(0, time.Second))
		return
	}

	if n.resumable {
		n.apply(workerstate.Offline(true))
	} else {
		n.apply(workerstate.Disconnect{})
	}
	n.joinLater()
}

func (n *worker) joinLater() {
	n.world.after(n.world.between(drainTimeout, 500*time.Millisecond), func() { n.post(n.join) })
}

// receive handles a message from the scheduler.
func (n *worker) receive(l *link, m wire.Msg) {
	n.post(func() {
		if n.link == l {
			n.stream.down.markRead()
			n.read(m)
		}
	})
}

func (n *worker) read(m wire.Msg) {
	if n.python && !n.readForDask(m) {
		return
	}

	switch m := m.(type) {
	case *wire.FreeKeys:
		n.executor.revoke(m.Keys...)
	case *wire.StealRequest:
		n.executor.revoke(m.Key)
	case *wire.RemoveWorker:
		if c := n.calls[m.Worker]; c != nil {
			c.cancel(errGone)
		}
	case *wire.WorkerStatusChange:
		n.setStatus(m.Status)
		return
	case *wire.CloseWorker:
		n.close()
		return
	case *wire.DownloadEnvironment:
		n.download(m.ID, func() { n.reportBinding(state.ReportBinding{Downloaded: m.ID}) })
		return
	case *wire.RebindEnvironment:
		n.rebind(m)
		return
	case *wire.SwitchEnvironment:
		n.beginSwitch(m.Binding)
		return
	}

	n.apply(m)
}

// setStatus changes the status and reports it.
func (n *worker) setStatus(status string) {
	if n.status == status || n.status == "closing" {
		return
	}

	n.status = status
	if status == "running" || status == "closing_gracefully" {
		n.apply(workerstate.Unpause{})
	} else {
		n.apply(workerstate.Pause{})
	}
	n.send(&wire.WorkerStatusChange{Status: status}, true)
}

// close shuts the worker down gracefully.
func (n *worker) close() {
	n.setStatus("closing")
	n.world.after(n.world.between(0, 5*time.Millisecond), func() { n.kill(false) })
}

// kill terminates the worker immediately. If slow is true, the scheduler takes seconds to
// notice the closed connection.
func (n *worker) kill(slow bool) {
	if n.dead {
		return
	}

	n.world.record(n.name, " ends", "")
	n.dead = true
	n.inbox = nil
	n.frozen = false

	for _, l := range []*link{n.link, n.joining} {
		if l != nil {
			l.disconnect(slow)
		}
	}

	for _, r := range n.executor.running {
		r.leaveClient(true)
	}
}

// freeze suspends the worker for d.
func (n *worker) freeze(d time.Duration) {
	if n.dead || n.frozen {
		return
	}
	n.world.record(n.name, " freezes", "")
	n.frozen = true
	n.world.after(d, n.resume)
}

// resume unfreezes the worker and delivers everything that arrived in the meantime.
func (n *worker) resume() {
	if !n.frozen {
		return
	}

	n.world.record(n.name, " resumes", "")
	n.frozen = false
	waiting := n.inbox
	n.inbox = nil

	for i, do := range waiting {
		if n.dead {
			return
		}
		do()
		if i%8 == 7 {
			n.flush()
		}
	}

	n.flush()
}

// disconnect closes the worker's connection to the scheduler.
func (n *worker) disconnect(slow bool) {
	if n.link != nil {
		n.link.disconnect(slow)
	}
}

// heartbeat periodically sends a heartbeat and looks for missing inputs.
func (n *worker) heartbeat() {
	if n.dead {
		return
	}

	n.post(func() {
		n.apply(workerstate.FindMissing{})

		if l := n.link; l != nil && n.resumable && n.world.isSilent(n.route) {
			l.disconnect(false)
			n.disconnected(l)
		}

		if l := n.link; l != nil && !n.route.isCut() {
			s := n.world.scheduler
			metrics := wire.Metrics{Bandwidth: n.bandwidth, Transfer: wire.Transfer{InCount: len(n.calls)}}
			if bug := n.world.Bug; bug != nil && bug.HidesFetches {
				metrics.Transfer.InCount = 0
			}

			running := n.executor.durations()
			n.world.afterInBackground(n.world.delay(), func() {
				if !s.process.closed() && !s.heartbeat(n, metrics, running) && n.link == l {
					n.disconnect(false)
				}
			})
		}
	})

	n.world.afterInBackground(n.world.between(300*time.Millisecond, 700*time.Millisecond), n.heartbeat)
}

// durations returns the running tasks and how long they have been running.
func (x *executor) durations() (ds []state.KeyDuration) {
	for _, r := range x.running {
		ds = append(ds, state.KeyDuration{Key: r.model.key, Seconds: (x.worker.world.now - r.since).Seconds()})
	}
	return ds
}
