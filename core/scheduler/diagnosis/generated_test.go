package diagnosis

import (
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

var clusters = flag.Uint64("clusters", 200,
	"number of healthy clusters to generate; each cause is planted in a twentieth as many")

// generated is a cluster whose shape and work follow from a seed.
type generated struct {
	*cluster
	*rand.Rand
	start  time.Time
	log    []string
	pinned bool // some tasks need certain workers
}

func generate(t *testing.T, seed uint64) *generated {
	g := &generated{cluster: newCluster(t, 0), Rand: rand.New(rand.NewPCG(seed, 43))}
	g.start = g.now
	g.steals = true
	g.latency = 0.001
	g.startScheduler()
	g.note("seed %d", seed)

	for range 2 + g.IntN(4) {
		g.addWorker()
	}
	return g
}

func (g *generated) note(format string, values ...any) {
	g.log = append(g.log, fmt.Sprintf("%.1fs: ", g.now.Sub(g.start).Seconds())+fmt.Sprintf(format, values...))
}

func (g *generated) between(low, high float64) float64 { return low + (high-low)*g.Float64() }

func (g *generated) addWorker() {
	g.join(func(_ int, w *worker) {
		w.NThreads = 1 + g.IntN(3)
		w.warmUp = g.between(0, 1.5)
		w.clockAhead = float64(g.IntN(3)-1) * 600
		w.slowdown = g.between(0.95, 1.1)
		w.fetchSeconds = 0.002
		g.note("%s joins with %d threads", w.Name, w.NThreads)
	})
}

func (g *generated) alive() []*worker {
	return slices.DeleteFunc(slices.Clone(g.workers), func(w *worker) bool { return w.dead })
}

func (g *generated) anyWorker() *worker { return g.alive()[g.IntN(len(g.alive()))] }

// tasks returns enough tasks to occupy the cluster for about the given time.
func (g *generated) tasks(seconds float64, size func() float64) (tasks []work) {
	for _, w := range g.alive() {
		for left := seconds * float64(w.NThreads); left > 0; left -= tasks[len(tasks)-1].seconds {
			tasks = append(tasks, work{seconds: size()})
		}
	}
	return tasks
}

// submitMixed submits a job with a random distribution of task sizes. All jobs share one prefix.
func (g *generated) submitMixed() {
	scale := math.Exp(g.between(-2, 0.5))
	shape := g.IntN(7)
	tasks := g.tasks(g.between(4, 12), func() float64 {
		switch {
		case shape == 0:
			return scale
		case shape <= 2:
			return scale * math.Exp(g.NormFloat64()-0.5)
		case g.IntN(4) == 0:
			return 3 * scale
		}
		return scale / 4
	})
	g.note("%s submits %d tasks of shape %d around %.2fs", g.client, len(tasks), shape, scale)

	switch shape {
	case 2, 4: // the large tasks come last
		slices.SortFunc(tasks, func(a, b work) int { return int(1e6 * (a.seconds - b.seconds)) })

	case 5, 6: // one worker holds the large inputs, and the results reveal nothing
		large := g.anyWorker()
		loads := make([]work, len(tasks))
		for i := range tasks {
			w := g.anyWorker()
			tasks[i].seconds = scale / 2
			if w == large {
				tasks[i].seconds *= 4
			}
			loads[i] = work{seconds: 0.002, bytes: int64(tasks[i].seconds * 100e6), on: w.Name}
		}

		g.pinned = true
		for i, key := range g.submitEach("load", loads) {
			tasks[i].inputs = []wire.Key{key}
		}

		for g.m.Counts()[state.Queued] > 0 { // pinned tasks rightly count as restricted
			g.wait(0.1)
		}
	}

	g.submitEach("nap", tasks)
}

func (g *generated) busy() bool {
	n := g.m.Counts()
	return n[state.Waiting]+n[state.Queued]+n[state.Processing] > 0
}

var oddNumber = regexp.MustCompile(`NaN|Inf|(^|[ (])-\d|%!`)

// findings returns the reasons other than notes. It omits few-tasks, which is true at the end of most jobs.
func (g *generated) findings(d Diagnosis) []status.Reason {
	for _, r := range d.Reasons {
		if oddNumber.MatchString(r.Text) {
			g.fail("odd number", r)
		}
	}
	return slices.DeleteFunc(d.Reasons, func(r status.Reason) bool { return r.Level == status.Note || r.Code == "few-tasks" })
}

func (g *generated) fail(what string, reasons ...status.Reason) {
	for _, r := range reasons {
		g.note("%s: %s", r.Code, r.Text)
	}
	g.t.Fatalf("%s:\n%s", what, strings.Join(g.log, "\n"))
}

func (g *generated) expectNothing(d Diagnosis) {
	if found := g.findings(d); len(found) > 0 {
		g.fail("false diagnosis", found...)
	}
}

// runHealthy runs a job to its end while workers come and go, and expects no finding at any time.
func (g *generated) runHealthy() {
	if g.IntN(2) == 0 {
		g.client += "'"
	}

	g.readGraph(g.between(0, 0.3))
	g.submitMixed()

	for others := 0; g.busy(); {
		g.wait(g.between(0.5, 4))

		switch n := g.IntN(20); {
		case n < 2 && len(g.alive()) < 8:
			g.addWorker()
		case n == 2 && len(g.alive()) > 2 && !g.pinned:
			w := g.anyWorker()
			g.note("%s retires", w.Name)
			g.remove(w, true)
		case n == 3:
			g.note("the scheduler restarts")
			g.restartScheduler()
		case n == 4 && others == 0:
			others = 1
			g.client += "'"
			g.submitMixed()
		}

		g.expectNothing(Latest(g.m, g.now).Finish())
	}

	g.releaseAll()
}

// releaseAll drops all results, like programs that exit or cells that overwrite their variables.
func (g *generated) releaseAll() {
	var keys []wire.Key
	for _, w := range g.workers {
		keys = slices.AppendSeq(keys, maps.Keys(w.has))
		clear(w.has)
	}
	slices.Sort(keys)

	for n := range len(g.client) {
		g.apply(state.ClientReleasesKeys{Client: g.client[:n+1], Keys: keys})
	}
	g.pinned = false
}

func TestGenerated_HealthyClusters(t *testing.T) {
	t.Parallel()

	for seed := range *clusters {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			g := generate(t, seed)
			for range 3 {
				g.runHealthy()
				g.wait(math.Exp(g.between(0, 3.7)))
				g.expectNothing(Latest(g.m, g.now).Finish())
			}
			g.expectNothing(Since(g.m, g.start, g.now).Finish())
		})
	}
}

