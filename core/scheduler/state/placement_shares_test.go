package state

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// sharedRun is a simulated cluster that runs several jobs. A job's name is the prefix of its tasks.
type sharedRun struct {
	*clusterRun
	durations map[string]float64
	done      map[string]int
	order     []wire.Key
	serials   map[string]int
	lastTick  time.Duration
}

func newSharedRun(tb testing.TB, workers, threads int, saturation float64) *sharedRun {
	tb.Helper()

	r := &sharedRun{durations: map[string]float64{}, done: map[string]int{}, serials: map[string]int{}}
	r.clusterRun = newClusterRun(tb, workload{nbytes: 8}, workers, threads, func(c *Config) { c.WorkerSaturation = saturation })

	for _, w := range r.m.workers.list {
		w.capabilities().GDask = true
		w.registration.Runtimes = []string{pythonRuntime, "go"}
		r.m.workers.propertiesChanged(w)
	}

	r.secondsOf = func(k wire.Key) float64 { return r.durations[k.Prefix()] }
	r.finished = func(k wire.Key) {
		r.done[k.Prefix()]++
		r.order = append(r.order, k)
	}
	return r
}

func jobKey(job string, i int) wire.Key { return wire.StrKey(fmt.Sprint(job, "-", i)) }

// flat returns a graph of n more independent tasks of a job.
func (r *sharedRun) flat(client, job string, n int, seconds float64) UpdateGraph {
	r.durations[job] = seconds

	g := UpdateGraph{Client: client}
	for i := range n {
		k := jobKey(job, r.serials[job])
		r.serials[job]++
		g.Tasks = append(g.Tasks, wire.TaskDef{Key: k, RunSpec: wire.StringOpaque("f"), Order: int64(i)})
		g.Keys = append(g.Keys, k)
	}
	return g
}

// chained turns a flat graph into chains of the given length, of which only the ends are wanted.
func chained(g UpdateGraph, length int) UpdateGraph {
	g.Keys = nil

	for i := range g.Tasks {
		if i%length > 0 {
			g.Tasks[i].Dependencies = []wire.Key{g.Tasks[i-1].Key}
		}
		if i%length == length-1 {
			g.Keys = append(g.Keys, g.Tasks[i].Key)
		}
	}
	return g
}

// runUntil runs the cluster until the condition holds, and returns the seconds that passed.
func (r *sharedRun) runUntil(ok func() bool) float64 {
	r.t.Helper()

	startTime := r.now
	for !ok() {
		if r.events.Len() == 0 {
			r.t.Fatalf("the cluster is idle after finishing %v", r.done)
		}

		e := r.events.Pop()
		for e.at-r.lastTick > 500*time.Millisecond {
			r.lastTick += 500 * time.Millisecond
			r.now = r.lastTick
			r.do(Tick{})
		}

		r.now = max(r.now, e.at)
		e.do()
	}

	if broken := r.m.Check(); len(broken) > 0 {
		r.t.Fatal(broken)
	}
	return (r.now - startTime).Seconds()
}

func (r *sharedRun) runFor(seconds float64) {
	r.t.Helper()
	over := false
	r.after(seconds, func() { over = true })
	r.runUntil(func() bool { return over })
}

// wait submits a graph and returns the seconds until its results are in memory.
func (r *sharedRun) wait(g UpdateGraph) float64 {
	r.t.Helper()
	r.do(g)
	return r.runUntil(func() bool {
		return !slices.ContainsFunc(g.Keys, func(k wire.Key) bool { return r.m.tasks.Get(k).state != Memory })
	})
}

// checkShare runs for a while and checks job's part of the thread time that all jobs get.
func (r *sharedRun) checkShare(job string, seconds, want float64) {
	r.t.Helper()

	clear(r.done)
	r.runFor(seconds)

	total := 0.0
	for name, n := range r.done {
		total += float64(n) * r.durations[name]
	}
	if got := float64(r.done[job]) * r.durations[job] / total; !(math.Abs(got-want) <= 0.09) {
		r.t.Errorf("%s got %.2f of the thread time, want %.2f; finished %v", job, got, want, r.done)
	}
	if available := seconds * float64(r.m.workers.threads); total < 0.9*available {
		r.t.Errorf("%.1f of %.1f thread-seconds were used", total, available)
	}
}

var saturations = []float64{1, 1.1, math.Inf(1)}

