package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/heap"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// cluster drives the scheduler's state machine with simulated workers and a simulated clock.
type cluster struct {
	t       *testing.T
	m       *state.Machine
	now     time.Time
	events  heap.Heap[event]
	serial  int
	workers []*worker
	work    map[wire.Key]work
	latency float64 // latency of messages to workers, in seconds
	client  string
	journal *record.State
	steals  bool // the next scheduler uses work stealing
}

type event struct {
	at     time.Time
	serial int
	do     func()
}

// work describes a simulated task.
type work struct {
	seconds   float64
	bytes     int64
	error     string
	retries   int
	resources wire.Resources
	on        string // restricts the task to this worker
	inputs    []wire.Key
}

type worker struct {
	state.AddWorker
	slowdown     float64
	cores        float64 // cores used per running task
	fetchSeconds float64 // time to fetch inputs from other workers
	diskSeconds  float64 // disk time per task with inputs
	clockAhead   float64
	warmUp       float64 // added to runs until the first one has finished
	metrics      wire.Metrics
	dead         bool

	has     map[wire.Key]bool
	ready   []*run
	running []*run
}

type run struct {
	*wire.ComputeTask
	phases    []wire.StartStop
	startTime time.Time
}

// newCluster starts workers named w0, w1 and so on, each with two threads.
func newCluster(t *testing.T, workers int, change ...func(i int, w *worker)) *cluster {
	t.Helper()

	c := &cluster{t: t, now: time.Unix(1_700_000_000, 0), work: map[wire.Key]work{}, client: "c", journal: &record.State{}}
	c.events = heap.New(func(a, b event) bool { return a.at.Before(b.at) || (a.at.Equal(b.at) && a.serial < b.serial) })
	c.startScheduler()

	for range workers {
		c.join(change...)
	}

	c.every(0.25, func() { c.apply(state.Tick{}) })
	return c
}

// startScheduler replaces the scheduler with one that recovers from the journal.
func (c *cluster) startScheduler() {
	config := state.DefaultConfig()
	config.FailFast = false
	config.WorkStealing = c.steals
	config.MemoryManager.Start = false
	c.m = state.New(config)
	c.apply(state.Recover{State: c.journal, Epoch: int64(c.serial + 1)})
}

func (c *cluster) join(change ...func(i int, w *worker)) {
	name := fmt.Sprint("w", len(c.workers))
	w := &worker{
		AddWorker: state.AddWorker{Name: name, Address: "tcp://" + name, NThreads: 2, Status: "running", MemoryLimit: 1 << 30},
		slowdown:  1,
		cores:     1,
		has:       map[wire.Key]bool{},
	}
	for _, f := range change {
		f(len(c.workers), w)
	}

	c.workers = append(c.workers, w)
	c.apply(w.AddWorker)
	c.every(0.5, func() { c.heartbeat(w) })
}

func (c *cluster) after(seconds float64, do func()) {
	c.serial++
	c.events.Push(event{c.now.Add(time.Duration(seconds * 1e9)), c.serial, do})
}

func (c *cluster) every(seconds float64, do func()) {
	c.after(seconds, func() {
		do()
		c.every(seconds, do)
	})
}

func (c *cluster) wait(seconds float64) {
	over := false
	c.after(seconds, func() { over = true })
	for !over {
		e := c.events.Pop()
		c.now = e.at
		e.do()
	}
}

// submit submits n tasks with the given prefix, each depending on inputs.
func (c *cluster) submit(prefix string, n int, w work, inputs ...wire.Key) []wire.Key {
	w.inputs = inputs
	return c.submitEach(prefix, slices.Repeat([]work{w}, n))
}

func (c *cluster) submitEach(prefix string, tasks []work) []wire.Key {
	g := state.UpdateGraph{Client: c.client}
	for _, w := range tasks {
		k := wire.StrKey(fmt.Sprint(prefix, "-", len(c.work)))
		c.work[k] = w

		d := wire.TaskDef{
			Key:          k,
			RunSpec:      wire.StringOpaque("f"),
			Dependencies: w.inputs,
			Resources:    w.resources,
			Retries:      w.retries,
		}
		if w.on != "" {
			d.Workers = []string{w.on}
		}

		g.Tasks = append(g.Tasks, d)
		g.Keys = append(g.Keys, k)
	}

	c.apply(g)
	return g.Keys
}

func (c *cluster) apply(e state.Event) {
	c.m.Apply(c.now, e)
	for _, r := range c.m.TakeRecords() {
		c.journal.Apply(r)
	}

	for _, msg := range c.m.Drain().WorkerMessages {
		w := c.workers[slices.IndexFunc(c.workers, func(w *worker) bool { return w.Address == msg.Address })]
		switch m := msg.Msg.(type) {
		case *wire.ComputeTask:
			c.after(c.latency, func() { c.fetch(w, &run{ComputeTask: m}) })
		case *wire.StealRequest:
			c.after(c.latency, func() { c.giveUp(w, m) })
		}
	}
}

func (c *cluster) giveUp(w *worker, m *wire.StealRequest) {
	response := &wire.StealResponse{Key: m.Key, State: "executing", StimulusID: m.StimulusID}
	if i := slices.IndexFunc(w.ready, func(r *run) bool { return r.Key == m.Key }); i >= 0 {
		w.ready = slices.Delete(w.ready, i, i+1)
		response.State = "ready"
	}
	c.apply(state.StealResponse{Worker: w.Address, StealResponse: response})
}

