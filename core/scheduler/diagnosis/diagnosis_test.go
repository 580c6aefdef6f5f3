package diagnosis

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// lastWorker applies change to the fourth worker.
func lastWorker(change func(w *worker)) func(int, *worker) {
	return func(i int, w *worker) {
		if i == 3 {
			change(w)
		}
	}
}

func TestDiagnosis_HealthyCluster(t *testing.T) {
	c := newCluster(t, 4, lastWorker(func(w *worker) { w.clockAhead = 3600 }))
	if reasons := Latest(c.m, c.now).Finish().Reasons; len(reasons) > 0 {
		t.Errorf("before the first task: %v", reasons)
	}

	c.submit("load", 400, work{seconds: 0.1, bytes: 1 << 20})
	c.submit("train", 400, work{seconds: 0.9, bytes: 1 << 10})
	c.wait(30)
	c.expectOnly()
	c.says("most-time", "train tasks take the most time: 83%", "averaging 900ms")
	c.says("most-memory", "load results use the most memory: 400 MiB, or 100%")
	c.says("all-busy", "tasks waiting for a free thread")
	c.expectAbsent("ended")
	c.wait(600)
	c.expectOnly()
	c.expectAbsent("all-busy")
	c.says("most-time", "train tasks take the most time: 90%", "400 runs")
	c.says("ended", "work that finished 9m")
}

func TestDiagnosis_IgnoresSmallResults(t *testing.T) {
	c := newCluster(t, 1)
	c.submit("inc", 10, work{seconds: 0.1, bytes: 28})
	c.expectAbsent("most-time")
	c.wait(5)
	c.expectAbsent("most-memory")
}

func TestSlowWorker_ReportsCause(t *testing.T) {
	for name, test := range map[string]struct {
		change func(w *worker)
		others float64 // cores per task on the other workers
		reason string
	}{
		"shared machine":  {func(w *worker) { w.cores = 0.2 }, 1, "its tasks get 20% of a CPU core each"},
		"slow processor":  {func(*worker) {}, 1, "its CPU is slower"},
		"slow network":    {func(w *worker) { w.cores = 0.01 }, 0.05, "so they are probably waiting"},
		"short of memory": {func(w *worker) { w.metrics.Memory = 900 << 20 }, 1, "it is low on memory"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 4, func(_ int, w *worker) { w.cores = test.others },
				lastWorker(func(w *worker) { w.slowdown = 5 }), lastWorker(test.change))
			c.submit("load", 100, work{seconds: 0.05})
			c.submit("features", 2000, work{seconds: 0.2})
			c.wait(40)

			r := c.says("slow-worker", "worker w3 takes 5.0 times as long as the others for the same task prefixes (features: typically 1s instead of 200ms)",
				test.reason)
			if r.Level != status.Problem ||
				!slices.Contains(r.Parts, status.Part{Text: "w3", Page: "info/worker/tcp:%2F%2Fw3.html"}) {
				t.Errorf("%+v", r)
			}

			c.wait(3600)
			if r := c.says("slow-worker", "w3"); r.Level != status.Slow {
				t.Errorf("long after the work it is still a %s", r.Level)
			}
		})
	}
}

func TestSlowWorker_IgnoresLargerTasks(t *testing.T) {
	c := newCluster(t, 2)
	c.submit("sort", 100, work{seconds: 0.2, bytes: 1 << 20, on: "w0"})
	c.submit("sort", 20, work{seconds: 1, bytes: 5 << 20, on: "w1"})
	c.wait(15)
	c.expectAbsent("slow-worker")
	c.says("uneven-tasks", "worker w1", "its tasks are larger, producing results 5.0 times the size")
}

func TestSlowWorker_Recovered(t *testing.T) {
	c := newCluster(t, 4, lastWorker(func(w *worker) { w.slowdown = 5 }))
	c.submit("step", 5000, work{seconds: 0.5})
	c.wait(240)
	c.workers[3].slowdown = 1
	c.wait(25)
	if r := c.says("slow-worker", "worker w3 took", "but its latest runs were as fast as theirs"); r.Level != status.Slow {
		t.Errorf("level %s", r.Level)
	}
}

func TestIdle_ExcludesGraphReading(t *testing.T) {
	c := newCluster(t, 2)
	c.submit("first", 4, work{seconds: 1})
	c.wait(60)
	c.says("ended")
	c.apply(state.ReadingGraph{Start: c.now})
	c.wait(10)
	c.expectAbsent("ended")
	c.says("reading-now", "the scheduler is reading and building 1 graph, for 10s so far")
	c.says("graph-reading", "100% of thread time")
}

