package simulate

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// switchWorld simulates Python workers, their nannies, and clients with different environments.
// It is simpler than World, so that it can run for the hours in which a policy shows its faults.
type switchWorld struct {
	t        *testing.T
	now      time.Duration
	queue    eventQueue
	machine  *state.Machine
	epoch    int64
	saved    record.State
	clients  map[string]string // environments, by client ID
	workers  map[string]*switchWorker
	tasks    map[wire.Key]*switchTask
	onResult map[int64]func(ok bool) // of retirements
	lastID   int64

	switches int
	shortest time.Duration            // of the bindings that ended in a switch
	work     map[string]time.Duration // finished, by environment
	fault    func(w *switchWorker) switchFault
}

type switchFault int

const (
	noFault switchFault = iota
	switchFails
	successorNeverComes
	ignoresRequest
)

const (
	hop          = time.Millisecond
	restartDelay = 200 * time.Millisecond
	importDelay  = 2 * time.Second
)

type switchWorker struct {
	address, nanny, binding string
	threads                 int
	boundAt                 time.Duration
	ready, switching        bool
	backlog                 []*wire.ComputeTask
	running                 map[wire.Key]*wire.RunningTask
	results                 map[wire.Key]bool
}

type switchTask struct {
	client   string
	duration time.Duration
	children int  // tasks that it submits and waits for
	hidden   bool // its children are not known to be nested
	kept     bool // its client keeps the result
	runs     int
	done     func()
}

func newSwitchWorld(t *testing.T, workers, threads int) *switchWorld {
	t.Helper()

	w := &switchWorld{
		t:        t,
		queue:    newEventQueue(),
		clients:  map[string]string{},
		workers:  map[string]*switchWorker{},
		tasks:    map[wire.Key]*switchTask{},
		work:     map[string]time.Duration{},
		shortest: time.Hour,
		fault:    func(*switchWorker) switchFault { return noFault },
	}
	w.startScheduler()
	for i := range workers {
		w.startWorker(fmt.Sprint("nanny-", i), "", threads)
	}
	w.tick()
	return w
}

func (w *switchWorld) after(d time.Duration, do func()) { w.queue.push(w.now+d, false, do) }

func (w *switchWorld) run(d time.Duration) {
	stopped := false
	w.after(d, func() { stopped = true })
	for !stopped {
		e, _ := w.queue.pop()
		w.now = e.at
		e.run()
	}
}

func (w *switchWorld) tick() {
	w.apply(state.Tick{})
	if w.now%(5*time.Second) == 0 {
		if broken := w.machine.Check(); len(broken) > 0 {
			w.t.Fatalf("at %v: %q", w.now, broken)
		}
	}
	w.after(250*time.Millisecond, w.tick)
}

// startScheduler starts or restarts the scheduler. Messages in flight are lost.
func (w *switchWorld) startScheduler() {
	interrupted := w.onResult
	w.onResult = map[int64]func(bool){}
	w.machine = state.New(state.DefaultConfig())
	w.epoch++
	w.apply(state.Recover{State: &w.saved, Epoch: w.epoch})

	for _, id := range slices.Sorted(maps.Keys(w.clients)) {
		w.connect(id, w.clients[id])
	}
	for _, address := range slices.Sorted(maps.Keys(w.workers)) {
		w.workers[address].backlog = nil
		w.register(w.workers[address])
	}
	for _, id := range slices.Sorted(maps.Keys(interrupted)) {
		interrupted[id](false)
	}
	for _, k := range slices.Sorted(maps.Keys(w.tasks)) {
		if t := w.tasks[k]; t.done != nil {
			w.apply(state.ReportKey{Client: t.client, Key: k})
		}
	}
}

func (w *switchWorld) apply(e state.Event) {
	w.machine.Apply(time.Unix(1e9, 0).Add(w.now), e)
	w.saved.Apply(w.machine.TakeRecords()...)

	out := w.machine.Drain()
	if len(out.Errors) > 0 {
		w.t.Fatalf("at %v: %v", w.now, out.Errors)
	}

	epoch := w.epoch
	deliver := func(do func()) {
		w.after(hop, func() {
			if w.epoch == epoch {
				do()
			}
		})
	}
	for _, m := range out.WorkerMessages {
		deliver(func() { w.receive(w.workers[m.Address], m.Msg) })
	}
	for _, m := range out.ClientMessages {
		deliver(func() { w.notify(m.Msg) })
	}
	for _, r := range out.OperationResults {
		deliver(func() {
			done := w.onResult[r.ID]
			delete(w.onResult, r.ID)
			done(r.Status == state.OperationOK)
		})
	}
}