// workFor keeps all threads busy with similar tasks for at least the given time, and returns after it.
func (g *generated) workFor(seconds float64) {
	scale := g.between(0.2, 0.5)
	g.submitEach("step", g.tasks(1.2*seconds, func() float64 { return scale * g.between(0.7, 1.3) }))
	g.wait(seconds)
}

// causes plant a fault, and return the code of the expected finding and words that it contains.
var causes = map[string]func(g *generated) (code, words string){
	"slow worker": func(g *generated) (string, string) {
		w := g.anyWorker()
		w.slowdown = g.between(2.5, 6)
		g.workFor(30)
		return "slow-worker", "worker " + w.Name + " "
	},
	"slow worker joins": func(g *generated) (string, string) {
		g.after(10, func() { g.join(func(_ int, w *worker) { w.slowdown = 4 }) })
		g.workFor(35)
		return "slow-worker", "worker " + g.workers[len(g.workers)-1].Name + " "
	},
	"worker becomes slow": func(g *generated) (string, string) {
		w := g.anyWorker()
		g.after(60, func() { w.slowdown = 4 })
		g.workFor(90)
		return "slow-worker", "worker " + w.Name + " "
	},
	"missing resource": func(g *generated) (string, string) {
		g.submit("render", 3, work{seconds: 1, resources: wire.Resources{"GPU": 1}})
		g.workFor(10)
		return "no-worker-fits", "render need the resource GPU"
	},
	"scarce resource": func(g *generated) (string, string) {
		g.join(func(_ int, w *worker) { w.Resources = wire.Resources{"GPU": 1} })
		g.submit("render", 100, work{seconds: 1, resources: wire.Resources{"GPU": 1}})
		g.wait(20)
		return "restricted-tasks", "render wait for the resource GPU"
	},
	"slow client": func(g *generated) (string, string) {
		g.every(g.between(0.2, 2), func() { g.submit("score", 1, work{seconds: 0.05}) })
		g.wait(25)
		return "slow-client", "submitting slowly"
	},
	"graph reading": func(g *generated) (string, string) {
		g.readGraph(g.between(12, 20))
		g.workFor(2)
		return "graph-reading", "reads and builds graphs"
	},
	"death": func(g *generated) (string, string) {
		w := g.anyWorker()
		g.after(5, func() { g.remove(w, false) })
		g.workFor(10)
		return "deaths", "worker " + w.Name + " died"
	},
	"all workers die": func(g *generated) (string, string) {
		g.workFor(5)
		for _, w := range g.alive() {
			g.remove(w, false)
		}
		g.wait(20)
		return "deaths", "died"
	},
	"failing tasks": func(g *generated) (string, string) {
		g.submit("parse", 5, work{seconds: 0.1, error: "empty"})
		g.workFor(10)
		return "failures", "parse tasks failed 5 times"
	},
	"slow connection": func(g *generated) (string, string) {
		g.latency = 1.5
		g.workFor(120)
		return "slow-starts", "lost between tasks"
	},
}

func TestGenerated_InjectedCause(t *testing.T) {
	t.Parallel()

	for name, plant := range causes {
		for seed := range *clusters / 20 {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				g := generate(t, seed)
				g.runHealthy()
				g.wait(g.between(0, 45))
				g.note("planting: %s", name)

				code, words := plant(g)
				if found := g.findings(Latest(g.m, g.now).Finish()); len(found) != 1 || found[0].Code != code ||
					!strings.Contains(found[0].Text, words) {
					g.fail(fmt.Sprintf("want only %s with %q", code, words), found...)
				}
			})
		}
	}
}
