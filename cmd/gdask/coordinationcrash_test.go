//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

// killableScheduler is a scheduler process that can be replaced at the same address.
type killableScheduler struct {
	t            *testing.T
	port, states string
	process      *child
}

func startKillableScheduler(t *testing.T) *killableScheduler {
	t.Helper()
	s := &killableScheduler{t: t, port: freePort(t), states: t.TempDir()}
	s.start()
	return s
}

func (s *killableScheduler) start() {
	s.t.Helper()
	config := write(s.t, "scheduler.json", fmt.Sprintf(`{"token": %q, "scheduler": {"state-directory": %q}}`, lastingToken, s.states))
	s.process = spawn(s.t, "scheduler", "--host=127.0.0.1", "--port="+s.port, "--dashboard-address=none", "--config="+config)
	s.process.out.await(s.t, "Scheduler at:", s.process.done)
}

func (s *killableScheduler) end(how os.Signal) {
	s.t.Helper()
	s.process.signal(s.t, how)
	<-s.process.done
}

func (s *killableScheduler) connect(ctx context.Context) *gdask.Client {
	s.t.Helper()

	client, err := gdask.NewClient(ctx, "tcp://127.0.0.1:"+s.port, gdask.ClientOptions{NotDefault: true})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = client.Close() }) // the scheduler may be gone
	return client
}

// contenders pass numbers through a queue and take turns with locks until they are stopped.
type contenders struct {
	stop     atomic.Bool
	progress chan struct{}
	inside   [2]atomic.Int32
}

// pass puts consecutive numbers in a queue, and checks that exactly those come out.
func (c *contenders) pass(ctx context.Context, queue *gdask.Queue[int]) (produce, consume func() error) {
	const end = -1
	produce = func() error {
		for i := 0; !c.stop.Load(); i++ {
			if err := queue.Put(ctx, i); err != nil {
				return err
			}
		}
		return queue.Put(ctx, end)
	}

	return produce, func() error {
		for want := 0; ; want++ {
			got, err := queue.Get(ctx)
			if err != nil || got == end {
				return err
			}
			if got != want {
				return fmt.Errorf("got item %d, want %d", got, want)
			}

			select {
			case c.progress <- struct{}{}:
			default:
			}
		}
	}
}

func (c *contenders) takeTurns(ctx context.Context, client *gdask.Client, kind int) func() error {
	var lock interface {
		Lock(context.Context) error
		Unlock(context.Context) error
	} = gdask.NewLock(client, "lock")
	if kind == 1 {
		lock = gdask.NewMultiLock(client, "a", "b")
	}

	return func() error {
		for !c.stop.Load() {
			if err := lock.Lock(ctx); err != nil {
				return err
			}
			if c.inside[kind].Add(1) > 1 {
				return fmt.Errorf("%T has two holders", lock)
			}

			_, err := gdask.NewEvent(client, "unset").IsSet(ctx) // keeps the lock through some outages
			c.inside[kind].Add(-1)
			if err = errors.Join(err, lock.Unlock(ctx)); err != nil {
				return err
			}
		}

		return nil
	}
}

func TestCoordination_SurvivesSchedulerKills(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*testTimeout)
	defer cancel()

	s := startKillableScheduler(t)
	c := &contenders{progress: make(chan struct{})}
	var running sync.WaitGroup
	defer running.Wait()
	defer c.stop.Store(true)

	for i, client := range []*gdask.Client{s.connect(ctx), s.connect(ctx)} {
		produce, consume := c.pass(ctx, gdask.NewQueue[int](client, fmt.Sprint("numbers-", i), 3))
		for _, run := range []func() error{produce, consume, c.takeTurns(ctx, client, 0), c.takeTurns(ctx, client, 1)} {
			running.Go(func() {
				if err := run(); err != nil {
					t.Error(err)
					cancel()
				}
			})
		}
	}

	for _, how := range []os.Signal{syscall.SIGKILL, syscall.SIGKILL, syscall.SIGTERM, syscall.SIGKILL, syscall.SIGKILL, syscall.SIGKILL} {
		for range 20 {
			select {
			case <-c.progress:
			case <-ctx.Done():
				t.Fatalf("no progress:\n%s", s.process.err)
			}
		}

		s.end(how)
		s.start()
	}
}

func TestCoordination_OutageDeadlinesAndLostLocks(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s := startKillableScheduler(t)
	client := s.connect(ctx)
	queue := gdask.NewQueue[int](client, "queue", 0)
	kept := gdask.NewLock(client, "kept")
	freed := gdask.NewLock(client, "freed")
	check(errors.Join(queue.Put(ctx, 1), kept.Lock(ctx), freed.Lock(ctx)))

	s.end(syscall.SIGKILL)
	soon, stop := context.WithTimeout(ctx, 100*time.Millisecond)
	defer stop()

	if _, err := queue.Get(soon); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("get in the outage: %v", err)
	}
	if err := freed.Unlock(soon); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("unlock in the outage: %v", err)
	}

	s.start()
	if got, err := queue.Get(ctx); err != nil || got != 1 {
		t.Errorf("get after the outage: %d, %v", got, err)
	}

	check(freed.Lock(ctx))
	if free, err := gdask.NewLock(s.connect(ctx), "kept").TryLock(ctx); err != nil || free {
		t.Errorf("a held lock is free: %v, %v", free, err)
	}

	s.end(syscall.SIGKILL)
	s.states = t.TempDir()
	s.start()
	if err := kept.Unlock(ctx); !errors.Is(err, gdask.ErrNotHeld) {
		t.Errorf("unlock after the journal was lost: %v", err)
	}
}
