package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// A take holds the items of a get. Until the scheduler confirms it, they may also go to another consumer.
type take struct {
	batch any // as in the request: false for a single item
	items wire.Opaque
	kept  chan bool // unbuffered; closed if no caller gets the items
}

// takeItems returns the confirmed response to a get.
func (q *Queue) takeItems(ctx context.Context, batch any) (wire.Opaque, error) {
	for {
		t := q.resumeTake(batch)
		if t == nil {
			r := &request{op: "queue_get", fields: []any{"name", q.name, "batch", batch}, blocking: true}
			items, err := q.c.perform(ctx, r)
			if err != nil || r.id.lane == "" {
				return items, err
			}

			t = &take{batch: batch, items: items, kept: make(chan bool)}
			_, started := q.c.inBackground(ctx, func(ctx context.Context) { q.settle(ctx, t, r.id) })
			if !started {
				return wire.Opaque{}, ErrClosed
			}
		}

		kept, err := q.awaitTake(ctx, t)
		if kept || err != nil {
			return t.items, err
		}
	}
}

// resumeTake returns a take whose caller gave up, if any, so that a consumer that tries again gets its items in order.
func (q *Queue) resumeTake(batch any) *take {
	q.mu.Lock()
	defer q.mu.Unlock()

	for i, t := range q.interrupted {
		if t.batch == batch {
			q.interrupted = slices.Delete(q.interrupted, i, i+1)
			return t
		}
	}
	return nil
}

func (q *Queue) awaitTake(ctx context.Context, t *take) (kept bool, err error) {
	select {
	case kept = <-t.kept:
		return kept, nil
	case <-ctx.Done():
	}

	select {
	case kept = <-t.kept:
		return kept, nil
	case <-time.After(lateResponseTimeout):
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	q.interrupted = append(q.interrupted, t)
	return false, timeoutError(ctx, "the scheduler did not confirm the get; keep this client open so that it can return the items")
}

// settle confirms t, and passes its items to a waiting caller or else back to the queue.
func (q *Queue) settle(ctx context.Context, t *take, id requestID) {
	q.c.takes.Add(1)
	defer q.c.takes.Add(-1)

	kept, err := q.c.confirm(ctx, id)
	if kept {
		select {
		case t.kept <- true:
			return
		case <-time.After(lateResponseTimeout):
		}
	}
	close(t.kept)

	if kept {
		err = q.putBack(ctx, t)
	}
	if err != nil {
		q.c.settings.Logger.Warn("the items of an interrupted get may be lost", "queue", q.name, "error", err)
	}
}

// putBack appends the items of t to the queue, even if q has been closed.
func (q *Queue) putBack(ctx context.Context, t *take) (err error) {
	items := []wire.Opaque{t.items}
	if t.batch != any(false) {
		items, err = listElements(t.items)
	}

	for _, item := range items {
		e, itemErr := q.receive(item)
		if itemErr == nil {
			itemErr = q.put(ctx, e)
		}
		if e.Future != nil {
			e.Future.Release()
		}
		err = errors.Join(err, itemErr)
	}
	return err
}

// settleTimeout is how long Close waits for the items of interrupted gets to go back.
const settleTimeout = 5 * time.Second

func (c *Client) waitForTakes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()

	for c.takes.Load() > 0 {
		if err := wait.Sleep(ctx, 10*time.Millisecond); err != nil {
			return fmt.Errorf("the queue items of an interrupted get may be lost: %w", err)
		}
	}
	return nil
}
