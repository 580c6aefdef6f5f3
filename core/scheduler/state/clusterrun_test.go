package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/heap"
	"github.com/gdask/gdask/sdk/wire"
)

// workload is a graph with its tasks in Dask's order, plus the task duration.
type workload struct {
	dependencies [][]int
	wanted       []int // tasks that the client wants
	seconds      float64
	nbytes       int64
	prefixes     []string // of each task; nil gives all the same
}

// clusterRun runs a workload on simulated Dask workers, which run tasks by priority,
// fetch missing inputs, and keep fetched values until they are told to free them.
type clusterRun struct {
	workload
	t       testing.TB
	m       *Machine
	now     time.Duration
	events  heap.Heap[clusterEvent]
	workers map[string]*runWorker
	serial  int

	lastFinish time.Duration

	secondsOf func(wire.Key) float64 // overrides workload.seconds, if set
	finished  func(wire.Key)         // called after each task, if set

	nbytesOf     func(wire.Key) int64 // overrides workload.nbytes, if set
	restrict     func(i int, d *wire.TaskDef)
	backlogCheck int // serial of the pending CheckBacklogs event

	fetchedBytes int64
	transfers    int // number of values transferred between workers
	maxResults   int // peak number of values on any one worker
	steals       int
}

type clusterEvent struct {
	at     time.Duration
	serial int // breaks ties between simultaneous events, in creation order
	do     func()
}

type runWorker struct {
	name    string
	threads int
	running int
	ready   heap.Heap[*sentTask]
	has     map[wire.Key]bool
	tasks   map[wire.Key]*sentTask
}

// sentTask is an unfinished task that a worker has received.
type sentTask struct {
	*wire.ComputeTask
	state string // Dask worker state name
}

// fetchSeconds is how long a simulated worker takes to fetch a task's missing inputs.
const fetchSeconds = 1e-3

const tickInterval = 250 * time.Millisecond

func newClusterRun(t testing.TB, w workload, workers, threads int, change ...func(*Config)) *clusterRun {
	t.Helper()

	c := DefaultConfig()
	for _, f := range change {
		f(&c)
	}

	r := &clusterRun{workload: w, t: t, m: New(c), workers: map[string]*runWorker{}}
	r.events = heap.New(func(a, b clusterEvent) bool { return a.at < b.at || (a.at == b.at && a.serial < b.serial) })

	for i := range workers {
		r.join(AddWorker{Address: fmt.Sprint("w", i), NThreads: threads})
	}

	r.do(AddClient{ID: "c"})
	return r
}

func (r *clusterRun) join(e AddWorker) {
	r.workers[e.Address] = &runWorker{
		name:    e.Address,
		threads: e.NThreads,
		has:     map[wire.Key]bool{},
		tasks:   map[wire.Key]*sentTask{},
		ready:   heap.New(func(a, b *sentTask) bool { return slices.Compare(a.Priority, b.Priority) < 0 }),
	}

	e.Status = statusRunning
	r.do(e)
}

func (r *clusterRun) key(i int) wire.Key {
	if r.prefixes == nil {
		return taskKey(i)
	}
	return wire.StrKey(fmt.Sprint(r.prefixes[i], "-", i))
}

func (r *clusterRun) sizeOf(k wire.Key) int64 {
	if r.nbytesOf == nil {
		return r.nbytes
	}
	return r.nbytesOf(k)
}

func taskKey(i int) wire.Key { return wire.StrKey(fmt.Sprint("x-", i)) }

// run runs the workload and returns the simulated elapsed time.
func (r *clusterRun) run() time.Duration {
	g := UpdateGraph{Client: "c", Tasks: make([]wire.TaskDef, len(r.dependencies))}
	for i, deps := range r.dependencies {
		g.Tasks[i] = wire.TaskDef{Key: r.key(i), RunSpec: wire.StringOpaque("f"), Order: int64(i)}
		for _, d := range deps {
			g.Tasks[i].Dependencies = append(g.Tasks[i].Dependencies, r.key(d))
		}
		if r.restrict != nil {
			r.restrict(i, &g.Tasks[i])
		}
	}

	for _, i := range r.wanted {
		g.Keys = append(g.Keys, r.key(i))
	}

	startTime := r.now
	r.do(g)

	nextTick := r.now + tickInterval
	for r.events.Len() > 0 {
		if r.events.First().at > nextTick {
			r.now = nextTick
			nextTick += tickInterval
			r.do(Tick{})
			continue
		}

		e := r.events.Pop()
		r.now = e.at
		e.do()
	}

	for _, i := range r.wanted {
		if s, _ := r.m.State(r.key(i)); s != Memory {
			r.t.Fatalf("%v is %v at the end", r.key(i), s)
		}
	}

	return r.lastFinish - startTime
}

