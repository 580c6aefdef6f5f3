package gdask_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

// Functions that use locks, queues and events inside tasks.
var (
	countUnder = gdask.Func[int]("countUnder", func(ctx context.Context, lock, path string) (int, error) {
		c, err := gdask.TaskClient(ctx)
		if err != nil {
			return 0, err
		}
		defer func() { _ = c.Close() }()

		l := gdask.NewLock(c, lock)
		if err := l.Lock(ctx); err != nil {
			return 0, err
		}

		b, err := os.ReadFile(path)
		if err != nil {
			return 0, err
		}

		n, _ := strconv.Atoi(string(b))
		if err := os.WriteFile(path, []byte(strconv.Itoa(n+1)), 0o600); err != nil {
			return 0, err
		}
		return n + 1, l.Unlock(ctx)
	})
	passOn = gdask.Func[int]("passOn", func(ctx context.Context, from, to string) (int, error) {
		c, err := gdask.TaskClient(ctx)
		if err != nil {
			return 0, err
		}
		defer func() { _ = c.Close() }()

		v, err := gdask.NewQueue[int](c, from, 0).Get(ctx)
		if err != nil {
			return 0, err
		}
		return v, gdask.NewQueue[int](c, to, 0).Put(ctx, v+1)
	})
	holdLock = gdask.Func[bool]("holdLock", func(ctx context.Context, lock string) (bool, error) {
		c, err := gdask.TaskClient(ctx)
		if err != nil {
			return false, err
		}
		if err := gdask.NewLock(c, lock).Lock(ctx); err != nil {
			return false, err
		}

		if err := gdask.NewEvent(c, lock+" is held").Set(ctx); err != nil {
			return false, err
		}

		<-ctx.Done()
		return false, ctx.Err()
	})
)

func TestCoordination(t *testing.T) {
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 120*time.Second)
			c := newClient(t, ctx, o)
			t.Run("queue", func(t *testing.T) { testQueue(t, ctx, c) })
			t.Run("queue of futures", func(t *testing.T) { testQueueOfFutures(t, ctx, c) })
			t.Run("queue in tasks", func(t *testing.T) { testQueueInTasks(t, ctx, c) })
			t.Run("variable", func(t *testing.T) { testVariable(t, ctx, c) })
			t.Run("event", func(t *testing.T) { testEvent(t, ctx, c) })
			t.Run("lock", func(t *testing.T) { testLock(t, ctx, c) })
			t.Run("lock in tasks", func(t *testing.T) { testLockInTasks(t, ctx, c) })
			t.Run("semaphore", func(t *testing.T) { testSemaphore(t, ctx, c) })
			t.Run("multi-lock", func(t *testing.T) { testMultiLock(t, ctx, c) })
		})
	}
}

type position struct {
	X, Y int
	Tags []string
}

func testQueue(t *testing.T, ctx context.Context, c *gdask.Client) {
	q := gdask.NewQueue[position](c, "", 2)
	a := position{1, 2, []string{"a"}}
	b := position{X: 3}
	must(t, q.Put(ctx, a))
	must(t, q.Put(ctx, b))

	mustTimeOut(t, ctx, func(ctx context.Context) error { return q.Put(ctx, a) })
	if n, err := q.Len(ctx); n != 2 || err != nil {
		t.Errorf("%d items, %v", n, err)
	}

	got, err := gdask.NewQueue[position](c, q.Name(), 0).Get(ctx)
	if err != nil || !reflect.DeepEqual(got, a) {
		t.Errorf("got %v, %v", got, err)
	}

	all, err := q.GetBatch(ctx, 0)
	if err != nil || len(all) != 1 || all[0].X != 3 {
		t.Errorf("got %v, %v", all, err)
	}

	mustTimeOut(t, ctx, func(ctx context.Context) error {
		_, err := q.Get(ctx)
		return err
	})

	lists := gdask.NewQueue[any](c, "", 0)
	must(t, lists.Put(ctx, []any{1, "two", []any{3.5}}))
	if v, err := lists.Get(ctx); err != nil || !reflect.DeepEqual(v, []any{1, "two", []any{3.5}}) {
		t.Errorf("a list came back as %#v, %v", v, err)
	}

	big := gdask.NewQueue[[]byte](c, "", 0)
	must(t, big.Put(ctx, make([]byte, 1<<20)))
	if v, err := big.Get(ctx); err != nil || len(v) != 1<<20 {
		t.Errorf("%d bytes, %v", len(v), err)
	}

	must(t, q.Close())
	must(t, q.Close())
	if err := q.Put(ctx, a); err == nil {
		t.Error("an item was put into a closed queue")
	}
}