func TestSlowWorker_IgnoresSlowerPrefixes(t *testing.T) {
	c := newCluster(t, 4)
	c.submit("train", 20, work{seconds: 2, on: "w3"})
	c.submit("load", 1000, work{seconds: 0.1})
	c.wait(60)
	c.expectAbsent("slow-worker")
}

func TestSlowWorker_IgnoresNoise(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 1))
		c := newCluster(t, 20)
		for range 50 + 20*seed {
			c.submit("search", 1, work{seconds: 0.3 * math.Exp(1.2*random.NormFloat64())})
		}

		for range 5 {
			c.wait(3)
			c.expectAbsent("slow-worker")
		}
	}
}

func TestSlowWorker_MixedDurations(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	c := newCluster(t, 4, lastWorker(func(w *worker) { w.slowdown = 5 }))
	for range 1000 {
		c.submit("search", 1, work{seconds: 0.1 * math.Exp(random.NormFloat64())})
	}
	c.wait(25)
	c.says("slow-worker", "worker w3")
}

func TestFewTasks_SingleTask(t *testing.T) {
	c := newCluster(t, 4)
	parts := c.submit("load", 160, work{seconds: 1})
	model := c.submit("train", 1, work{seconds: 600}, parts...)
	c.submit("predict", 8, work{seconds: 1}, model...)
	c.wait(19)
	c.expectOnly()
	c.wait(13)
	c.says("few-tasks", "32% of thread time in the last 32s is idle because a single train task is running alone; train-160 has been running for 12s on worker w")
	c.expectOnly("few-tasks")
}

func TestFewTasks_ReportsStragglerEarly(t *testing.T) {
	c := newCluster(t, 4)
	c.submit("merge", 1, work{seconds: 600}, c.submit("load", 1600, work{seconds: 1})...)
	c.wait(215)
	c.says("few-tasks", "in the last 15s is idle because a single merge task is running alone")
}

func TestFewTasks_LowParallelism(t *testing.T) {
	c := newCluster(t, 4)
	c.submit("fit", 3, work{seconds: 20})
	c.wait(100)
	c.says("few-tasks", "only about 3 tasks run at a time, mostly fit")
}

func TestIdle_ExcludesLongTasks(t *testing.T) {
	c := newCluster(t, 4)
	c.submit("fit", 8, work{seconds: 3600})
	c.wait(100)
	c.expectOnly()
	c.says("most-time", "fit tasks take the most time: 100%")
}

func TestMemory_Spilling(t *testing.T) {
	for _, spills := range []bool{false, true} {
		c := newCluster(t, 2, func(_ int, w *worker) {
			if spills {
				w.diskSeconds = 0.5
				w.metrics.SpilledDisk = 1 << 20
				w.metrics.SpilledMem = 175 << 20
			}
		})
		c.submit("sum", 40, work{seconds: 0.5}, c.submit("snapshot", 40, work{seconds: 0.01, bytes: 25 << 20})...)
		c.wait(60)

		if !spills {
			c.expectOnly()
			continue
		}

		c.says("spilling", "350 MiB of results spilled to disk on 2 workers due to memory pressure; disk I/O takes 50%")
		c.says("most-memory", "snapshot results")
	}
}

func TestMemory_Unmanaged(t *testing.T) {
	c := newCluster(t, 4, func(_ int, w *worker) { w.metrics.Memory = 100 << 20 })
	c.wait(60)
	c.expectOnly()
	c.workers[3].metrics.Memory = 768 << 20
	c.wait(10)
	c.expectOnly() // a task may need it briefly
	c.wait(60)
	c.says("unmanaged-memory", "worker w3 has 768 MiB of unmanaged memory (75% of its limit)")
}

func TestTransfers_DominatePrefix(t *testing.T) {
	for _, seconds := range []float64{0.001, 1} {
		c := newCluster(t, 2, func(_ int, w *worker) { w.fetchSeconds = seconds })
		for range 2 { // one chain per worker thread, alternating between workers
			for first := range 2 {
				input := c.submit("load", 1, work{bytes: 100 << 20, on: c.workers[first].Name})
				for i := range 20 {
					input = c.submit("rotate", 1, work{seconds: 1, bytes: 100 << 20, on: c.workers[(first+i+1)%2].Name}, input...)
				}
			}
		}

		c.wait(100)
		if seconds < 1 {
			c.expectOnly()
			continue
		}

		c.says("transfers", "% of thread time is spent waiting for transfers between workers, probably 95% of it for rotate results (100 MiB on average)")
		if r, _ := c.reason("transfers"); r.Text < "45" || r.Text > "52" {
			t.Errorf("half of the time is transfers: %s", r.Text)
		}
		c.expectOnly("transfers")
	}
}