// remove disconnects a worker, which was either retired or killed.
func (c *cluster) remove(w *worker, retired bool) {
	w.dead = true
	c.apply(state.RemoveWorker{Address: w.Address, Expected: retired, Reason: "connection closed"})
	if !retired {
		c.apply(state.WorkerExit{Address: w.Address, Signal: "killed"})
	}
}

// restartScheduler performs a planned restart, after which the workers reconnect with their results and runs.
func (c *cluster) restartScheduler() {
	c.journal.Apply(c.m.TakeHistoryRecords()...)
	c.startScheduler()

	for _, w := range c.workers {
		w.ready = nil
		if w.dead {
			continue
		}

		e := w.AddWorker
		for _, k := range slices.Sorted(maps.Keys(w.has)) {
			e.Held = append(e.Held, wire.KeySize{Key: k, Nbytes: c.work[k].bytes})
		}

		for _, r := range w.running {
			e.Running = append(e.Running, wire.RunningTask{Key: r.Key, RunID: r.RunID})
		}
		c.apply(e)
	}
}

// readGraph takes the given time to read a graph, like the scheduler's Python process.
func (c *cluster) readGraph(seconds float64) {
	start := c.now
	c.apply(state.ReadingGraph{Start: start})
	c.wait(seconds)
	c.apply(state.ReadingGraph{Start: start, Done: true})
}

func (c *cluster) phase(w *worker, action string, after, seconds float64) wire.StartStop {
	start := float64(c.now.UnixMicro())/1e6 + w.clockAhead + after
	return wire.StartStop{Action: action, Start: start, Stop: start + seconds}
}

func (c *cluster) fetch(w *worker, r *run) {
	took := 0.0
	for _, input := range r.WhoHas {
		if !w.has[input.Key] {
			took = w.fetchSeconds
			r.phases = []wire.StartStop{c.phase(w, "transfer", 0, took)}
			r.phases[0].Source = input.Addresses[0]
		}
	}

	c.after(took, func() {
		w.ready = append(w.ready, r)
		c.start(w)
	})
}

func (c *cluster) start(w *worker) {
	for len(w.running) < w.NThreads && len(w.ready) > 0 {
		r := w.ready[0]
		w.ready = w.ready[1:]
		w.running = append(w.running, r)
		r.startTime = c.now
		disk := 0.0
		seconds := c.work[r.Key].seconds*w.slowdown + w.warmUp

		if len(r.WhoHas) > 0 && w.diskSeconds > 0 {
			disk = w.diskSeconds
			r.phases = append(r.phases, c.phase(w, "disk-read", 0, disk))
		}

		r.phases = append(r.phases, c.phase(w, "compute", disk, seconds))
		c.after(disk+seconds, func() { c.finish(w, r) })
	}
}

func (c *cluster) finish(w *worker, r *run) {
	if w.dead {
		return
	}

	w.running = slices.DeleteFunc(w.running, func(x *run) bool { return x == r })
	c.start(w)

	if text := c.work[r.Key].error; text != "" {
		c.apply(state.TaskErred{
			Worker:    w.Address,
			TaskErred: &wire.TaskErred{Key: r.Key, RunID: r.RunID, ExceptionText: text, StartStops: r.phases},
		})
		return
	}

	w.has[r.Key] = true
	w.warmUp = 0

	c.apply(state.TaskFinished{
		Worker:       w.Address,
		TaskFinished: &wire.TaskFinished{Key: r.Key, RunID: r.RunID, Nbytes: c.work[r.Key].bytes, StartStops: r.phases},
	})
}

func (c *cluster) heartbeat(w *worker) {
	if w.dead {
		return
	}

	beat := state.Heartbeat{Address: w.Address, Metrics: w.metrics}
	beat.Metrics.CPU = 100 * w.cores * float64(len(w.running))
	for _, r := range w.running {
		beat.Executing = append(beat.Executing, state.KeyDuration{Key: r.Key, Seconds: c.now.Sub(r.startTime).Seconds()})
	}
	c.apply(beat)
}

func (c *cluster) reason(code string) (status.Reason, bool) {
	reasons := Latest(c.m, c.now).Finish().Reasons
	if i := slices.IndexFunc(reasons, func(r status.Reason) bool { return r.Code == code }); i >= 0 {
		return reasons[i], true
	}
	return status.Reason{}, false
}

// says fails the test unless the diagnosis includes a reason with the given code that
// contains all of words.
func (c *cluster) says(code string, words ...string) status.Reason {
	c.t.Helper()

	r, found := c.reason(code)
	if !found {
		c.t.Fatalf("no reason %s among\n%s", code, c.sentences())
	}

	for _, w := range words {
		if !strings.Contains(r.Text, w) {
			c.t.Errorf("no %q in: %s", w, r.Text)
		}
	}
	return r
}

// expectOnly checks that every reason other than a note has one of the given codes.
func (c *cluster) expectOnly(codes ...string) {
	c.t.Helper()
	for _, r := range Latest(c.m, c.now).Finish().Reasons {
		if r.Level != status.Note && !slices.Contains(codes, r.Code) {
			c.t.Errorf("%s: %s", r.Code, r.Text)
		}
	}
}

func (c *cluster) expectAbsent(code string) {
	c.t.Helper()
	if r, found := c.reason(code); found {
		c.t.Errorf("%s: %s", code, r.Text)
	}
}

func (c *cluster) sentences() (all string) {
	for _, r := range Latest(c.m, c.now).Finish().Reasons {
		all += r.Code + ": " + r.Text + "\n"
	}
	return all
}