func testQueueOfFutures(t *testing.T, ctx context.Context, c *gdask.Client) {
	q := gdask.NewQueue[*gdask.Future[int]](c, "", 0)
	f := add.Submit(c, 20, 22)
	must(t, q.Put(ctx, f))
	f.Release()
	got, err := q.Get(ctx)

	must(t, err)
	if v, err := got.Result(ctx); v != 42 || err != nil {
		t.Errorf("got %d, %v", v, err)
	}

	values := gdask.NewQueue[int](c, "", 0)
	must(t, values.PutFuture(ctx, got))

	got.Release()
	if v, err := values.Get(ctx); v != 42 || err != nil {
		t.Errorf("got %d, %v", v, err)
	}

	must(t, gdask.NewQueue[int](c, q.Name(), 0).Put(ctx, 1))
	if _, err := q.Get(ctx); err == nil {
		t.Error("a value was read as a future")
	}

	var none *gdask.Future[int]
	if err := q.Put(ctx, none); err == nil {
		t.Error("a nil future is no error")
	}
}

func testQueueInTasks(t *testing.T, ctx context.Context, c *gdask.Client) {
	in := gdask.NewQueue[int](c, "", 0)
	out := gdask.NewQueue[int](c, "", 0)
	f := passOn.Submit(c, in.Name(), out.Name())
	must(t, in.Put(ctx, 5))
	if v, err := out.Get(ctx); v != 6 || err != nil {
		t.Errorf("got %d, %v (%v)", v, err, f.Exception(ctx))
	}
}

func testVariable(t *testing.T, ctx context.Context, c *gdask.Client) {
	v := gdask.NewVariable[string](c, "")
	mustTimeOut(t, ctx, func(ctx context.Context) error {
		_, err := v.Get(ctx)
		return err
	})

	must(t, v.Set(ctx, "x"))
	if got, err := v.Get(ctx); got != "x" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}

	n := gdask.NewVariable[int](c, v.Name())
	f := add.Submit(c, 1, 2)
	must(t, n.SetFuture(ctx, f))
	f.Release()

	for range 2 {
		if got, err := n.Get(ctx); got != 3 || err != nil {
			t.Errorf("got %d, %v", got, err)
		}
	}

	g, err := gdask.NewVariable[*gdask.Future[int]](c, v.Name()).Get(ctx)
	must(t, err)

	must(t, v.Delete())
	if got, err := g.Result(ctx); got != 3 || err != nil {
		t.Errorf("got %d, %v", got, err)
	}
}

func testEvent(t *testing.T, ctx context.Context, c *gdask.Client) {
	e, same := gdask.NewEvent(c, "e"), gdask.NewEvent(c, "e")
	mustTimeOut(t, ctx, e.Wait)
	done := make(chan error, 1)
	go func() { done <- same.Wait(ctx) }()
	must(t, e.Set(ctx))

	must(t, <-done)
	if set, err := same.IsSet(ctx); !set || err != nil {
		t.Errorf("set: %v, %v", set, err)
	}

	must(t, same.Clear(ctx))
	if set, err := e.IsSet(ctx); set || err != nil {
		t.Errorf("set: %v, %v", set, err)
	}
}

func testLock(t *testing.T, ctx context.Context, c *gdask.Client) {
	l, same := gdask.NewLock(c, "l"), gdask.NewLock(c, "l")
	must(t, l.Lock(ctx))
	if ok, err := same.TryLock(ctx); ok || err != nil {
		t.Errorf("locked twice: %v, %v", ok, err)
	}

	mustTimeOut(t, ctx, same.Lock)
	if held, err := same.Locked(ctx); !held || err != nil {
		t.Errorf("held %v, %v", held, err)
	}

	must(t, l.Unlock(ctx))
	if err := l.Unlock(ctx); !errors.Is(err, gdask.ErrNotHeld) {
		t.Errorf("second unlock: %v", err)
	}

	other, err := gdask.NewClient(ctx, c.SchedulerAddress(), gdask.ClientOptions{NotDefault: true})
	must(t, err)
	must(t, gdask.NewLock(other, "l").Lock(ctx))
	must(t, other.Close()) // releases the lock
	must(t, same.Lock(ctx))
	must(t, same.Unlock(ctx))
}

