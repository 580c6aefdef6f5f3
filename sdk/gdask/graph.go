package gdask

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"runtime"
	"slices"
	"strconv"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

// graphFifoTimeout is the interval, in seconds, within which successive graphs get the
// same priority, as in Dask.
const graphFifoTimeout = 60

// Compute runs the delayed calls as a single graph and returns their results, or the
// first error. When called from a task, it gives up the task's slot on the worker while
// waiting.
func Compute[R any](ctx context.Context, c *Client, ds ...*Delayed[R]) ([]R, error) {
	rejoin := releaseSlot(ctx, c)
	defer rejoin()

	fs := Persist(c, ds...)
	defer Release(fs...)
	return Gather(ctx, fs)
}

// releaseSlot gives up the slot of the task running with ctx until rejoin is called. It
// does nothing outside a task, or if c came from [TaskClient], which has already given up
// the slot.
func releaseSlot(ctx context.Context, c *Client) (rejoin func()) {
	scope := worker.FromContext(ctx)
	if scope == nil || c.parentTask != "" {
		return func() {}
	}
	secede(ctx, scope)
	return func() { _ = scope.Rejoin(ctx) } // fails only if ctx is done, which the task will notice
}

// Persist submits the delayed calls as a single graph and returns futures for their results.
func Persist[R any](c *Client, ds ...*Delayed[R]) []*Future[R] {
	tasks := make([]*graphTask, len(ds))
	keys := make([]wire.Key, len(ds))
	for i, d := range ds {
		tasks[i] = d.task
		keys[i] = d.task.key
	}

	futures, err := c.persist(tasks, keys)
	if err != nil && len(ds) > 0 {
		futures = c.client.RejectCalls(keys[0].Prefix(), err, keys...)
	}
	return newFutures[R](c, futures)
}

// persist submits the tasks needed to compute the wanted keys and returns futures for
// those keys. The tasks slice must include the wanted tasks, but need not include their
// inputs.
func (c *Client) persist(tasks []*graphTask, wanted []wire.Key) ([]client.Future, error) {
	defer runtime.KeepAlive(tasks) // keeps the futures in their arguments alive

	defs, known, err := c.taskDefs(tasks)
	if err != nil {
		return nil, err
	}

	defs, err = client.Plan(defs, wanted, func(k wire.Key) bool { return known[k] })
	if err != nil {
		return nil, err
	}
	return c.submitGraph(client.Graph{Tasks: defs, Wanted: wanted, FifoTimeout: graphFifoTimeout}), nil
}

// taskDefs returns the definitions of roots and their transitive dependencies, and the
// keys of the futures and actors among their arguments.
func (c *Client) taskDefs(roots []*graphTask) (defs []wire.TaskDef, known map[wire.Key]bool, err error) {
	all, known, err := c.graphTasks(roots)
	if err != nil {
		return nil, nil, err
	}

	defs = make([]wire.TaskDef, len(all))
	for i, t := range all {
		if defs[i], err = t.taskDef(c); err != nil {
			return nil, nil, fmt.Errorf("gdask: task %s: %w", t.key, err)
		}
		c.warnMismatches(t.function, t.mismatches)
	}
	return defs, known, nil
}

// graphTasks returns roots and their transitive dependencies, deduplicated by key, and
// the keys of the futures and actors among their arguments.
func (c *Client) graphTasks(roots []*graphTask) (all []*graphTask, known map[wire.Key]bool, err error) {
	seen := map[wire.Key]bool{}
	known = map[wire.Key]bool{}

	stack := slices.Clone(roots)
	for len(stack) > 0 {
		t := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if seen[t.key] {
			continue
		}
		seen[t.key] = true

		if t.err != nil {
			return nil, nil, t.err
		}

		for _, f := range t.futures {
			if err := c.checkFuture(f.untyped()); err != nil {
				return nil, nil, err
			}
			known[f.TaskKey()] = true
		}

		for _, a := range t.actors {
			known[a.TaskKey()] = true
		}

		all = append(all, t)
		stack = append(stack, t.inputs...)
	}

	return all, known, nil
}

// taskDef returns the task definition to send to the scheduler.
func (t *graphTask) taskDef(c *Client) (wire.TaskDef, error) {
	opt := t.options
	if c.options != nil {
		opt = c.options.merge(opt)
	}

	def := opt.taskDef(t.key, t.actor)
	if err := opt.check(); err != nil {
		return def, err
	}

	var err error
	if def.Program, err = t.program.ID(); err != nil {
		return def, err
	}

	// Building the same call again would give it other inputs if their keys are random.
	if t.isNamed && !t.hasRandomInput() {
		def.CallDigests = c.callDigests(t.call, def.Program)
	}
	return c.addCall(def, &opt, t.call)
}

// A Graph is a set of tasks that refer to each other by key. Tasks can be added in any
// order:
//
//	g := gdask.NewGraph()
//	g.Set("y", Inc.Delay(gdask.KeyOf[int]("x")))
//	g.Set("x", Inc.Delay(1))
//	results, err := g.Get(ctx, c, "y")
type Graph struct {
	tasks map[wire.Key]*graphTask
	err   error
}

