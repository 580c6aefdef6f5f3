package state

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// centralMakespan returns how long the tasks take if each thread takes the next one when it is free.
func centralMakespan(durations []float64, threads int) float64 {
	busyUntil := make([]float64, threads)
	for _, d := range durations {
		busyUntil[slices.Index(busyUntil, slices.Min(busyUntil))] += d
	}
	return slices.Max(busyUntil)
}

func TestSteal_MakespanOfCentralQueue(t *testing.T) {
	hidden := func(seconds float64) func(*rand.Rand, int) []float64 {
		return func(random *rand.Rand, threads int) []float64 {
			durations := slices.Repeat([]float64{1e-5}, 10_000)
			for _, i := range random.Perm(len(durations))[:threads] {
				durations[i] = seconds
			}
			return durations
		}
	}

	skewed := func(random *rand.Rand, threads int) []float64 {
		durations := make([]float64, 10*threads)
		for i := range durations {
			durations[i] = math.Exp(random.NormFloat64())
		}
		return durations
	}

	for _, c := range []struct {
		name             string
		workers, threads int
		durations        func(*rand.Rand, int) []float64
	}{
		{"hidden 3 s", 96, 1, hidden(3)},
		{"hidden 3 s, four threads", 24, 4, hidden(3)},
		{"hidden 3 s, two workers", 2, 48, hidden(3)},
		{"hidden 60 s", 200, 1, hidden(60)},
		{"skewed", 1000, 1, skewed},
	} {
		t.Run(c.name, func(t *testing.T) {
			durations := c.durations(rand.New(rand.NewPCG(1, 2)), c.workers*c.threads)
			w := workload{dependencies: make([][]int, len(durations))}
			byKey := map[wire.Key]float64{}
			for i, d := range durations {
				w.wanted = append(w.wanted, i)
				byKey[taskKey(i)] = d
			}

			r := newClusterRun(t, w, c.workers, c.threads)
			r.secondsOf = func(k wire.Key) float64 { return byKey[k] }

			took := r.run().Seconds()
			central := centralMakespan(durations, c.workers*c.threads)
			t.Logf("%.2f s, and %.2f s with one queue", took, central)
			if took > 1.1*central {
				t.Error("more than 10% slower than one queue")
			}
		})
	}
}

func TestSteal_FanOutThatBecameSlow(t *testing.T) {
	const tasks, seconds = 16, 0.5

	// The first task is instant, and the others have its prefix and read its large result.
	w := workload{dependencies: [][]int{nil}}
	for i := range tasks {
		w.dependencies = append(w.dependencies, []int{0})
		w.wanted = append(w.wanted, i+1)
	}

	r := newClusterRun(t, w, 0, 0)
	for i := range 4 {
		r.join(AddWorker{Address: fmt.Sprint("w", i), Host: "h", NThreads: 1})
	}
	r.nbytesOf = func(wire.Key) int64 { return 10e6 }
	r.secondsOf = func(k wire.Key) float64 {
		if k == taskKey(0) {
			return 1e-5
		}
		return seconds
	}

	// They move in rounds of stealing, which charge each of them for the transfer.
	if took := r.run().Seconds(); took > 0.6*tasks*seconds {
		t.Errorf("four workers took %.1f s for %.1f s of work", took, tasks*seconds)
	}
}

func TestSteal_LeavesBacklogThatAdvances(t *testing.T) {
	w := workload{dependencies: make([][]int, 5000), seconds: 5e-4}
	for i := range w.dependencies {
		w.wanted = append(w.wanted, i)
	}

	r := newClusterRun(t, w, 4, 1)
	r.restrict = func(i int, d *wire.TaskDef) {
		d.Workers = []string{fmt.Sprint("w", i%2)}
		d.AllowOther = true
	}

	r.run()
	if r.steals > 0 {
		t.Errorf("%d tasks were stolen", r.steals)
	}
}

func TestSteal_OverdueBacklogFillsAllIdleThreads(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkStealingInterval = time.Hour })
	s.wait(time.Millisecond)
	s.do(AddWorker{Address: "w", NThreads: 1, Status: statusRunning})

	for i := range 20 {
		key := fmt.Sprint("x-", i)
		s.submit(key, key)
		s.timed("w", key, 10*time.Microsecond)
	}

	s.submit("x-100", "x-100")
	for i := range 5 {
		s.data(fmt.Sprint("in", i), "w", 2*minLocalBytes)
		s.submit(fmt.Sprint("x-", 101+i), fmt.Sprintf("x-%d<-in%d", 101+i, i))
	}

	s.do(AddWorker{Address: "v", NThreads: 4, Status: statusRunning})
	s.wait(time.Second)
	if n := s.m.StealingStats().InFlight; n != 4 {
		t.Errorf("%d tasks were recalled for 4 idle threads", n)
	}
}