func testLockInTasks(t *testing.T, ctx context.Context, c *gdask.Client) {
	path := filepath.Join(t.TempDir(), "n")
	must(t, os.WriteFile(path, []byte("0"), 0o600))

	fs := make([]*gdask.Future[int], 20)
	for i := range fs {
		fs[i] = countUnder.With(gdask.Options{Impure: true}).Submit(c, "counter "+path, path)
	}

	if _, err := gdask.Gather(ctx, fs); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(path); string(b) != "20" || err != nil {
		t.Errorf("counted %s, %v", b, err)
	}
}

func testSemaphore(t *testing.T, ctx context.Context, c *gdask.Client) {
	s := gdask.NewSemaphore(c, "s", 2)
	must(t, s.Acquire(ctx))
	must(t, s.Acquire(ctx))

	mustTimeOut(t, ctx, s.Acquire)
	if n, err := s.Value(ctx); n != 2 || err != nil {
		t.Errorf("%d leases, %v", n, err)
	}
	if err := gdask.NewSemaphore(c, "s", 3).Acquire(ctx); err == nil {
		t.Error("another number of leases is no error")
	}

	must(t, s.Release(ctx))
	if ok, err := s.TryAcquire(ctx); !ok || err != nil {
		t.Errorf("a free lease: %v, %v", ok, err)
	}

	must(t, s.Close(ctx))
	if err := s.Release(ctx); !errors.Is(err, gdask.ErrNotHeld) {
		t.Errorf("release after close: %v", err)
	}

	for _, n := range []int{0, -1} {
		if err := gdask.NewSemaphore(c, fmt.Sprint("s", n), n).Acquire(ctx); err == nil {
			t.Errorf("%d leases are no error", n)
		}
	}
}

func testMultiLock(t *testing.T, ctx context.Context, c *gdask.Client) {
	a := gdask.NewMultiLock(c, "x", "y")
	b := gdask.NewMultiLock(c, "y", "z")
	must(t, a.Lock(ctx))

	mustTimeOut(t, ctx, b.Lock)
	if ok, err := b.TryLock(ctx); ok || err != nil {
		t.Errorf("locked twice: %v, %v", ok, err)
	}

	must(t, b.LockAny(ctx, 1))
	must(t, a.Unlock(ctx))

	must(t, b.Unlock(ctx))
	if err := b.Unlock(ctx); !errors.Is(err, gdask.ErrNotHeld) {
		t.Errorf("second unlock: %v", err)
	}
	if err := gdask.NewMultiLock(c).Lock(ctx); err == nil {
		t.Error("no locks are no error")
	}
}

// Each Get is cancelled at about the time its item arrives. If Get does not return the
// item, it must stay in the queue.
func TestQueue_CancelledGetLosesNoItem(t *testing.T) {
	const n = 300
	ctx := testContext(t, 60*time.Second)

	c := newClient(t, ctx, clusterKinds["processes"])
	q := gdask.NewQueue[int](c, "", 0)
	var got []int
	cancelled := 0
	for i := range n {
		wait, cancel := context.WithCancel(ctx)
		put := make(chan error, 1)
		go func() {
			err := q.Put(ctx, i)
			for range i % 7 {
				runtime.Gosched()
			}
			cancel()
			put <- err
		}()

		if v, err := q.Get(wait); err == nil {
			got = append(got, v)
		} else {
			cancelled++
		}

		if err := <-put; err != nil {
			t.Fatal(err)
		}
	}

	for len(got) < n {
		v, err := q.Get(ctx)
		if err != nil {
			t.Fatalf("%v: %d of %d items are left, %d waits were cancelled", err, len(got), n, cancelled)
		}
		got = append(got, v)
	}

	slices.Sort(got)
	for i, v := range got {
		if i != v {
			t.Fatalf("item %d came twice or never", i)
		}
	}
	if size, err := q.Len(ctx); err != nil || size != 0 {
		t.Errorf("%d items are left in the queue, %v", size, err)
	}
}
