package exec

import (
	"context"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/internal/lease"
	"github.com/gdask/gdask/sdk/internal/ownership"
)

// taskContext is the context of a run. Package context would need several allocations per
// task, whereas a taskContext is embedded in the Run and creates its channel lazily.
type taskContext struct {
	run *Run

	mu         sync.Mutex
	done       chan struct{}
	err        error
	afterFuncs map[*afterFunc]struct{}
}

type afterFunc struct{ f func() }

var _ context.Context = (*taskContext)(nil)

// Deadline implements context.Context.
func (c *taskContext) Deadline() (time.Time, bool) {
	if l := c.run.limit; l != nil {
		return l.getDeadline()
	}
	return time.Time{}, false
}

// Done implements context.Context.
func (c *taskContext) Done() <-chan struct{} {
	_ = c.run.checkLocks()

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.done == nil {
		c.done = make(chan struct{})
		if c.err != nil {
			close(c.done)
		}
	}
	return c.done
}

// Err implements context.Context.
func (c *taskContext) Err() error {
	_ = c.run.checkLocks()

	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// runKey is the context key for the task's Run.
type runKey struct{}

// Value implements context.Context.
func (c *taskContext) Value(key any) any {
	switch key {
	case runKey{}, lease.TaskKey{}:
		return c.run
	case ownership.StoresResultKey{}:
		return c.run.msg != nil && !c.run.msg.Actor
	case assignedKey{}:
		return c.run.assigned
	case hook.HostKey():
		return c.run.executor.settings.Worker
	}

	if labels := c.run.labels; labels != nil { // lets pprof.Do restore the goroutine's labels
		return labels.Value(key)
	}
	return nil
}

// AfterFunc allows package context to derive child contexts without starting a goroutine
// for each.
func (c *taskContext) AfterFunc(f func()) (stop func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.err != nil {
		go f() // context.AfterFunc runs f in its own goroutine
		return func() bool { return false }
	}

	a := &afterFunc{f}
	if c.afterFuncs == nil {
		c.afterFuncs = make(map[*afterFunc]struct{})
	}
	c.afterFuncs[a] = struct{}{}

	return func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		_, waiting := c.afterFuncs[a]
		delete(c.afterFuncs, a)
		return waiting
	}
}

func (c *taskContext) cancel(err error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}

	c.err = err
	if c.done != nil {
		close(c.done)
	}

	funcs := c.afterFuncs
	c.afterFuncs = nil
	c.mu.Unlock()

	for a := range funcs {
		go a.f()
	}
}

// FromContext returns the run associated with ctx, or nil if there is none.
func FromContext(ctx context.Context) *Run {
	r, _ := ctx.Value(runKey{}).(*Run)
	return r
}