// largeJobs lists ways in which client c keeps the workers busy with tasks of 100 ms or less.
var largeJobs = map[string]func(r *sharedRun){
	"map":       func(r *sharedRun) { r.do(r.flat("c", "large", 2000, 0.1)) },
	"chains":    func(r *sharedRun) { r.do(chained(r.flat("c", "large", 2000, 0.1), 50)) },
	"pipelined": func(r *sharedRun) { r.do(r.flat("c", "large", 12_000, 0.0009)) },
	"submits": func(r *sharedRun) {
		for range 2000 {
			r.do(r.flat("c", "large", 1, 0.1))
		}
	},
	"shuffle outputs": func(r *sharedRun) {
		g := r.flat("c", "large", 2000, 0.1)
		for i := range g.Tasks {
			g.Tasks[i].Dependencies = ks("barrier-0")
		}

		r.do(r.flat("c", "barrier", 1, 0.001))
		r.do(g)
		for _, k := range g.Keys {
			r.m.tasks.Get(k).set(flagShuffleOutput)
		}
	},
}

func TestShares_SmallGraphLatency(t *testing.T) {
	for name, start := range largeJobs {
		for _, saturation := range saturations {
			t.Run(fmt.Sprint(name, "/", saturation), func(t *testing.T) {
				r := newSharedRun(t, 2, 2, saturation)
				start(r)
				for _, client := range []string{"other", "c"} {
					r.runFor(0.53)
					if took := r.wait(r.flat(client, "small"+client, 2, 0.01)); took > 0.23 {
						t.Errorf("two tasks of client %s took %.2f s", client, took)
					}
				}
			})
		}
	}
}

func TestShares_TinyGraphBeforeSmall(t *testing.T) {
	r := newSharedRun(t, 2, 2, 1.1)
	r.do(r.flat("c", "large", 2000, 0.1))
	r.runFor(0.01)
	r.do(r.flat("c", "large", 16, 0.1)) // the last batch of a map
	r.do(r.flat("c", "small", maxSmallTasks, 0.1))

	r.runFor(0.53)
	if took := r.wait(r.flat("c", "tiny", 2, 0.01)); took > 0.23 {
		t.Errorf("two tasks took %.2f s", took)
	}
	if took := r.runUntil(func() bool { return r.done["small"] == maxSmallTasks }); took > 5 ||
		r.m.tasks.Get(jobKey("large", 2000)).state != Queued {
		t.Errorf("after %.2f s, finished %v", took, r.done)
	}
}

func TestShares_SmallGraphPromotesInputs(t *testing.T) {
	for _, saturation := range saturations {
		for _, client := range []string{"c", "other"} {
			r := newSharedRun(t, 2, 2, saturation)
			r.do(chained(r.flat("c", "large", 2000, 0.1), 2))
			r.runFor(0.01)
			head := r.flat(client, "head", 1, 0.01)
			head.Tasks[0].Dependencies = []wire.Key{jobKey("large", 1901)}
			if took := r.wait(head); took > 0.65 { // three steps, each after one other task
				t.Errorf("saturation %v: the graph of client %s took %.2f s", saturation, client, took)
			}
		}
	}
}

func TestShares_Weights(t *testing.T) {
	for _, c := range []struct {
		name                  string
		first, second, weight float64 // task durations, and the second program's weight
		workers, threads      int
		change                func(UpdateGraph) UpdateGraph
	}{
		{"equal", 0.1, 0.1, 1, 2, 2, nil},
		{"heavier", 0.1, 0.1, 3, 2, 2, nil},
		{"lighter", 0.1, 0.1, 0.25, 2, 2, nil},
		{"one thread", 0.1, 0.1, 3, 1, 1, nil},
		{"many threads", 1, 1, 3, 1, 32, nil},
		{"many workers", 1, 1, 3, 30, 1, nil},
		{"shorter", 1, 0.05, 1, 2, 2, nil},
		{"longer", 0.05, 1, 1, 2, 2, nil},
		{"minutes", 100, 100, 3, 2, 4, nil},
		{"pipelined", 0.0009, 0.0009, 3, 2, 2, nil},
		{"long behind pipelined", 0.0009, 0.02, 1, 2, 2, nil},
		{"pipelined behind long", 0.02, 0.0009, 1, 2, 2, nil},
		{"chains", 0.1, 0.1, 3, 2, 2, func(g UpdateGraph) UpdateGraph { return chained(g, 10) }},
		{"runtimes", 0.1, 0.1, 3, 2, 2, func(g UpdateGraph) UpdateGraph {
			for i := range g.Tasks {
				g.Tasks[i].Runtime = map[string]string{"c": pythonRuntime, "other": "go"}[g.Client]
			}
			return g
		}},
	} {
		for _, saturation := range saturations {
			if c.name == "minutes" && math.IsInf(saturation, 1) {
				continue // a backlog of long tasks keeps more than its share
			}

			t.Run(fmt.Sprint(c.name, "/", saturation), func(t *testing.T) {
				r := newSharedRun(t, c.workers, c.threads, saturation)
				r.do(AddClient{ID: "other", Weight: c.weight})

				period := max(60*max(c.first, c.second), 0.5)
				submit := func(client, job string, seconds float64) {
					g := r.flat(client, job, int(2*period*float64(c.workers*c.threads)/seconds), seconds)
					if c.change != nil {
						g = c.change(g)
					}
					r.do(g)
					r.runFor(period / 4)
				}
				submit("c", "first", c.first)
				submit("other", "second", c.second)
				r.checkShare("second", period, c.weight/(1+c.weight))
			})
		}
	}
}