func TestResources_Missing(t *testing.T) {
	gpu := work{seconds: 1, resources: wire.Resources{"GPU": 1}}
	c := newCluster(t, 2)
	c.submit("render", 3, gpu)
	c.wait(10)
	c.says("no-worker-fits", "3 tasks cannot run on any connected worker: "+
		"tasks such as render need the resource GPU >= 1, and no worker has the required resources")
	c.expectOnly("no-worker-fits")

	c = newCluster(t, 2, func(_ int, w *worker) { w.Resources = wire.Resources{"GPU": 2} })
	c.submit("render", 100, gpu)
	c.wait(10)
	c.expectOnly()
}

func TestEnvironments_NamesWaitingProgram(t *testing.T) {
	for binding, want := range map[string][]string{"mine": nil, "other": {status.WaitingForEnvironment}} {
		c := newCluster(t, 1, func(_ int, w *worker) {
			w.Capabilities.Environments = true
			w.Binding = binding
		})
		c.apply(state.AddClient{ID: c.client, Program: "main.py", Python: wire.PythonProgram{Environment: "mine"}})
		c.submit("render", 20, work{seconds: 1})
		c.wait(5)

		c.expectOnly(want...)
		if want != nil {
			c.says(status.WaitingForEnvironment, "20 tasks of main.py")
			c.says(status.WaitingForEnvironment, "worker w0 cannot switch to it because it has no nanny")
		}
	}
}

func TestResources_InUse(t *testing.T) {
	c := newCluster(t, 4, lastWorker(func(w *worker) { w.Resources = wire.Resources{"GPU": 1} }))
	c.submit("render", 100, work{seconds: 1, resources: wire.Resources{"GPU": 1}})
	c.wait(10)
	c.says("restricted-tasks", "tasks such as render wait for the resource GPU >= 1")
	c.expectOnly("restricted-tasks")
}

func TestSlowClient_Detected(t *testing.T) {
	for name, test := range map[string]struct {
		every, seconds float64
		says           string
	}{
		"between short tasks":    {0.5, 0.05, "at 2 tasks per second"},
		"waits for each result":  {1.01, 1, "tasks per second"},
		"as fast as the workers": {0.1, 0.8, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 4)
			c.every(test.every, func() { c.submit("score", 1, work{seconds: test.seconds}) })
			c.wait(60.6)

			if test.says == "" {
				c.expectOnly()
				return
			}

			c.says("slow-client", "is idle, probably because the client is submitting slowly", test.says)
			c.expectOnly("slow-client")
		})
	}
}

func TestSlowClient_IgnoresBatchLimit(t *testing.T) {
	c := newCluster(t, 2, func(_ int, w *worker) { w.Capabilities.RunsBatches = true })
	for i := range 20 {
		key := wire.StrKey(fmt.Sprint("scans#3-", i))
		c.work[key] = work{seconds: 1}

		c.apply(state.AddBatchTasks{
			Client: "batch-3",
			Batch:  "scans",
			Limit:  1,
			Items:  []*wire.BatchItem{{Attempt: 1}},
			Tasks:  []wire.TaskDef{{Key: key, RunSpec: wire.StringOpaque("spec")}},
		})
		c.wait(1)
	}

	c.says("batch-limit", "is idle because --limit lets scans#3 run only 1 task at a time")
	c.expectOnly()
}

func TestSlowClient_IgnoresGapBetweenJobs(t *testing.T) {
	c := newCluster(t, 4)
	for _, prefix := range []string{"first", "second", "third", "fourth"} {
		c.submit(prefix, 80, work{seconds: 1})
		c.wait(70)
	}
	c.expectOnly()
	c.says("most-time", "fourth tasks take the most time: 100%")
}

func TestDiagnosis_ShortTasks(t *testing.T) {
	for seconds, short := range map[float64]bool{0.003: true, 0.3: false} {
		c := newCluster(t, 1)
		c.latency = 0.01
		c.submit("inc", 5000, work{seconds: seconds})
		c.wait(10)

		if !short {
			c.expectOnly()
			continue
		}
		c.says("short-tasks", "is lost between tasks, probably because inc tasks take only 3ms on average")
	}
}

