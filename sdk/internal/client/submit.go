package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/wire"
)

// A Graph is a set of tasks that are submitted together.
type Graph struct {
	// Tasks must not be modified after Submit.
	Tasks []wire.TaskDef

	// Program is the default for tasks that do not specify a program.
	Program string

	// Wanted lists the keys for which Submit returns futures. If nil, all tasks are wanted.
	Wanted []wire.Key

	// SubmittingTask is the key of the task that submits the graph, or "".
	SubmittingTask wire.Key

	// FifoTimeout is the interval, in seconds, within which successive graphs get the
	// same priority. Zero means 0.1.
	FifoTimeout float64
}

// Submit sends a graph and returns its futures in order. It sends nothing if the client
// already has futures for all the keys. If the client is closed or has lost its
// scheduler, the returned futures have already failed.
func (c *Client) Submit(g Graph) []Future {
	n := len(g.Wanted)
	if g.Wanted == nil {
		n = len(g.Tasks)
	}

	futures := make([]Future, n)
	check := newCallCheck(g.Tasks)

	c.mu.Lock()
	defer c.mu.Unlock()

	if !c.link.isGDask {
		return c.rejectGraph(&g, n)
	}

	c.flushReleases()
	generation := c.generations.next()

	known := 0
	isAnyRefused := false
	for i := range futures {
		k := g.key(i)
		s := c.reusableState(k)
		if s == nil {
			s = c.newState(k, generation)
			s.calls = check.calls
		} else if other := check.otherCall(k, s.calls); other != "" {
			known++
			isAnyRefused = true
			s = failedState(k, c.refused.add(k.Prefix(), errors.New("gdask: "+wire.KeyOfOtherCall(other))))
		} else {
			known++
			s.futures++
			c.reportReuse(s)
		}

		futures[i].c = c
		futures[i].state = s
	}

	if isAnyRefused {
		g.Wanted = []wire.Key{}
		for i := range futures {
			if s := futures[i].state; !s.neverSent {
				g.Wanted = append(g.Wanted, s.key)
			}
		}
	}

	if known < n || (n == 0 && len(g.Tasks) > 0) {
		c.sendGraph(g, generation)
	}

	return futures
}

// reportReuse reports the first submission that gets an outcome which the program has already read. Unless it
// kept the future on purpose, whether the task runs again depends on the garbage collector. Naming a key asks for that.
func (c *Client) reportReuse(s *keyState) {
	isNamed := s.calls != nil && s.calls.digests[s.key] != nil
	if s.received && !isNamed && !c.keys.reportedReuse && c.settings.ResultReused != nil {
		c.keys.reportedReuse = true
		c.settings.ResultReused(s.key)
	}
}

// rejectGraph returns n failed futures for a graph submitted to a Dask scheduler.
func (c *Client) rejectGraph(g *Graph, n int) []Future {
	if n == 0 {
		return nil
	}

	keys := make([]wire.Key, n)
	for i := range keys {
		keys[i] = g.key(i)
	}

	reason := errPythonScheduler
	if len(g.Tasks) > 0 && g.Tasks[0].Runtime != "go" {
		reason = fmt.Errorf("client: connected to a Dask scheduler, which has no runtime %q; run `gdask scheduler` instead",
			g.Tasks[0].Runtime)
	}
	return c.RejectCalls(keys[0].Prefix(), reason, keys...)
}

// errPythonScheduler is returned for tasks submitted to a Dask scheduler, which only
// accepts graphs of pickled Python objects.
var errPythonScheduler = errors.New("client: connected to a Dask scheduler, which cannot run Go functions; " +
	"run `gdask scheduler` instead, which also supports Dask clients and workers")

func (g *Graph) key(i int) wire.Key {
	if g.Wanted == nil {
		return g.Tasks[i].Key
	}
	return g.Wanted[i]
}

// newState creates the state for a new life of a key. Existing futures keep their state.
// The caller must hold c.mu.
func (c *Client) newState(k wire.Key, generation int64) *keyState {
	if c.err != nil {
		return failedState(k, c.err)
	}

	earlier := c.keys.table.Get(k)
	if earlier != nil {
		earlier.inTable = false
	}

	s := c.keys.table.Add(k)
	s.key = k
	s.futures = 1
	s.inTable = true
	s.generation = generation
	s.earlier = earlier
	s.dropUnwanted()
	return s
}