// NewGraph returns an empty graph.
func NewGraph() *Graph { return &Graph{tasks: map[wire.Key]*graphTask{}} }

// A KeyRef refers to the result of another task in the same [Graph].
type KeyRef[R any] struct{ key wire.Key }

// KeyOf returns an argument that refers to the result of the task with the given key. R
// is the task's result type.
func KeyOf[R any](key string) KeyRef[R] { return KeyRef[R]{wire.StrKey(key)} }

// TaskKey returns the key in its wire encoding.
func (k KeyRef[R]) TaskKey() wire.Key { return k.key }

// TaskType returns the type R.
func (k KeyRef[R]) TaskType() reflect.Type { return reflect.TypeFor[R]() }

// Set adds a task under the given key. If the key is already in use, later calls to Get
// and Persist fail.
func (g *Graph) Set(key string, d AnyDelayed) {
	k := wire.StrKey(key)
	if g.tasks[k] != nil && g.err == nil {
		g.err = fmt.Errorf("gdask: duplicate key %s in graph; each task needs a unique key", key)
	}

	t := *d.graphTask()
	t.key = k
	t.isNamed = true
	g.tasks[k] = &t
}

// Len returns the number of tasks in the graph.
func (g *Graph) Len() int { return len(g.tasks) }

// Persist submits the tasks with the given keys, along with their dependencies, and
// returns a future for each key. It fails if the graph contains a cycle or refers to a
// missing key.
func (g *Graph) Persist(c *Client, keys ...string) ([]*Future[any], error) {
	futures, _, err := g.persist(c, keys)
	if err != nil {
		return nil, err
	}
	return newFutures[any](c, futures), nil
}

func (g *Graph) persist(c *Client, keys []string) ([]client.Future, []wire.Key, error) {
	if g.err != nil {
		return nil, nil, g.err
	}

	wanted := make([]wire.Key, len(keys))
	for i, k := range keys {
		wanted[i] = wire.StrKey(k)
	}

	futures, err := c.persist(slices.Collect(maps.Values(g.tasks)), wanted)
	return futures, wanted, err
}

// Get runs the tasks with the given keys, along with their dependencies, and returns
// their results. Each result has the return type of its task's function.
func (g *Graph) Get(ctx context.Context, c *Client, keys ...string) ([]any, error) {
	rejoin := releaseSlot(ctx, c)
	defer rejoin()

	futures, wanted, err := g.persist(c, keys)
	if err != nil {
		return nil, err
	}

	outcomes, err := c.gatherAndRelease(ctx, futures)
	if err != nil {
		return nil, err
	}

	results := make([]any, len(wanted))
	for i, k := range wanted {
		if results[i], err = task.DecodeValue(outcomes[i].Value, g.tasks[k].function.Result()); err != nil {
			return nil, fmt.Errorf("gdask: result of %s: %w", k, err)
		}
	}
	return results, nil
}

const (
	// defaultLargeGraph is the default for ClientOptions.LargeGraphBytes. It matches
	// Dask's distributed.admin.large-graph-warning-threshold.
	defaultLargeGraph = 10_000_000

	// smallTaskBytes is an upper bound on the size of a task with small arguments.
	smallTaskBytes = 1000
)

// graphSize tracks a graph's total size and its largest task.
type graphSize struct {
	tasks        int64
	bytes        int64
	largestBytes int64
	largestTask  wire.TaskDef
}

func (s *graphSize) add(defs []wire.TaskDef) {
	s.tasks += int64(len(defs))

	for i := range defs {
		n := defs[i].RunSpec.Nbytes()
		s.bytes += n
		if n > s.largestBytes {
			s.largestBytes = n
			s.largestTask = defs[i]
		}
	}
}

// hasLargeArguments reports whether the graph reaches threshold bytes because of large
// arguments, as opposed to many small tasks.
func (s *graphSize) hasLargeArguments(threshold int64) bool {
	return s.bytes >= threshold && (s.largestBytes >= threshold/100 || s.bytes > smallTaskBytes*s.tasks)
}

// warnIfLarge logs a warning, naming the largest argument, if a graph has large arguments.
func (c *Client) warnIfLarge(s *graphSize) {
	if c.largeGraphBytes < 0 || !s.hasLargeArguments(c.largeGraphBytes) {
		return
	}

	largest := "several arguments"
	if call, err := task.DecodeCall(s.largestTask.RunSpec); err == nil {
		i, typ, n := call.LargestArgument()
		largest = units.FormatBytes(n) + " in argument " + strconv.Itoa(i+1) + " of " + call.Name + typ
	}

	c.logger.Warn("sending a large graph; scatter large values first and pass their futures",
		"size", units.FormatBytes(s.bytes), "threshold", units.FormatBytes(c.largeGraphBytes),
		"largest task", s.largestTask.Key.Short(), "largest argument", largest)
}
