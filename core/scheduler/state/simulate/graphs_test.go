package simulate

import (
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// goRuntime is the runtime that most tasks need and all workers support.
const goRuntime = "go"

// randomGraph returns the tasks of a random graph, dependencies first. Some of them
// depend on tasks in given.
func (w *World) randomGraph(given []*taskModel) []*taskModel {
	w.graphs++

	n := 1 + w.rng.IntN(w.Tasks)
	inputs := w.randomShape(n)
	g := make([]*taskModel, 0, n)
	for i := range n {
		model := &taskModel{name: fmt.Sprintf("%s-%04d-%d", w.randomPrefix(), w.graphs, i)}
		for _, j := range inputs(i) {
			model.deps = append(model.deps, g[j])
		}

		if len(given) > 0 && w.chance(15) {
			if x := given[w.rng.IntN(len(given))]; !slices.Contains(model.deps, x) {
				model.deps = append(model.deps, x)
			}
		}
		g = append(g, w.defineTask(model, int64(i)))
	}

	return g
}

func (w *World) randomPrefix() string {
	return [...]string{"load", "inc", "sum", "split", "shuffle", "train"}[w.rng.IntN(6)]
}

// defineTask fills in everything except a task's inputs.
func (w *World) defineTask(model *taskModel, order int64) *taskModel {
	model.program = w.randomProgram()
	model.nbytes = int64(w.rng.IntN(4000))
	if w.chance(2) {
		model.nbytes = int64(w.rng.IntN(50_000_000)) // large enough for its transfer time to matter
	}

	t := wire.TaskDef{RunSpec: wire.StringOpaque("x"), Runtime: goRuntime, Order: order}
	if w.chance(10) {
		t.Priority = float64(w.rng.IntN(5) - 2)
	}
	if w.chance(15) || model.program.behavior == flaky {
		t.Retries = 1 + w.rng.IntN(3)
	}
	if t.Retries == 2 {
		t.Annotations, _ = wire.OpaqueOf(map[string]any{wire.RetryDelayAnnotation: 0.3})
	}

	model.unsendable = w.scenario.unreliableValues && w.chance(4)
	switch model.program.behavior {
	case fails, failsLater, killsWorker:
		model.mayFail = true
	case flaky:
		model.mayFail = model.program.times > t.Retries
	}

	isActor := w.chance(2) || (w.scenario.unreliableValues && w.chance(10))
	if isActor && !w.scenario.environments { // actors can prevent all switches
		model.program.behavior = succeeds
		t.Actor = true
		model.mayFail = true
	}

	w.restrictTask(model, &t)
	w.chooseRuntime(&t)
	w.oracle.add(model)
	t.Key = model.key

	for _, in := range model.deps {
		t.Dependencies = append(t.Dependencies, in.key)
	}

	model.task = t
	return model
}

// reservableMemory is what tasks can reserve on each gdask worker.
const reservableMemory = 6000

// restrictTask adds restrictions to a random fraction of tasks.
func (w *World) restrictTask(model *taskModel, t *wire.TaskDef) {
	switch n := w.rng.IntN(100); {
	case w.scenario.harmlessOutages: // no task may fail
		return
	case n >= 95:
		t.Resources = wire.Resources{wire.ThreadsResource: float64(2 + n%3)}
	case n >= 92:
		t.Resources = wire.Resources{wire.MemoryResource: float64(reservableMemory / (1 + n%3))}
	case n >= 91:
		t.Resources = wire.Resources{wire.ThreadsResource: 2, wire.MemoryResource: reservableMemory / 2, "GPU": 1}
	case n < 4:
		t.Resources = wire.Resources{"GPU": float64(1 + w.rng.IntN(2))}
	case n < 6:
		t.Resources = wire.Resources{"GPU": 1, "MEM": 10}
	case n < 9:
		t.Workers = []string{w.workers[w.rng.IntN(len(w.workers))].clusterName}
		t.AllowOther = w.chance(50)
	case n < 10:
		t.Runtime = "rare"
	default:
		return
	}

	model.mayFail = model.mayFail || !t.AllowOther
}

func (w *World) randomProgram() program {
	p := program{behavior: succeeds, duration: w.between(0, 20*time.Millisecond)}
	switch n := w.rng.IntN(100); {
	case n < 15:
		p.duration = 0
	case n < 19:
		p.duration = w.between(200*time.Millisecond, time.Second)
	}

	p.times = 1 + w.rng.IntN(2)

	switch n := w.rng.IntN(200); {
	case n < 2:
		p.behavior = fails
	case n < 8:
		p.behavior = flaky
	case n < 11:
		p.behavior = reschedules
	case n < 16:
		p.behavior = secedes
	case n < 20:
		p.behavior = rejoins
	case n < 24:
		p.behavior = submits
	case n < 25:
		p.behavior = killsWorker
		p.times = 1 + w.rng.IntN(6)
	}

	w.adaptProgram(&p)
	return p
}

// randomShape picks a shape for a graph of n tasks. The returned function gives the
// inputs of task i, all of which have lower indexes.
func (w *World) randomShape(n int) func(i int) []int {
	width := 1 + w.rng.IntN(n)
	switch w.rng.IntN(7) {
	case 0: // chain
		return func(i int) []int { return atMostOne(i - 1) }
	case 1: // fan-out from the first task
		return func(i int) []int { return atMostOne(min(i, 1) - 1) }
	case 2: // binary tree
		return func(i int) []int {
			leaves := (n + 1) / 2
			if i < leaves {
				return nil
			}
			if a := 2 * (i - leaves); a+1 < i {
				return []int{a, a + 1}
			}
			return []int{i - 1}
		}
	case 3: // independent tasks
		return func(int) []int { return nil }
	case 4: // layers: each task depends on two from the previous layer
		return func(i int) []int {
			if i < width {
				return nil
			}

			a := i - width
			if b := a + 1; b < i && b%width != 0 {
				return []int{a, b}
			}
			return []int{a}
		}
	case 5: // fan-in to the last task
		return func(i int) []int {
			if i < n-1 {
				return nil
			}
			return allBelow(i)
		}
	}

	return func(i int) []int { return w.someBelow(i, w.rng.IntN(4)) }
}

// atMostOne returns a slice containing i, or nil if i is negative.
func atMostOne(i int) []int {
	if i < 0 {
		return nil
	}
	return []int{i}
}

// allBelow returns the integers from 0 to n-1.
func allBelow(n int) []int {
	r := make([]int, n)
	for i := range r {
		r[i] = i
	}
	return r
}

// someBelow returns up to k distinct integers below n.
func (w *World) someBelow(n, k int) (r []int) {
	for range min(n, k) {
		if x := w.rng.IntN(n); !slices.Contains(r, x) {
			r = append(r, x)
		}
	}
	return r
}
