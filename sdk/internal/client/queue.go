package client

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// An Entry is a queue item or a variable's value. It holds either a future or encoded data.
type Entry struct {
	Future *Future // nil if the entry holds Value
	Value  wire.Opaque
}

// store sends a request that stores e in the named queue or variable.
func (c *Client) store(ctx context.Context, op, name string, e Entry) error {
	f := e.Future
	if f == nil {
		_, err := c.callAndWait(ctx, op, "name", name, "data", e.Value)
		return err
	}
	if err := f.SubmitError(); err != nil {
		return err
	}

	// If the request overtook the submission, which may be another client's, it could store an earlier life of the key.
	if err := f.c.awaitStream(ctx, operations[op].follows, f); err != nil {
		return fmt.Errorf("client: the scheduler has not confirmed task %s: %w", f.Key(), err)
	}

	_, err := c.callAndWait(ctx, op, "name", name, "key", f.Key())
	return err
}

// A Queue is a FIFO queue shared by all clients that use the same name.
type Queue struct {
	c        *Client
	name     string
	limit    int
	creating ctxMutex // held during the first request

	mu          sync.Mutex
	created     bool
	closed      bool
	interrupted []*take // oldest first
}

// Queue returns the queue with the given name, or with a random name if it is empty. The
// queue is created on the scheduler on first use. If limit is positive, the queue holds
// at most that many items.
func (c *Client) Queue(name string, limit int) *Queue {
	return &Queue{c: c, name: nameOrRandom("queue", name), limit: limit, creating: newCtxMutex()}
}

// Name returns the queue's name.
func (q *Queue) Name() string { return q.name }

var errQueueClosed = errors.New("client: queue is closed; create a new one")

func (q *Queue) create(ctx context.Context) error {
	if err := q.creating.Lock(ctx); err != nil {
		return err
	}
	defer q.creating.Unlock()

	if created, err := q.isCreated(); created || err != nil {
		return err
	}
	if _, err := q.c.callNow(ctx, "queue_create", "name", q.name, "maxsize", q.limit); err != nil {
		return err
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	q.created = true
	if q.closed { // Close was called while the queue was being created
		err := q.c.sendDeletion("queue_release", q.name)
		return errors.Join(errQueueClosed, err)
	}
	return nil
}

// isCreated reports whether the queue has been created. It returns an error if the queue
// is closed.
func (q *Queue) isCreated() (created bool, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.closed {
		return false, errQueueClosed
	}
	return q.created, nil
}

// Put appends an item, blocking until there is room.
func (q *Queue) Put(ctx context.Context, e Entry) error {
	if err := q.create(ctx); err != nil {
		return err
	}
	return q.put(ctx, e)
}

func (q *Queue) put(ctx context.Context, e Entry) error {
	return q.c.store(ctx, "queue_put", q.name, e)
}

// Get removes and returns the first item, blocking until one is available. No item is
// lost if ctx is done just as it arrives.
func (q *Queue) Get(ctx context.Context) (Entry, error) {
	if err := q.create(ctx); err != nil {
		return Entry{}, err
	}

	o, err := q.takeItems(ctx, false)
	if err != nil {
		return Entry{}, err
	}
	return q.receive(o)
}

// GetBatch removes and returns n items, blocking until that many are available. If n is
// 0, it returns all queued items.
func (q *Queue) GetBatch(ctx context.Context, n int) ([]Entry, error) {
	if err := q.create(ctx); err != nil {
		return nil, err
	}

	batch := any(n)
	if n == 0 {
		batch = true
	}

	o, err := q.takeItems(ctx, batch)
	if err != nil {
		return nil, err
	}

	parts, err := listElements(o)
	if err != nil {
		return nil, fmt.Errorf("client: items of queue %s: %w", q.name, err)
	}

	entries := make([]Entry, len(parts))
	for i := range parts {
		if entries[i], err = q.receive(parts[i]); err != nil {
			return nil, err
		}
	}
	return entries, nil
}

// receive decodes an item. If it is a future, receive acknowledges it; the scheduler
// keeps the result alive until then.
func (q *Queue) receive(o wire.Opaque) (Entry, error) {
	e, _, err := q.c.decodeEntry(o)
	if err != nil {
		return e, fmt.Errorf("client: item of queue %s: %w", q.name, err)
	}
	if e.Future != nil {
		err = q.c.sendOp("queue-future-release", "name", q.name, "key", e.Future.Key())
	}
	return e, err
}

// Len returns the number of items in the queue.
func (q *Queue) Len(ctx context.Context) (int, error) {
	if err := q.create(ctx); err != nil {
		return 0, err
	}
	return readInt(q.c.callNow(ctx, "queue_qsize", "name", q.name))
}

// Close releases this client's use of the queue. The scheduler deletes the queue and its
// items once no client uses it. Subsequent calls do nothing.
func (q *Queue) Close() error {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.closed {
		return nil
	}
	q.closed = true

	if !q.created {
		return nil
	}
	return q.c.sendDeletion("queue_release", q.name)
}

// decodeEntry decodes an item, converting a key into a future that belongs to c.
func (c *Client) decodeEntry(o wire.Opaque) (e Entry, token string, err error) {
	kind, _ := o.Field("type")
	value, _ := o.Field("value")
	if kind.Text() != "Future" {
		e.Value = value
		return e, "", nil
	}

	k, _, err := wire.ParseKey(value.Raw)
	if err != nil {
		return e, "", err
	}

	t, _ := o.Field("token")
	e.Future = &c.FuturesOf([]wire.Key{k})[0]
	return e, t.Text(), nil
}

// listElements returns the elements of a msgpack array.
func listElements(o wire.Opaque) ([]wire.Opaque, error) {
	n, b, err := msgp.ReadArrayHeaderBytes(o.Raw)
	if err != nil {
		return nil, err
	}

	parts := make([]wire.Opaque, 0, min(int(n), len(b)))
	for range n {
		rest, err := msgp.Skip(b)
		if err != nil {
			return nil, err
		}
		size := len(b) - len(rest)
		parts = append(parts, wire.Opaque{Raw: b[:size:size], Frames: o.Frames})
		b = rest
	}

	return parts, nil
}