func TestActor_SpreadsToOverdueWorker(t *testing.T) {
	s := newScript(t, func(c *Config) {
		c.WorkStealingInterval = time.Hour
		c.WorkerSaturation = 1.1
	})
	s.wait(time.Millisecond)
	s.join("w")
	s.submit("x-0", "x-0")
	s.timed("w", "x-0", 10*time.Microsecond)

	s.submit("x-1 x-2", "x-1", "x-2")
	s.join("v")
	s.wait(time.Second)
	s.yields("w", "x-2", "ready")
	s.finish("v", "x-2")

	s.submit("a b", actorDef("a"), actorDef("b"))
	if s.m.Actors("v") != 1 || s.m.Actors("w") != 1 {
		t.Errorf("%d actors on the idle worker and %d on the overdue one", s.m.Actors("v"), s.m.Actors("w"))
	}
}

// A worker calls all tasks of a group "executing", although its program host may return them unstarted.
func TestSteal_AsksAgainAfterRefusedRecall(t *testing.T) {
	s := newScript(t)
	s.wait(time.Millisecond)
	s.join("w")
	s.submit("x-0", "x-0")
	s.timed("w", "x-0", 10*time.Microsecond)

	s.submit("x-1 x-2", "x-1", "x-2")
	s.join("v")
	s.wait(100 * time.Millisecond)
	s.yields("w", "x-2", "executing")
	s.skip()

	s.do(Heartbeat{Address: "w", Executing: []KeyDuration{{Key: wire.StrKey("x-1"), Seconds: 5}, {Key: wire.StrKey("x-2")}}})
	s.wait(5 * time.Second)
	if s.countSaid("give up x-2") == 0 {
		t.Errorf("x-2 stays behind the long task: %q", s.lines)
	}
}

// Asking for the running task would use up the worker's surplus in every round.
func TestSteal_PassesOverRunningTask(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkerSaturation = 1.1 })
	s.wait(time.Millisecond)
	s.join("w")
	s.submit("x-0", "x-0")
	s.timed("w", "x-0", time.Second)

	s.data("in", "w", 100)
	s.submit("x-1", "x-1")
	s.submit("y", "y<-in")
	s.do(Heartbeat{Address: "w", Executing: []KeyDuration{{Key: wire.StrKey("x-1"), Seconds: 5}}})

	s.join("v")
	s.wait(5 * time.Second)
	if s.countSaid("give up y") == 0 {
		t.Errorf("y stays behind the long task: %q", s.lines)
	}
}

func TestSteal_TasksSentAheadReturnWithoutStealing(t *testing.T) {
	s := newScript(t, func(c *Config) {
		c.WorkStealing = false
		c.WorkerSaturation = 1.1
	})
	s.wait(time.Millisecond)
	s.join("w")
	for i := range 20 {
		key := fmt.Sprint("x-", i)
		s.submit(key, key)
		s.timed("w", key, 10*time.Microsecond)
	}

	for i := range 6 {
		key := fmt.Sprint("x-", 100+i)
		s.submit(key, key)
	}
	s.join("v")
	s.wait(time.Second)

	// Dask would have sent the first two, and would leave them there.
	if n := s.m.StealingStats().InFlight; n != 4 || s.requested["x-101"] != nil {
		t.Errorf("%d tasks were recalled: %v", n, s.requested)
	}

	for i := range 4 { // they are in a group
		s.yields("w", fmt.Sprint("x-", 102+i), "executing")
	}
	s.wait(time.Second)
	if n := s.m.StealingStats().InFlight; n != 4 {
		t.Errorf("%d tasks were recalled again", n)
	}
}

func TestSteal_PreferredWorkerKeepsItsTasksWithoutStealing(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkStealing = false })
	s.wait(time.Millisecond)
	s.join("w", "v")
	s.submit("x-0", "x-0")
	s.timed(s.where("x-0"), "x-0", 10*time.Microsecond)

	g := graph("x-1 x-2 x-3", "x-1", "x-2", "x-3")
	for i := range g.Tasks {
		g.Tasks[i].Workers = []string{"w"}
		g.Tasks[i].AllowOther = true
	}
	s.do(g)
	s.wait(time.Second)
	if n := s.m.StealingStats().InFlight; n != 0 {
		t.Errorf("%d tasks were recalled", n)
	}
}