func TestShares_PriorityTakesPrecedence(t *testing.T) {
	for _, saturation := range saturations {
		r := newSharedRun(t, 2, 2, saturation)
		r.do(AddClient{ID: "c", Weight: 100})
		r.do(r.flat("c", "large", 500, 0.1))
		r.runFor(1)

		urgent := r.flat("other", "urgent", 200, 0.1)
		for i := range urgent.Tasks {
			urgent.Tasks[i].Priority = 1
		}

		r.do(urgent)
		r.runFor(0.35)
		clear(r.done)

		r.runFor(4)
		if r.done["large"] > 0 {
			t.Errorf("saturation %v: finished %v", saturation, r.done)
		}
	}
}

func TestShares_LargeJobsInOrder(t *testing.T) {
	r := newSharedRun(t, 1, 1, 1.1)
	var want []wire.Key
	submit := func(g UpdateGraph) {
		r.do(g)
		want = append(want, g.Keys...)
	}
	for range 600 {
		submit(r.flat("c", "loop", 1, 0.1))
	}

	for _, job := range []string{"first", "second"} {
		r.runFor(1)
		submit(r.flat("c", job, maxSmallTasks+1, 0.1))
	}

	r.runFor(1)
	for _, n := range []int{64, 128, 256, 16} { // a Go map, whose first and last batches are small
		submit(r.flat("c", "batches", n, 0.1))
		r.now += time.Microsecond
	}

	r.runUntil(func() bool { return len(r.order) == len(want) })
	sentEarly := func(k wire.Key) bool { return k == jobKey("batches", 0) || k == jobKey("batches", 1) }
	r.order = slices.DeleteFunc(r.order, sentEarly)

	want = slices.DeleteFunc(want, sentEarly)
	if !slices.Equal(r.order, want) {
		t.Errorf("ran %v", names(r.order))
	}
}

// The tasks of two programs alternate on the workers, but each graph keeps its order and locality.
func TestShares_PreserveMemoryAndLocality(t *testing.T) {
	run := func(clients ...string) (results, transfers int) {
		r := newSharedRun(t, 4, 2, 1.1)
		for _, client := range clients {
			g := r.flat(client, "job"+client, 1800, 0.1)
			g.Keys = nil

			for i := 8; i < len(g.Tasks); i += 9 {
				for _, d := range g.Tasks[i-8 : i] {
					g.Tasks[i].Dependencies = append(g.Tasks[i].Dependencies, d.Key)
				}
				g.Keys = append(g.Keys, g.Tasks[i].Key)
			}
			r.do(g)
		}

		r.runUntil(func() bool { return len(r.order) == 1800*len(clients) })
		return r.maxResults, r.transfers
	}

	results, transfers := run("c")
	if both, moved := run("c", "other"); both > 3*results || moved > 2*1600/10 { // a tenth of the inputs
		t.Errorf("%d results on a worker and %d transfers; one program alone has %d and %d", both, moved, results, transfers)
	}
}

