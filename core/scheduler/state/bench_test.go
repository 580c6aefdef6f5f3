package state

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// tiny is the timing of a run that took almost no time.
var tiny = []wire.StartStop{{Action: "compute", Start: 1, Stop: 1.000001}}

// BenchmarkNoop submits a graph of no-op tasks, finishes each task and notifies the
// client. The cost per task must not grow with the number of tasks.
func BenchmarkNoop(b *testing.B) {
	for _, n := range []int{1_000, 10_000, 100_000, 1_000_000} {
		b.Run(fmt.Sprint("tasks=", n), func(b *testing.B) {
			var r noopRun
			for b.Loop() {
				b.StopTimer()
				one := newNoopRun(n)
				b.StartTimer()
				one.run()
				b.StopTimer()
				r.events += one.events
				r.heap = liveHeap() - one.heap
				runtime.KeepAlive(one)
				b.StartTimer()
			}

			per := float64(b.Elapsed().Nanoseconds()) / float64(b.N) / float64(n)
			b.ReportMetric(per, "ns/task")
			b.ReportMetric(float64(r.events)/b.Elapsed().Seconds(), "events/s")
			b.ReportMetric(float64(r.heap)/float64(n), "held-B/task")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// noopRun runs one graph on a dedicated machine.
type noopRun struct {
	m      *Machine
	now    time.Time
	graph  UpdateGraph
	todo   []WorkerMessage
	events int
	heap   int64
}

func newNoopRun(n int) *noopRun {
	r := &noopRun{m: New(DefaultConfig()), now: time.Unix(1e9, 0)}
	for i := range 2 {
		r.apply(AddWorker{Address: fmt.Sprint("tcp://w:", i), NThreads: 1, Status: "running", Runtimes: []string{"go"}})
	}

	r.graph = UpdateGraph{Client: "c", Tasks: make([]wire.TaskDef, n), Keys: make([]wire.Key, n)}
	for i := range n {
		k := wire.StrKey(fmt.Sprint("noop-", i))
		r.graph.Tasks[i] = wire.TaskDef{Key: k, Runtime: "go", RunSpec: wire.StringOpaque("noop"), Order: int64(i)}
		r.graph.Keys[i] = k
	}

	r.heap = liveHeap()
	return r
}

func (r *noopRun) apply(e Event) {
	r.events++
	r.now = r.now.Add(time.Microsecond)
	r.m.Apply(r.now, e)
	r.todo = append(r.todo, r.m.Drain().WorkerMessages...)
}

func (r *noopRun) run() {
	r.apply(r.graph)

	for len(r.todo) > 0 {
		batch := r.todo
		r.todo = nil

		for _, w := range batch {
			if msg, ok := w.Msg.(*wire.ComputeTask); ok {
				r.apply(TaskFinished{Worker: w.Address, TaskFinished: &wire.TaskFinished{
					Key:        msg.Key,
					RunID:      msg.RunID,
					Status:     "OK",
					Nbytes:     8,
					StartStops: tiny,
				}})
			}
		}
	}
}

func liveHeap() int64 {
	runtime.GC()
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return int64(s.HeapAlloc)
}

// Cluster size for BenchmarkLarge.
const (
	manyWorkers = 1000
	manyKeys    = 1_000_000
)

// BenchmarkLarge measures events that touch many tasks, on a cluster with a million tasks
// and a thousand workers. It reports the longest event, since the scheduler is blocked
// for that long.
func BenchmarkLarge(b *testing.B) {
	for _, c := range []struct {
		name string
		make func() *large
	}{
		{"ticks-with-results", largeResults},
		{"ticks-with-copies-of-all", largeCopies},
		{"ticks-with-waiting", largeWaiting},
		{"ticks-with-no-worker", largeParked},
		{"ticks-with-half-the-workers-busy", largeBusy},
		{"ticks-with-a-broadcast-to-drop", largeBroadcast},
		{"retire-one", largeRetireOne},
		{"retire-half", largeRetireHalf},
		{"replicate-to-all", largeReplicate},
		{"rebalance", largeRebalance},
		{"to-close", largeToClose},
	} {
		b.Run(c.name, func(b *testing.B) {
			longest := time.Duration(0)
			for b.Loop() {
				b.StopTimer()
				l := c.make()
				l.longest = 0
				b.StartTimer()
				l.run(l)
				longest = max(longest, l.longest)
			}
			b.ReportMetric(float64(longest.Microseconds())/1000, "longest-ms")
		})
	}
}

// large is a machine with many workers and tasks.
type large struct {
	workers int
	keys    int
	watch   func() // called after each event
	m       *Machine
	now     time.Time
	longest time.Duration
	run     func(*large)
}

func newLarge(c Config) *large { return largeWith(c, manyWorkers, manyKeys) }

func largeOf(workers, keys int) *large { return largeWith(DefaultConfig(), workers, keys) }

func largeWith(c Config, workers, keys int) *large {
	l := &large{
		workers: workers,
		keys:    keys,
		watch:   func() {},
		m:       New(c),
		now:     time.Unix(1e9, 0),
		run:     func(l *large) { l.tick(40) },
	}
	for i := range workers {
		l.do(AddWorker{Address: l.worker(i), NThreads: 4, MemoryLimit: 1 << 40, Status: statusRunning})
	}
	return l
}

func (l *large) worker(i int) string { return fmt.Sprint("tcp://w:", i) }

func (l *large) key(i int) wire.Key { return wire.StrKey(fmt.Sprint("x-", i)) }

func (l *large) do(e Event) Output {
	startTime := time.Now()
	l.m.Apply(l.now, e)
	l.longest = max(l.longest, time.Since(startTime))
	l.watch()
	return l.m.Drain()
}

// tick advances the clock by the given number of seconds, sending one heartbeat per
// worker per second.
func (l *large) tick(seconds int) {
	for range seconds {
		l.now = l.now.Add(time.Second)
		for i := range l.workers {
			l.do(Heartbeat{Address: l.worker(i), Metrics: wire.Metrics{Memory: int64(i) << 20}})
		}
		l.do(Tick{})
	}
}

// scatter distributes the results over the first n workers.
func (l *large) scatter(n int, copies int) {
	e := UpdateData{Client: "c"}
	for i := range l.keys {
		var at []string
		for j := range copies {
			at = append(at, l.worker((i+j)%n))
		}
		e.WhoHas = append(e.WhoHas, wire.KeyAddress{Key: l.key(i), Addresses: at})
		e.Nbytes = append(e.Nbytes, wire.KeySize{Key: l.key(i), Nbytes: 1 << 20})
	}
	l.do(e)
}

// submit submits n tasks, which depend on input if it is not empty.
func (l *large) submit(n int, input wire.Key) {
	g := UpdateGraph{Client: "c", Tasks: make([]wire.TaskDef, n), Keys: make([]wire.Key, n)}
	for i := range n {
		k := wire.StrKey(fmt.Sprint("y-", i))
		g.Tasks[i] = wire.TaskDef{Key: k, RunSpec: wire.StringOpaque("f"), Order: int64(i)}
		g.Keys[i] = k
		if input != "" {
			g.Tasks[i].Dependencies = []wire.Key{input}
		}
	}
	l.do(g)
}

func largeResults() *large {
	l := newLarge(DefaultConfig())
	l.scatter(manyWorkers, 1)
	return l
}

func largeCopies() *large {
	l := newLarge(DefaultConfig())
	l.scatter(manyWorkers, 2)
	return l
}

func largeWaiting() *large {
	l := newLarge(DefaultConfig())
	l.submit(1, "")
	l.submit(manyKeys, wire.StrKey("y-0"))
	return l
}

func largeParked() *large {
	c := DefaultConfig()
	c.FailFast = false
	l := newLarge(c)
	for i := range manyWorkers {
		l.do(WorkerStatus{Address: l.worker(i), Status: statusRetiring})
	}

	l.submit(manyKeys, "")
	return l
}

func largeBusy() *large { return halfBusy(manyWorkers, manyKeys) }

// halfBusy returns a cluster in which half of the workers are idle and the other half
// hold all of the tasks.
func halfBusy(workers, keys int) *large {
	c := DefaultConfig()
	c.WorkerSaturation = math.Inf(1)

	l := largeWith(c, workers, keys)
	for i := range workers / 2 {
		l.do(WorkerStatus{Address: l.worker(i), Status: "paused"})
	}
	l.submit(keys, "")

	for i := range workers / 2 {
		l.do(WorkerStatus{Address: l.worker(i), Status: "running"})
	}
	return l
}

func largeBroadcast() *large {
	l := newLarge(DefaultConfig())
	all := make([]string, manyWorkers)
	for i := range all {
		all[i] = l.worker(i)
	}

	k := wire.StrKey("b")
	l.do(UpdateData{Client: "c", WhoHas: wire.KeyAddresses{{Key: k, Addresses: all}}, Nbytes: wire.KeySizes{{Key: k, Nbytes: 8}}})
	l.submit(manyKeys, k)

	for l.m.tasks.counts[Memory] < manyKeys-500 { // leave the last tasks running
		for _, w := range l.m.workers.list {
			for len(w.processing) > 0 && l.m.tasks.counts[Memory] < manyKeys-500 {
				t := w.processing[0]
				l.do(TaskFinished{
					Worker:       w.address,
					TaskFinished: &wire.TaskFinished{Key: t.key, RunID: t.runID, Nbytes: 8, StartStops: tiny},
				})
			}
		}
	}

	return l
}

func largeRetireOne() *large {
	l := largeResults()
	l.run = func(l *large) { l.retire(0, 1) }
	return l
}

func largeRetireHalf() *large {
	l := largeResults()
	l.run = func(l *large) { l.retire(0, manyWorkers/2) }
	return l
}

// retire retires a range of workers. All requested replicas arrive immediately.
func (l *large) retire(from, to int) {
	for i := from; i < to; i++ {
		l.obey(l.do(Retire{ID: int64(i) + 1, Address: l.worker(i), Timeout: time.Hour}))
	}
	l.tick(3)
}

// obey simulates the workers fetching every replica requested in o.
func (l *large) obey(o Output) {
	todo := slices.Clone(o.WorkerMessages)
	for len(todo) > 0 {
		msg := todo[0]
		todo = todo[1:]

		if a, ok := msg.Msg.(*wire.AcquireReplicas); ok {
			var keys []wire.Key
			for _, k := range a.WhoHas {
				keys = append(keys, k.Key)
			}
			todo = append(todo, l.do(AddKeys{Worker: msg.Address, AddKeys: &wire.AddKeys{Keys: keys}}).WorkerMessages...)
		}
	}
}

func largeReplicate() *large {
	l := newLarge(DefaultConfig())
	e := UpdateData{Client: "c"}
	keys := []wire.Key{}
	for i := range 10 {
		e.WhoHas = append(e.WhoHas, wire.KeyAddress{Key: l.key(i), Addresses: []string{l.worker(i)}})
		keys = append(keys, l.key(i))
	}

	l.do(e)
	l.run = func(l *large) { l.obey(l.do(Replicate{ID: 1, Keys: keys, Timeout: time.Hour})) }
	return l
}

func largeRebalance() *large {
	c := DefaultConfig()
	c.Rebalance = RebalanceConfig{Measure: "managed", RecipientMax: 1}
	l := newLarge(c)
	l.scatter(manyWorkers/2, 1)
	l.run = func(l *large) { l.obey(l.do(Rebalance{ID: 1, Timeout: time.Hour})) }
	return l
}

func largeToClose() *large {
	l := newLarge(DefaultConfig())
	l.run = func(l *large) {
		startTime := time.Now()
		l.m.WorkersToClose(ScaleDown{N: -1})
		l.longest = time.Since(startTime)
	}
	return l
}

// BenchmarkTree measures a tree reduction with a fan-in of 16. The cost per task must not
// grow with the number of workers.
func BenchmarkTree(b *testing.B) {
	for _, saturation := range []float64{1.1, math.Inf(1)} {
		for _, workers := range []int{10, 100, 1000, 10_000} {
			b.Run(fmt.Sprint("saturation=", saturation, "/workers=", workers), func(b *testing.B) {
				const n = 100_000
				for b.Loop() {
					b.StopTimer()
					c := DefaultConfig()
					c.WorkerSaturation = saturation

					r := &noopRun{m: New(c), now: time.Unix(1e9, 0)}
					for i := range workers {
						r.apply(AddWorker{Address: fmt.Sprint("tcp://w:", i), NThreads: 1, Status: "running"})
					}

					r.todo = nil
					r.graph = treeGraph(n)
					b.StartTimer()
					r.run()
				}

				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/n, "ns/task")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

func treeGraph(n int) UpdateGraph {
	g := UpdateGraph{Client: "c", Tasks: make([]wire.TaskDef, n)}
	for i := range n {
		g.Tasks[i] = wire.TaskDef{Key: wire.StrKey(fmt.Sprint("leaf-", i)), RunSpec: wire.StringOpaque("f"), Order: int64(i)}
		if i%17 == 16 {
			for _, d := range g.Tasks[i-16 : i] {
				g.Tasks[i].Dependencies = append(g.Tasks[i].Dependencies, d.Key)
			}
			g.Keys = append(g.Keys, g.Tasks[i].Key)
		}
	}

	g.Keys = append(g.Keys, g.Tasks[n-1].Key)
	return g
}

// BenchmarkNamedWorker measures adding tasks that are restricted to a specific worker.
func BenchmarkNamedWorker(b *testing.B) {
	m := New(DefaultConfig())
	d := wire.TaskDef{Runtime: "go", Workers: []string{"tcp://127.0.0.1:40000"}}
	for b.Loop() {
		m.placement.restrictionsOf(&d, "program")
	}
}
