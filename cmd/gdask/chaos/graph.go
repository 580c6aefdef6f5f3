//go:build linux

package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// graph is a random graph.
type graph struct {
	nodes  []Node
	inputs [][]int // for each node, the indexes of earlier nodes it depends on
}

// maxDistance is the maximum distance between a node and its inputs. Near inputs create
// long chains, and distant ones keep results alive for a long time.
const maxDistance = 300

// newGraph generates a graph of n nodes. Most tasks are short and return small results,
// but some return megabytes or take up to half a second.
func newGraph(r *rand.Rand, n int) graph {
	g := graph{nodes: make([]Node, n), inputs: make([][]int, n)}
	for i := range n {
		g.nodes[i] = Node{ID: i, Size: r.IntN(2000), Millis: r.IntN(8)}
		switch {
		case r.IntN(20) == 0:
			g.nodes[i].Size = 100_000 + r.IntN(1_500_000)
		case r.IntN(50) == 0:
			g.nodes[i].Millis = 50 + r.IntN(400)
		}

		if i < 10 {
			continue
		}

		for range r.IntN(5) {
			g.inputs[i] = append(g.inputs[i], max(0, i-1-r.IntN(min(i, maxDistance))))
		}
	}

	return g
}

// sequential computes all values sequentially in this process.
func (g graph) sequential() []Value {
	values := make([]Value, len(g.nodes))
	for i, n := range g.nodes {
		inputs := make([]Value, len(g.inputs[i]))
		for j, k := range g.inputs[i] {
			inputs[j] = values[k]
		}
		values[i] = compute(n, inputs)
	}
	return values
}

// compareValues returns an error if the result of task i differs from want.
func compareValues(i int, got, want Value) error {
	if got.Sum != want.Sum || !bytes.Equal(got.Pad, want.Pad) {
		return fmt.Errorf("task %d returned sum %x and %d bytes, but the sequential run returned %x and %d",
			i, got.Sum, len(got.Pad), want.Sum, len(want.Pad))
	}
	return nil
}

// runGraph runs one random graph and compares its results with a sequential run. A third
// of the futures are released unread. If such a result is lost and needed again, its
// dependencies must be recomputed too.
func (c *chaosRun) runGraph(ctx context.Context, r *rand.Rand, serial int) error {
	ctx, cancel := context.WithTimeoutCause(ctx, c.options.GraphTimeout,
		fmt.Errorf("graph %d did not finish within %v", serial, c.options.GraphTimeout))
	defer cancel()

	g := newGraph(r, c.options.Tasks)
	futures := make([]*gdask.Future[Value], 0, len(g.nodes))
	defer func() { gdask.Release(futures...) }()

	want := g.sequential()
	for i := range g.nodes {
		// Submit tasks while faults are being injected, but far enough ahead that all
		// dependents of a future are submitted before it is released.
		for len(futures) < min(len(g.nodes), i+submitAhead) {
			futures = append(futures, c.submit(g, futures, fmt.Sprintf("work-%d-%d", serial, len(futures)), r))
		}

		f := futures[i]
		if r.IntN(3) == 0 && i < len(g.nodes)-1 {
			f.Release()
			continue
		}

		stop := c.logWhileStalled(ctx, f)
		got, err := f.Result(ctx)
		stop()

		if err != nil {
			return errors.Join(fmt.Errorf("task %s: %w", f.Key(), err), c.describeUnfinished(futures[i:]))
		}
		if err := compareValues(i, got, want[i]); err != nil {
			return err
		}
	}

	return nil
}

// stallTimeout is how long to wait for a result before logging why it is missing.
const stallTimeout = 3 * time.Second

// logWhileStalled periodically logs why a result is missing until stop is called. It does
// nothing unless worker output is enabled.
func (c *chaosRun) logWhileStalled(ctx context.Context, f *gdask.Future[Value]) (stop func()) {
	if c.options.WorkerLog == nil {
		return func() {}
	}

	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)

		start := time.Now()
		for {
			if wait.Sleep(ctx, stallTimeout) != nil {
				return
			}

			reasons, err := c.client.Admin().Explain(ctx, f)
			if err != nil {
				reasons = map[string][]string{f.Key(): {err.Error()}}
			}
			if ctx.Err() == nil {
				c.options.debugf("result still missing after %v: %v", time.Since(start).Round(time.Second), reasons)
			}
		}
	}()

	return func() {
		cancel()
		<-done
	}
}

// submitAhead is the number of tasks submitted before waiting for the first result.
const submitAhead = maxDistance + 200

// submit submits the task for the next node. before holds the futures of the earlier nodes.
func (c *chaosRun) submit(g graph, before []*gdask.Future[Value], key string, r *rand.Rand) *gdask.Future[Value] {
	i := len(before)
	inputs := make([]any, len(g.inputs[i]))
	for j, k := range g.inputs[i] {
		inputs[j] = before[k]
	}
	return work.With(gdask.Options{Key: key, Priority: float64(r.IntN(3))}).Submit(c.client, g.nodes[i], inputs)
}

// describeUnfinished counts the futures of an unfinished graph by status.
func (c *chaosRun) describeUnfinished(futures []*gdask.Future[Value]) error {
	count := map[string]int{}
	for _, f := range futures {
		count[f.Status().String()]++
	}
	return fmt.Errorf("statuses of the remaining tasks: %v; faults so far: %s", count, c.faults.summary())
}
