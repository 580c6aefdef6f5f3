package client

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// Plan returns the tasks needed to compute the wanted keys, in execution order. The order
// is depth-first, so that intermediate results can be dropped early, and visits the input
// that needs the most memory first. The isKnown function reports whether a key already
// exists and so needs no task. Plan returns an error for cycles and unknown keys.
func Plan(tasks []wire.TaskDef, wanted []wire.Key, isKnown func(wire.Key) bool) ([]wire.TaskDef, error) {
	p := planner{
		tasks:       tasks,
		isKnown:     isKnown,
		index:       make(map[wire.Key]int, len(tasks)),
		heldResults: make([]int, len(tasks)),
		state:       make([]uint8, len(tasks)),
	}
	for i := range tasks {
		if _, duplicate := p.index[tasks[i].Key]; !duplicate {
			p.index[tasks[i].Key] = i
		}
	}

	roots, err := p.indexesOf(wanted, "")
	if err != nil {
		return nil, err
	}

	// The first walk estimates memory use, by which the second one orders each task's inputs.
	if err := p.walk(roots, p.estimateMemory); err != nil {
		return nil, err
	}

	clear(p.state)
	ordered := make([]wire.TaskDef, 0, len(tasks))
	err = p.walk(roots, func(i int, _ []int) {
		def := tasks[i]
		def.Order = int64(len(ordered))
		ordered = append(ordered, def)
	})
	return ordered, err
}

// Task states during walk.
const (
	unseen = iota
	open   // its inputs are being visited
	closed
)

type planner struct {
	tasks       []wire.TaskDef
	isKnown     func(wire.Key) bool
	index       map[wire.Key]int
	heldResults []int // peak number of results in memory while computing each task
	state       []uint8
}

// frame is a task whose inputs are being visited.
type frame struct {
	task   int
	inputs []int
	next   int
}

// walk visits the roots and their transitive inputs in post-order. It is iterative
// because graphs can be deep.
func (p *planner) walk(roots []int, visit func(task int, inputs []int)) error {
	stack := []frame{{task: -1, inputs: roots}}
	for len(stack) > 0 {
		f := &stack[len(stack)-1]
		if f.next == len(f.inputs) {
			if f.task >= 0 {
				p.state[f.task] = closed
				visit(f.task, f.inputs)
			}
			stack = stack[:len(stack)-1]
			continue
		}

		i := f.inputs[f.next]
		f.next++

		switch p.state[i] {
		case open:
			return p.cycleError(stack, i)
		case closed:
			continue
		}

		p.state[i] = open
		inputs, err := p.indexesOf(p.tasks[i].Dependencies, p.tasks[i].Key)
		if err != nil {
			return err
		}

		slices.SortStableFunc(inputs, func(a, b int) int { return cmp.Compare(p.heldResults[b], p.heldResults[a]) })
		stack = append(stack, frame{task: i, inputs: inputs})
	}

	return nil
}

// indexesOf returns the indexes of the tasks with the given keys. The dependent is the
// task that needs them, or "" if the user requested them.
func (p *planner) indexesOf(keys []wire.Key, dependent wire.Key) ([]int, error) {
	out := make([]int, 0, len(keys))
	for _, k := range keys {
		if i, ok := p.index[k]; ok {
			out = append(out, i)
			continue
		}
		if p.isKnown != nil && p.isKnown(k) {
			continue
		}
		if dependent == "" {
			return nil, fmt.Errorf("client: graph of %d tasks has no key %s; add a task for it", len(p.tasks), k)
		}

		return nil, fmt.Errorf("client: task %s depends on %s, which is neither in the graph nor a future; "+
			"add a task for it", dependent, k)
	}

	return out, nil
}

// estimateMemory computes heldResults for a task, assuming that its inputs are computed
// sequentially, in decreasing order of memory use.
func (p *planner) estimateMemory(task int, inputs []int) {
	needs := make([]int, len(inputs))
	for i, input := range inputs {
		needs[i] = p.heldResults[input]
	}
	slices.SortFunc(needs, func(a, b int) int { return b - a })

	peak := 1
	for i, n := range needs {
		peak = max(peak, n+i)
	}
	p.heldResults[task] = peak
}

// cycleError returns an error that lists the keys in the cycle containing task i.
func (p *planner) cycleError(stack []frame, i int) error {
	var names []string
	for _, f := range stack {
		if f.task == i || len(names) > 0 {
			names = append(names, p.tasks[f.task].Key.Short())
		}
	}

	names = append(names, p.tasks[i].Key.Short())
	return fmt.Errorf("client: dependency cycle: %s; a task cannot depend on its own result", strings.Join(names, " -> "))
}