func TestShares_LargeGraphNotStarved(t *testing.T) {
	for name, clientOf := range map[string]func(int) string{
		"one program":  func(int) string { return "c" },
		"new programs": func(i int) string { return fmt.Sprint("client-", i) },
	} {
		r := newSharedRun(t, 2, 2, 1.1)
		r.do(r.flat("c", "large", 3000, 0.1))
		r.runFor(1)
		submitted := 0
		count := r.finished

		submit := func() {
			submitted++
			r.m.shareOf("c").lastLarge = 0 // as if after a pause
			r.do(r.flat(clientOf(submitted), "small", 1, 0.1))
		}
		r.finished = func(k wire.Key) {
			count(k)
			if k.Prefix() == "small" {
				submit()
			}
		}

		for range 12 {
			submit()
		}

		clear(r.done)
		r.runFor(20)
		if r.done["large"] < map[string]int{"one program": 250, "new programs": 800 / 13 / 2}[name] || r.done["small"] < 350 {
			t.Errorf("%s: finished %v", name, r.done)
		}
	}
}

func TestShares_NestedGraphsGainNothing(t *testing.T) {
	r := newSharedRun(t, 2, 2, 1.1)
	r.do(r.flat("c", "parent", 1000, 0.1))
	r.do(r.flat("other", "second", 1000, 0.1))

	for i := range 10 {
		g := r.flat(fmt.Sprint("task-client-", i), "nested", 50, 0.1)
		g.SubmittingTask = jobKey("parent", 0)
		r.do(g)
	}

	r.runFor(1)
	r.checkShare("second", 10, 0.5)
	if r.done["parent"] > 0 {
		t.Errorf("nested tasks did not run first: finished %v", r.done)
	}
}

func TestShares_FireAndForget(t *testing.T) {
	r := newSharedRun(t, 2, 2, 1.1)
	r.do(r.flat("c", "first", 500, 0.1))
	r.do(AddClient{ID: "other", Weight: 3})

	g := r.flat("other", "second", 400, 0.1)
	r.do(g)
	r.do(ClientDesiresKeys{Client: fireAndForget, Keys: g.Keys})
	r.do(RemoveClient{ID: "other"})
	r.checkShare("second", 10, 0.75)

	r.do(RemoveClient{ID: "c"})
	r.runFor(10)
	if len(r.m.placement.shares.list) > 0 {
		t.Errorf("%d shares are left", len(r.m.placement.shares.list))
	}
}

func TestShares_RecoveredTasks(t *testing.T) {
	s := newScript(t)
	saved := new(record.State)
	s.do(Recover{State: saved, Epoch: 1})
	s.do(AddClient{ID: "c", Weight: 3})
	s.submit("a", "a")
	nested := graph("b", "b")
	nested.Client = "task-client"
	nested.SubmittingTask = ks("a")[0]
	s.do(nested)
	s.do(ClientDesiresKeys{Client: fireAndForget, Keys: ks("a", "b")})
	s.do(RemoveClient{ID: "c"})
	saved.Apply(s.m.TakeRecords()...)

	s = newScript(t)
	s.do(Recover{State: saved, Epoch: 2})
	for _, k := range ks("a", "b") {
		if share := s.m.tasks.Get(k).lane.share; share.client != "c" || share.weight != 3 {
			t.Errorf("%v belongs to %s with weight %v", k, share.client, share.weight)
		}
	}
}

func TestExplain_CompetingPrograms(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.do(AddClient{ID: "c", Program: "nightly", Weight: 3})
	s.many("x", 5)
	g := graph("y z", "y", "z")
	g.Client = "notebook"

	s.do(g)
	s.contains(strings.Join(s.m.Explain(ks("z")[0]), "\n"),
		"z is waiting for threads used by nightly (weight 3), which has 1 task running or waiting there and 4 queued",
		"z belongs to notebook (weight 1)")
}

// BenchmarkManyPrograms runs no-op tasks. The cost per task must grow only slightly with the
// number of clients.
func BenchmarkManyPrograms(b *testing.B) {
	for _, clients := range []int{1, 2, 100, 10_000} {
		b.Run(fmt.Sprint("clients=", clients), func(b *testing.B) {
			const n = 100_000
			for b.Loop() {
				b.StopTimer()
				r := newNoopRun(n)
				b.StartTimer()

				all := r.graph
				each := n / clients
				for i := range clients {
					r.graph = UpdateGraph{
						Client: fmt.Sprint("c", i),
						Tasks:  all.Tasks[i*each : (i+1)*each],
						Keys:   all.Keys[i*each : (i+1)*each],
					}

					if i < clients-1 {
						r.apply(r.graph)
					}
				}

				r.run()
			}

			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/n, "ns/task")
			b.ReportMetric(0, "ns/op")
		})
	}
}