func (r *clusterRun) after(seconds float64, do func()) {
	r.serial++
	r.events.Push(clusterEvent{r.now + time.Duration(seconds*float64(time.Second)), r.serial, do})
}

func (r *clusterRun) do(e Event) {
	r.m.Apply(time.Unix(1e9, 0).Add(r.now), e)

	out := r.m.Drain()
	for _, defect := range out.Errors {
		r.t.Fatalf("after %T: %v", e, defect)
	}

	if out.CheckBacklogsIn > 0 {
		r.backlogCheck++
		serial := r.backlogCheck
		r.after(out.CheckBacklogsIn.Seconds(), func() {
			if serial == r.backlogCheck {
				r.do(CheckBacklogs{})
			}
		})
	}

	for _, msg := range slices.Clone(out.WorkerMessages) {
		w := r.workers[msg.Address]
		switch x := msg.Msg.(type) {
		case *wire.ComputeTask:
			r.after(0, func() { r.compute(w, x) })
		case *wire.FreeKeys:
			r.after(0, func() {
				for _, k := range x.Keys {
					delete(w.has, k)
				}
			})
		case *wire.StealRequest:
			r.after(0, func() { r.replyToSteal(w, x) })
		}
	}
}

// compute fetches any missing inputs and starts the task once a thread is free.
func (r *clusterRun) compute(w *runWorker, msg *wire.ComputeTask) {
	x := &sentTask{msg, "waiting"}
	w.tasks[msg.Key] = x

	var missing []wire.Key
	for _, k := range msg.WhoHas {
		if !w.has[k.Key] {
			missing = append(missing, k.Key)
			w.has[k.Key] = true
			r.fetchedBytes += r.sizeOf(k.Key)
		}
	}
	r.transfers += len(missing)

	arrive := func() {
		if len(missing) > 0 {
			r.do(AddKeys{Worker: w.name, AddKeys: &wire.AddKeys{Keys: missing}})
		}

		if w.tasks[msg.Key] == x {
			x.state = "ready"
			w.ready.Push(x)
			r.start(w)
		}
	}

	if len(missing) > 0 {
		r.after(fetchSeconds, arrive)
		return
	}
	arrive()
}

func (r *clusterRun) start(w *runWorker) {
	for w.running < w.threads && w.ready.Len() > 0 {
		c := w.ready.Pop()
		if w.tasks[c.Key] != c {
			continue // stolen
		}

		w.running++
		c.state = "executing"
		startTime := r.now.Seconds()
		seconds := r.seconds
		if r.secondsOf != nil {
			seconds = r.secondsOf(c.Key)
		}

		r.after(seconds, func() {
			r.lastFinish = r.now
			w.running--
			delete(w.tasks, c.Key)
			w.has[c.Key] = true
			r.maxResults = max(r.maxResults, len(w.has))
			r.start(w)

			r.do(TaskFinished{
				Worker: w.name,
				TaskFinished: &wire.TaskFinished{
					Key:        c.Key,
					RunID:      c.RunID,
					Status:     "OK",
					Nbytes:     r.sizeOf(c.Key),
					StartStops: []wire.StartStop{{Action: "compute", Start: startTime, Stop: startTime + seconds}},
				},
			})

			if r.finished != nil {
				r.finished(c.Key)
			}
		})
	}
}

func (r *clusterRun) replyToSteal(w *runWorker, x *wire.StealRequest) {
	state := ""
	if t := w.tasks[x.Key]; t != nil {
		state = t.state
	}
	if notStartedStates[state] {
		delete(w.tasks, x.Key)
		r.steals++
	}
	r.do(StealResponse{Worker: w.name, StealResponse: &wire.StealResponse{Key: x.Key, State: state, StimulusID: x.StimulusID}})
}