func (c *Client) sendGraph(g Graph, generation int64) {
	c.recordPrograms(&g)

	m := &wire.UpdateGraph{
		Tasks:          g.Tasks,
		Program:        g.Program,
		SubmittingTask: g.SubmittingTask,
		Generation:     generation,
		FifoTimeout:    wire.Duration(g.FifoTimeout),
	}
	if g.FifoTimeout == 0 {
		m.FifoTimeout = 0.1
	}

	m.Keys = g.Wanted
	if g.Wanted == nil {
		m.Keys = make(wire.KeySet, len(g.Tasks))
		for i := range g.Tasks {
			m.Keys[i] = g.Tasks[i].Key
		}
	}

	c.send(m)
	c.markFinishedActors(m)
}

// FuturesOf returns futures for keys that the scheduler already knows, such as published
// or scattered ones.
func (c *Client) FuturesOf(keys []wire.Key) []Future {
	futures := make([]Future, len(keys))

	c.mu.Lock()
	defer c.mu.Unlock()

	var generation int64
	var queries []wire.Msg
	for i, k := range keys {
		s := c.reusableState(k)
		if s == nil {
			if generation == 0 {
				generation = c.sendGeneration()
			}
			s = c.newState(k, generation)
			queries = append(queries, &wire.ReportKey{Key: k})
		} else {
			s.futures++
		}

		futures[i].c = c
		futures[i].state = s
	}

	if len(queries) > 0 {
		c.send(&wire.ClientDesiresKeys{Keys: keys, Client: c.id})
		c.send(queries...)
	}
	return futures
}

// fireAndForget is the ID of a pseudo-client that every scheduler has. It keeps tasks
// alive that must run even though their results are never read.
const fireAndForget = "fire-and-forget"

// FireAndForget makes the scheduler run f's task to completion even if all of its futures
// are released.
func (c *Client) FireAndForget(f *Future) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if !f.state.neverSent {
		if !c.hasDetachedTasks && c.err == nil {
			acceptedwork.AddSender(c)
		}
		c.hasDetachedTasks = true
		c.send(&wire.ClientDesiresKeys{Keys: []wire.Key{f.state.key}, Client: fireAndForget})
	}
}

// failedState returns the state for a key whose task could not be submitted because of err.
func failedState(k wire.Key, err error) *keyState {
	return &keyState{key: k, futures: 1, status: Erred, err: err, neverSent: true}
}

// errNoClient is returned for decoded futures that have not been bound to a client.
var errNoClient = errors.New("client: decoded future is not bound to a client; use Bind")

// FutureWithoutClient returns a decoded future, which has a key but no client.
func FutureWithoutClient(k wire.Key) *Future {
	return &Future{c: &Client{}, state: failedState(k, fmt.Errorf("%w: %s", errNoClient, k))}
}

// HasClient reports whether the future belongs to a client.
func (f *Future) HasClient() bool { return f.c.pool != nil }

// Cancel cancels futures. Their tasks and all dependents are cancelled too if no other
// client wants them, or unconditionally if force is set.
func (c *Client) Cancel(futures []*Future, force bool) {
	const reason = "user"
	keys := make([]wire.Key, 0, len(futures))

	c.mu.Lock()
	defer c.mu.Unlock()

	for _, f := range futures {
		s := f.state
		if !s.isWanted() { // the key may have a later life by now
			continue
		}

		c.complete(s, Cancelled, &CancelledError{Key: s.key, Reason: reason})
		if force || !(s.neverSent || c.isWantedLater(s)) {
			keys = append(keys, s.key)
		}
	}

	if len(keys) > 0 {
		c.flushReleases()
		c.send(&wire.CancelKeys{Keys: keys, Force: force, Reason: reason})
		c.generations.lastCancel = c.sendGeneration()
	}
}

// isWantedLater reports whether a later submission of the key has a future. The caller must hold c.mu.
func (c *Client) isWantedLater(s *keyState) bool {
	for later := c.keys.table.Get(s.key); later != nil && later != s; later = later.earlier {
		if later.isWanted() {
			return true
		}
	}
	return false
}

// Retry reruns failed tasks, along with any dependencies that caused them to fail. When it returns,
// their futures no longer have the old outcome.
func (c *Client) Retry(ctx context.Context, keys []wire.Key) error {
	_, err := c.Call(ctx, "retry", "keys", keys, "client", c.id)
	return err
}
