package state

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// scanCase is an activity whose cost per worker must not grow with the cluster.
type scanCase struct {
	worker func(i int, w *AddWorker) // changes the default, if set
	run    func(t *testing.T, r *clusterRun)
}

// runsTasks returns an activity that runs six tasks per worker.
func runsTasks(restrict func(i, workers int, d *wire.TaskDef)) func(*testing.T, *clusterRun) {
	return func(_ *testing.T, r *clusterRun) {
		workers := len(r.workers)
		r.dependencies = make([][]int, 6*workers)
		for i := range r.dependencies {
			r.wanted = append(r.wanted, i)
		}

		r.restrict = func(i int, d *wire.TaskDef) { restrict(i, workers, d) }
		r.run()
	}
}

func needs(resources wire.Resources) func(*testing.T, *clusterRun) {
	return runsTasks(func(_, _ int, d *wire.TaskDef) { d.Resources = resources })
}

// removesHalf returns an activity that removes half of the workers while each has tasks that name it.
func removesHalf(remove func(address string) Event) func(*testing.T, *clusterRun) {
	return func(_ *testing.T, r *clusterRun) {
		g := UpdateGraph{Client: "c"}
		for i := range 6 * len(r.workers) {
			d := wire.TaskDef{Key: taskKey(i), RunSpec: wire.StringOpaque("f"), Workers: []string{fmt.Sprint("w", i/6)}}
			g.Tasks = append(g.Tasks, d)
			g.Keys = append(g.Keys, d.Key)
		}
		r.do(g)

		for i := range len(r.workers) / 2 {
			r.do(remove(fmt.Sprint("w", 2*i)))
		}
		r.do(Tick{})
	}
}

func everyOtherHasGPU(i int, w *AddWorker) {
	if i%2 == 0 {
		w.Resources = map[string]float64{"GPU": 1}
	}
}

func variedMemory(i int) float64 { return float64(1<<30 + i*2654435761%(15<<30)) }

var scanCases = map[string]scanCase{
	"plain":    {run: needs(nil)},
	"resource": {worker: everyOtherHasGPU, run: needs(wire.Resources{"GPU": 1})},
	"threads":  {run: needs(wire.Resources{wire.ThreadsResource: 2})},
	"memory":   {run: needs(wire.Resources{wire.MemoryResource: 10 << 30})},
	"time limit": {
		worker: func(i int, w *AddWorker) { w.TimeLeft = time.Duration(1+i%2*10) * time.Hour },
		run:    needs(wire.Resources{SecondsResource: 7200}),
	},
	"runtime": {
		worker: func(i int, w *AddWorker) { w.Runtimes = [][]string{{"go"}, {"python"}}[i%2] },
		run:    needs(nil),
	},
	"environment": {
		worker: func(i int, w *AddWorker) {
			w.Capabilities.Environments = true
			w.Binding = []string{wire.OwnEnvironment, strings.Repeat("a", 64)}[i%2]
		},
		run: needs(nil),
	},
	"different amounts of memory": {run: runsTasks(func(i, _ int, d *wire.TaskDef) {
		d.Resources = wire.Resources{wire.MemoryResource: variedMemory(i)}
	})},
	"resource and memory": {worker: everyOtherHasGPU, run: runsTasks(func(i, _ int, d *wire.TaskDef) {
		d.Resources = wire.Resources{"GPU": 0.25, wire.MemoryResource: variedMemory(i)}
	})},
	"two resources": {
		worker: func(i int, w *AddWorker) {
			w.Resources = []map[string]float64{{"GPU": 1}, {"SSD": 1}, {"GPU": 1, "SSD": 1}}[i%3]
		},
		run: needs(wire.Resources{"GPU": 1, "SSD": 1}),
	},
	"named worker": {run: runsTasks(func(i, workers int, d *wire.TaskDef) {
		d.Workers = []string{fmt.Sprint("w", i%(workers/2))}
	})},
	"named host": {run: runsTasks(func(i, workers int, d *wire.TaskDef) {
		d.Workers = []string{fmt.Sprint("h", i%(workers/8))}
	})},
	"preferred worker": {run: runsTasks(func(i, workers int, d *wire.TaskDef) {
		d.Workers = []string{fmt.Sprint("w", i%(workers/2))}
		d.AllowOther = true
	})},
	"shared input": {run: runsTasks(func(i, _ int, d *wire.TaskDef) {
		if i > 0 {
			d.Dependencies = []wire.Key{taskKey(0)}
		}
	})},
	"joins": {run: func(_ *testing.T, r *clusterRun) {
		for i := range len(r.workers) {
			r.join(AddWorker{Address: fmt.Sprint("new", i), NThreads: 2})
		}
	}},
	"losses": {run: removesHalf(func(address string) Event { return RemoveWorker{Address: address} })},
	"heartbeats and ticks": {run: func(_ *testing.T, r *clusterRun) {
		for address := range r.workers {
			r.do(Heartbeat{Address: address})
		}
		for range 8 {
			r.now += tickInterval
			r.do(Tick{})
		}
	}},
}