// connect adds a client. An empty environment stands for the workers' own.
func (w *switchWorld) connect(id, environment string) {
	w.clients[id] = environment
	w.apply(state.AddClient{ID: id, Python: wire.PythonProgram{Version: "3.13", Environment: environment}})
}

func (w *switchWorld) disconnect(id string) {
	delete(w.clients, id)
	w.apply(state.RemoveClient{ID: id})
}

func (w *switchWorld) submit(t switchTask, parent wire.Key) {
	k := wire.StrKey(fmt.Sprintf("%s%v-%d", t.client, t.duration, len(w.tasks)))
	w.tasks[k] = &t
	w.apply(state.UpdateGraph{
		Client:         t.client,
		Tasks:          []wire.TaskDef{{Key: k, RunSpec: wire.StringOpaque("f")}},
		Keys:           []wire.Key{k},
		SubmittingTask: parent,
	})
}

func (w *switchWorld) notify(m wire.Msg) {
	switch m := m.(type) {
	case *wire.KeyInMemory:
		t := w.tasks[m.Key]
		if done := t.done; done != nil {
			t.done = nil
			done()
		}
		if !t.kept {
			w.apply(state.ClientReleasesKeys{Client: t.client, Keys: []wire.Key{m.Key}})
		}
	default:
		w.t.Fatalf("at %v, a client received %T%+v", w.now, m, m)
	}
}

func (w *switchWorld) startWorker(nanny, binding string, threads int) *switchWorker {
	w.lastID++
	x := &switchWorker{
		address: fmt.Sprint("worker-", w.lastID),
		nanny:   nanny,
		binding: binding,
		threads: threads,
		boundAt: w.now,
		running: map[wire.Key]*wire.RunningTask{},
		results: map[wire.Key]bool{},
	}
	w.workers[x.address] = x
	w.register(x)
	return x
}

func (w *switchWorld) register(x *switchWorker) {
	e := state.AddWorker{
		Address: x.address, ServerID: x.address, Nanny: x.nanny, NThreads: x.threads, Status: "running",
		Capabilities: state.Capabilities{GDask: true, Environments: true}, Binding: x.binding,
	}
	for _, k := range slices.Sorted(maps.Keys(x.results)) {
		e.Held = append(e.Held, wire.KeySize{Key: k, Nbytes: 8})
	}
	for _, k := range slices.Sorted(maps.Keys(x.running)) {
		e.Running = append(e.Running, *x.running[k])
	}
	w.apply(e)
}

func (w *switchWorld) stopWorker(x *switchWorker) {
	if len(x.running) > 0 {
		w.t.Fatalf("at %v, %s was replaced while it ran tasks", w.now, x.address)
	}
	delete(w.workers, x.address)
	w.apply(state.RemoveWorker{Address: x.address, Expected: true})
}

func (w *switchWorld) receive(x *switchWorker, m wire.Msg) {
	if x == nil {
		return
	}

	drop := func(k wire.Key) bool {
		before := len(x.backlog)
		x.backlog = slices.DeleteFunc(x.backlog, func(c *wire.ComputeTask) bool { return c.Key == k })
		return len(x.backlog) < before
	}

	switch m := m.(type) {
	case *wire.ComputeTask:
		w.accept(x, m)
	case *wire.StealRequest:
		response := &wire.StealResponse{Key: m.Key, StimulusID: m.StimulusID, State: "executing"}
		if drop(m.Key) {
			response.State = "ready"
		}
		w.apply(state.StealResponse{Worker: x.address, StealResponse: response})
	case *wire.FreeKeys:
		for _, k := range m.Keys {
			drop(k)
			delete(x.results, k)
		}
	case *wire.RemoveReplicas:
		for _, k := range m.Keys {
			delete(x.results, k)
		}
	case *wire.AcquireReplicas:
		for _, h := range m.WhoHas {
			x.results[h.Key] = true
			w.apply(state.AddKeys{Worker: x.address, AddKeys: &wire.AddKeys{Keys: []wire.Key{h.Key}}})
		}
	case *wire.SwitchEnvironment:
		w.replace(x, m.Binding)
	}
}

func (w *switchWorld) accept(x *switchWorker, c *wire.ComputeTask) {
	program, _ := wire.ParsePythonProgram(c.Program)
	if x.binding == "" {
		x.binding = program.Binding()
		x.boundAt = w.now
	}
	if x.binding != program.Binding() || program.Environment != w.clients[w.tasks[c.Key].client] {
		w.t.Fatalf("at %v, %s is bound to %s, but received %v of program %s", w.now, x.address, x.binding, c.Key, c.Program)
	}

	x.backlog = append(x.backlog, c)
	if x.ready {
		w.startTasks(x)
		return
	}

	w.after(importDelay, func() {
		if !x.ready && w.workers[x.address] == x {
			x.ready = true
			w.apply(state.StartedRuntime{Worker: x.address, Runtime: "python"})
			w.startTasks(x)
		}
	})
}