func TestDiagnosis_SlowStarts(t *testing.T) {
	c := newCluster(t, 2)
	c.latency = 0.5
	c.submit("score", 5000, work{seconds: 0.2})
	c.wait(60)
	c.says("slow-starts", "is lost between tasks, 2", "ms per task")
	c.expectOnly("slow-starts")
}

func TestDeaths_ReportedForTenMinutes(t *testing.T) {
	c := newCluster(t, 4)
	c.submit("load", 8, work{seconds: 20})
	c.wait(5)
	c.workers[2].dead = true
	c.workers[3].dead = true
	c.apply(state.RemoveWorker{Address: "tcp://w2", Expected: true, Reason: "retired"})
	c.expectAbsent("deaths")
	c.apply(state.RemoveWorker{Address: "tcp://w3", Reason: "connection closed"})
	c.apply(state.WorkerExit{Address: "tcp://w3", Signal: "killed", OOM: true})
	c.wait(120)
	c.says("deaths", "1 process died in the last 10 minutes; most recently, 2m0s ago: "+
		"worker w3 died while processing load: terminated by signal SIGKILL, out of memory")
	c.wait(500)
	c.expectAbsent("deaths")
}

func TestFailures_NamesLatestError(t *testing.T) {
	c := newCluster(t, 1)
	c.submit("fetch", 4, work{seconds: 0.1, error: "no license"})
	c.wait(5)
	c.submit("parse", 1, work{seconds: 0.1, error: "no device"})
	c.wait(5)
	c.says("failures", "fetch tasks failed 4 times with: no license (and 1 other error, most recently: no device)")
}

func TestFailures_Redacted(t *testing.T) {
	c := newCluster(t, 1)
	c.submit("fetch", 4, work{seconds: 0.1, error: "no answer from redis://me:swordfish@store", retries: 2})
	c.submit("parse", 1, work{seconds: 0.1, error: "empty"})
	c.wait(5)
	c.says("failures", "fetch tasks failed 12 times, most recently with: no answer from redis://me:<redacted>@store (and 1 other error)")
	c.wait(700)
	c.expectAbsent("failures")
	c.submit("parse", 1, work{seconds: 0.1, error: "empty"})
	c.wait(1)
	c.says("failures", "parse tasks failed 2 times in the last 11m4")
}

func TestFailures_RetriedOnesComeLast(t *testing.T) {
	c := newCluster(t, 1)
	c.submit("fetch", 1, work{seconds: 0.1, error: "busy", retries: 9})
	c.submit("parse", 2, work{seconds: 0.1, error: "empty"})
	c.wait(5)
	c.says("failures", "parse tasks failed 2 times")
}

func TestDiagnosis_ReportTimeRange(t *testing.T) {
	c := newCluster(t, 4, lastWorker(func(w *worker) { w.slowdown = 5 }))
	c.submit("before", 400, work{seconds: 0.1})
	c.wait(12)
	c.workers[3].slowdown = 1

	since := c.now.Add(-time.Millisecond)
	c.apply(state.StartReport{})
	c.submit("measured", 80, work{seconds: 0.5})
	c.wait(10)

	reasons := Since(c.m, since, c.now).Finish().Reasons
	if len(reasons) != 1 || reasons[0].Text != "measured tasks take the most time: 100% of all compute time, over 80 runs averaging 500ms" {
		t.Errorf("%+v", reasons)
	}
}

func TestDiagnosis_LatestWorkOnly(t *testing.T) {
	work := history.Step{End: 1, Runs: 1}
	gap := history.Step{End: 1}
	pause := history.Step{End: pauseSeconds}
	for name, c := range map[string]struct {
		steps []history.Step
		want  int
	}{
		"no work":        {[]history.Step{gap, pause}, 0},
		"leading gap":    {[]history.Step{gap, work}, 1},
		"short gap":      {[]history.Step{work, gap, work}, 3},
		"pause":          {[]history.Step{work, pause, work, work}, 2},
		"trailing pause": {[]history.Step{work, pause, work, work, pause}, 3},
	} {
		if got := len(afterLastPause(c.steps)); got != c.want {
			t.Errorf("%s: %d steps remain, want %d", name, got, c.want)
		}
	}
}
