//go:build linux

package chaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// queueBacklog is the number of items left in the queue, so that every restart finds some.
const queueBacklog = 10

// checkedQueue checks that each acknowledged item is delivered exactly once. An item whose
// Put failed may be delivered, but not twice.
type checkedQueue struct {
	queue       *gdask.Queue[int]
	last        int          // the items are 1 to last
	undelivered map[int]bool // acknowledged, but not delivered yet
	delivered   map[int]bool
}

func newCheckedQueue(c *gdask.Client) *checkedQueue {
	return &checkedQueue{queue: gdask.NewQueue[int](c, "chaos", 0), undelivered: map[int]bool{}, delivered: map[int]bool{}}
}

// step puts an item, and gets one if the backlog is full.
func (q *checkedQueue) step(ctx context.Context) error {
	q.last++
	if err := q.queue.Put(ctx, q.last); err != nil {
		return err
	}
	q.undelivered[q.last] = true

	if len(q.undelivered) <= queueBacklog {
		return nil
	}
	return q.get(ctx)
}

func (q *checkedQueue) get(ctx context.Context) error {
	n, err := q.queue.Get(ctx)
	if err != nil {
		return err
	}
	if n < 1 || n > q.last || q.delivered[n] {
		return violation("queue returned %d (duplicate: %v) after %d puts", n, q.delivered[n], q.last)
	}

	q.delivered[n] = true
	delete(q.undelivered, n)
	return nil
}

// drain gets the remaining items. It must be called after the last fault.
func (q *checkedQueue) drain(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()

	for len(q.undelivered) > 0 {
		err := q.get(ctx)
		if err == nil {
			continue
		}

		// A Get may still fail on a connection that the last fault cut, so retry unless it is a violation.
		isViolation := errors.As(err, new(*violationError))
		if isViolation || wait.Sleep(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("queue did not deliver the acknowledged items %v: %w",
				slices.Sorted(maps.Keys(q.undelivered)), err)
		}
	}
	return nil
}

// holdLock returns a step in which one client holds a lock while another keeps trying to
// take it. The lock is held most of the time, and so during most restarts.
func (b *backgroundWork) holdLock() func(context.Context) error {
	holder := gdask.NewLock(b.direct[0], "chaos-exclusive")
	competitor := gdask.NewLock(b.direct[1], "chaos-exclusive")
	return func(ctx context.Context) error {
		holder, competitor = competitor, holder
		if err := holder.Lock(ctx); err != nil {
			return violation("lock: %w", err)
		}

		for range 10 {
			_ = wait.Sleep(ctx, 20*time.Millisecond)
			taken, err := competitor.TryLock(ctx)
			if err != nil {
				return errors.Join(violation("try lock: %w", err), holder.Unlock(ctx))
			}
			if taken {
				return errors.Join(violation("the lock has two holders"), holder.Unlock(ctx), competitor.Unlock(ctx))
			}
		}

		if err := holder.Unlock(ctx); err != nil {
			return violation("unlock: %w", err)
		}
		return nil
	}
}

// touch is a task that creates a file after a while.
var touch = gdask.Func[bool]("gdask.chaos.touch", func(ctx context.Context, file string) (bool, error) {
	if err := wait.Sleep(ctx, 100*time.Millisecond); err != nil {
		return false, err
	}
	return true, os.WriteFile(file, nil, 0o600)
})

// fireAndForget returns a step in which a client submits a task and closes without waiting
// for it. If Close succeeds, the task must run; otherwise the step times out.
func fireAndForget(scheduler, dir string) func(context.Context) error {
	serial := 0
	return func(ctx context.Context) error {
		c, err := gdask.NewClient(ctx, scheduler, gdask.ClientOptions{NotDefault: true})
		if err != nil {
			return err
		}

		serial++
		file := filepath.Join(dir, fmt.Sprint("forgotten-", serial))
		gdask.FireAndForget(touch.Submit(c, file))

		if err := c.Close(); err != nil {
			return err
		}

		for {
			if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
				return err
			}
			if err := wait.Sleep(ctx, 20*time.Millisecond); err != nil {
				return err
			}
		}
	}
}