func (w *switchWorld) startTasks(x *switchWorker) {
	busy := 0
	for _, run := range x.running {
		if !run.Seceded {
			busy++
		}
	}

	for ; busy < x.threads && len(x.backlog) > 0; busy++ {
		c := x.backlog[0]
		x.backlog = x.backlog[1:]
		x.running[c.Key] = &wire.RunningTask{Key: c.Key, RunID: c.RunID}

		t := w.tasks[c.Key]
		t.runs++
		w.after(t.duration, func() { w.awaitChildren(x, c, t.children) })
	}
}

// awaitChildren submits n nested tasks, one after the other, and then finishes the task.
func (w *switchWorld) awaitChildren(x *switchWorker, c *wire.ComputeTask, n int) {
	t := w.tasks[c.Key]
	defer w.startTasks(x)

	if n == 0 {
		delete(x.running, c.Key)
		x.results[c.Key] = true
		w.work[x.binding] += t.duration
		w.apply(state.TaskFinished{Worker: x.address, TaskFinished: &wire.TaskFinished{
			Key: c.Key, RunID: c.RunID, Nbytes: 8,
			StartStops: []wire.StartStop{{Action: "compute", Start: 1, Stop: 1 + t.duration.Seconds()}},
		}})
		return
	}

	x.running[c.Key].Seceded = true
	w.apply(state.LongRunning{Worker: x.address, LongRunning: &wire.LongRunning{Key: c.Key, RunID: c.RunID}})

	parent := c.Key
	if t.hidden {
		parent = ""
	}
	w.submit(switchTask{client: t.client, duration: t.duration, done: func() { w.awaitChildren(x, c, n-1) }}, parent)
}

// replace does what a nanny does for a switch.
func (w *switchWorld) replace(x *switchWorker, binding string) {
	fault := w.fault(x)
	if x.switching || fault == ignoresRequest {
		return
	}
	x.switching = true

	var successor *switchWorker
	finish := func(ok bool) {
		if !ok {
			x.switching = false
			w.apply(state.CancelReplacement{Address: x.address})
			w.apply(state.ReportBinding{Worker: x.address, Binding: x.binding, SwitchFailure: "it broke"})
			if successor != nil { // as a worker of its own, it holds results that are needed
				successor.nanny += "-extra"
			}
			return
		}

		w.switches++
		w.shortest = min(w.shortest, w.now-x.boundAt)
		w.stopWorker(x)
		if successor == nil && fault != successorNeverComes {
			w.after(restartDelay, func() { w.startWorker(x.nanny, binding, x.threads) })
		}
	}

	if fault == switchFails {
		finish(false)
		return
	}

	w.handOver(x, func(ok bool) {
		if ok {
			finish(true)
			return
		}
		w.after(restartDelay, func() {
			successor = w.startWorker(x.nanny, binding, x.threads)
			w.handOver(x, finish)
		})
	})
}

func (w *switchWorld) handOver(x *switchWorker, done func(ok bool)) {
	w.lastID++
	w.onResult[w.lastID] = done
	w.apply(state.Retire{ID: w.lastID, Address: x.address, Timeout: time.Minute, WhileCopying: true, Replaced: true})
}

// workload is a client that keeps a number of tasks unfinished.
type workload struct {
	finished   int
	unfinished int
	last       time.Duration // when it last received a result
	longestGap time.Duration
	stopped    bool
}

func (w *switchWorld) keepBusy(t switchTask, tasks int, pause time.Duration) *workload {
	l := &workload{last: w.now}
	var next func()
	next = func() {
		if l.stopped {
			return
		}

		l.unfinished++
		t.done = func() {
			l.finished++
			l.unfinished--
			l.longestGap = l.gap(w)
			l.last = w.now
			w.after(pause, next)
		}
		w.submit(t, "")
	}

	for range tasks {
		next()
	}
	return l
}

// gap returns the longest time without a result so far.
func (l *workload) gap(w *switchWorld) time.Duration { return max(l.longestGap, w.now-l.last) }

// latency returns how long a task of a client takes to finish, up to a limit.
func (w *switchWorld) latency(client string, limit time.Duration) time.Duration {
	start := w.now
	took := limit
	w.submit(switchTask{client: client, duration: hop, kept: true, done: func() { took = w.now - start }}, "")
	for took == limit && w.now-start < limit {
		w.run(10 * time.Millisecond)
	}
	return took
}