// scanEnv selects what TestScans_CostPerWorker does in the instrumented binary.
const scanEnv = "GDASK_TEST_SCAN"

// The coverage tool counts every statement that this package executes, so a new scan of the
// workers fails here wherever it is, and however noisy the machine.
func TestScans_CostPerWorker(t *testing.T) {
	if request := os.Getenv(scanEnv); request != "" {
		runScanCase(t, request)
		return
	}
	if testing.Short() {
		return
	}

	binary := filepath.Join(t.TempDir(), "state.test")
	out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-covermode=count", "-o", binary).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	perWorker := func(t *testing.T, name string, workers int) float64 {
		all := countStatements(t, binary, fmt.Sprintf("%q %d true", name, workers))
		setup := countStatements(t, binary, fmt.Sprintf("%q %d false", name, workers))
		return float64(all-setup) / float64(workers)
	}

	for _, name := range slices.Sorted(maps.Keys(scanCases)) {
		t.Run(name, func(t *testing.T) {
			small := perWorker(t, name, 125)
			large := perWorker(t, name, 1000)
			t.Logf("%.0f statements per worker among 125, and %.0f among 1,000", small, large)
			if large > 1.5*small {
				t.Error("the cost grows with the cluster")
			}
		})
	}
}

func runScanCase(t *testing.T, request string) {
	var name string
	var workers int
	var runs bool
	if _, err := fmt.Sscanf(request, "%q %d %t", &name, &workers, &runs); err != nil {
		t.Fatal(err)
	}

	c := scanCases[name]
	r := newClusterRun(t, workload{seconds: 0.2, nbytes: 8}, 0, 0)
	for i := range workers {
		w := AddWorker{Address: fmt.Sprint("w", i), Host: fmt.Sprint("h", i/4), NThreads: 2, ReservableMemory: 16 << 30}
		if c.worker != nil {
			c.worker(i, &w)
		}
		r.join(w)
	}

	if runs {
		c.run(t, r)
	}
}

func countStatements(t *testing.T, binary, request string) (total int64) {
	profile := filepath.Join(t.TempDir(), "profile")
	cmd := exec.CommandContext(t.Context(), binary, "-test.run=^TestScans_CostPerWorker$", "-test.coverprofile="+profile)
	cmd.Env = append(os.Environ(), scanEnv+"="+request)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	text, err := os.ReadFile(profile)
	if err != nil {
		t.Fatal(err)
	}

	_, blocks, _ := strings.Cut(string(text), "\n")
	for block := range strings.Lines(blocks) {
		var position string
		var statements, count int64
		if _, err := fmt.Sscan(block, &position, &statements, &count); err != nil {
			t.Fatalf("%q: %v", block, err)
		}
		total += statements * count
	}
	return total
}
