//go:build linux

package chaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// stepTimeout limits one step of the background work, regardless of faults.
const stepTimeout = 2 * time.Minute

// backgroundWork exercises an actor, a queue, locks, events, scattered data, large values
// and fire-and-forget tasks while the graphs run. A step may fail because of a fault, but
// hanging or returning an impossible result is a violation.
type backgroundWork struct {
	options *Options
	client  *gdask.Client

	// The direct clients bypass the proxy. Only scheduler restarts affect them, so their calls must succeed.
	direct [2]*gdask.Client

	// keepsData is set if no enabled fault destroys a worker's data.
	keepsData bool
	queue     *checkedQueue
	wg        sync.WaitGroup

	mu         sync.Mutex     // guards the fields below
	count      map[string]int // steps by name; failures are prefixed with "failed "
	violations []error
}

// startBackgroundWork starts goroutines that run until ctx is done.
func (c *chaosRun) startBackgroundWork(ctx context.Context) (_ *backgroundWork, err error) {
	b := &backgroundWork{options: c.options, client: c.client, queue: newCheckedQueue(c.client), count: map[string]int{}}
	b.keepsData = !slices.ContainsFunc(c.chosen, func(f fault) bool {
		return f.name != killScheduler && f.name != stopScheduler
	})

	for i := range b.direct {
		b.direct[i], err = gdask.NewClient(ctx, c.scheduler.Address, gdask.ClientOptions{NotDefault: true})
		if err != nil {
			return nil, errors.Join(err, b.closeClients())
		}
	}

	steps := map[string]func(context.Context) error{
		"actor calls":           b.callActor(),
		"queue items":           b.queue.step,
		"locks":                 b.contendForLock(),
		"events":                b.publishEvents(),
		"broadcasts":            b.broadcast,
		"large results":         b.readLargeResults(c.faults.memoryLimit),
		"exclusive locks":       b.holdLock(),
		"fire-and-forget tasks": fireAndForget(c.scheduler.Address, c.dir),
	}
	for name, step := range steps {
		b.wg.Go(func() { b.repeat(ctx, name, step) })
	}

	return b, nil
}

func (b *backgroundWork) closeClients() (err error) {
	for _, c := range b.direct {
		if c != nil {
			err = errors.Join(err, c.Close())
		}
	}
	return err
}

// violationError is an error that no fault can explain.
type violationError struct{ error }

func (e *violationError) Unwrap() error { return e.error }

func violation(format string, args ...any) error {
	return &violationError{fmt.Errorf(format, args...)}
}

// repeat runs step in a loop until ctx is done.
func (b *backgroundWork) repeat(ctx context.Context, name string, step func(context.Context) error) {
	for ctx.Err() == nil {
		stepCtx, cancel := context.WithTimeoutCause(ctx, stepTimeout,
			violation("%s: step did not finish within %v", name, stepTimeout))
		err := step(stepCtx)
		if timeoutErr := context.Cause(stepCtx); timeoutErr != nil && ctx.Err() == nil {
			err = errors.Join(timeoutErr, err)
		}
		cancel()

		if ctx.Err() == nil || !errors.Is(err, context.Canceled) {
			b.record(name, err)
		}
		_ = wait.Sleep(ctx, 20*time.Millisecond)
	}
}

func (b *backgroundWork) record(name string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	switch {
	case errors.As(err, new(*violationError)):
		b.violations = append(b.violations, fmt.Errorf("%s: %w", name, err))
	case err != nil:
		b.count["failed "+name]++
		b.options.debugf("%s: step failed: %v", name, err)
	default:
		b.count[name]++
	}
}

// finish waits for the goroutines to exit and drains the queue. It returns the step counts
// and any violations.
func (b *backgroundWork) finish(ctx context.Context) (string, error) {
	b.wg.Wait()
	if ctx.Err() == nil {
		b.violations = append(b.violations, b.queue.drain(ctx))
	}
	return formatCounts(b.count), errors.Join(append(b.violations, b.closeClients())...)
}

// formatCounts formats counts like "cut connections 3, kill worker 7".
func formatCounts(count map[string]int) string {
	var s []string
	for _, name := range slices.Sorted(maps.Keys(count)) {
		s = append(s, fmt.Sprintf("%s %d", name, count[name]))
	}
	return strings.Join(s, ", ")
}

// counter is an actor.
type counter struct{ n int }

// Inc increments the counter and returns the new value.
func (c *counter) Inc() int {
	c.n++
	return c.n
}

var newCounter = gdask.ActorFunc[*counter]("gdask.chaos.counter", func(int) *counter { return &counter{} })

// callActor returns a step that increments a counter. The counter must never decrease,
// and may only skip values for calls that failed. If the actor is lost, the next step
// creates a new one.
func (b *backgroundWork) callActor() func(context.Context) error {
	var future *gdask.Future[gdask.Actor[*counter]]
	var actor gdask.Actor[*counter]
	last := 0
	failed := 0
	serial := 0
	return func(ctx context.Context) (err error) {
		if future == nil {
			serial++
			f := newCounter.With(gdask.Options{Impure: true}).Submit(b.client, serial)
			if actor, err = f.Result(ctx); err != nil {
				f.Release()
				return err
			}

			future = f
			last = 0
			failed = 0
		}

		n, err := gdask.Call[int](ctx, actor, "Inc").Result(ctx)
		switch {
		case errors.As(err, new(*gdask.ActorLostError)):
			future.Release()
			future = nil
		case err != nil:
			failed++ // the call may still have run
		case n <= last || n > last+1+failed:
			return violation("actor returned %d after %d, with %d failed calls that may have run", n, last, failed)
		default:
			last = n
			failed = 0
		}

		return err
	}
}

// locked is a task that holds a lock briefly.
var locked = gdask.Func[bool]("gdask.chaos.locked", func(ctx context.Context, serial int) (_ bool, err error) {
	c, err := gdask.TaskClient(ctx)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	l := gdask.NewLock(c, "chaos")
	if err := l.Lock(ctx); err != nil {
		return false, err
	}

	_ = wait.Sleep(ctx, time.Duration(serial%20)*time.Millisecond)
	return true, l.Unlock(ctx)
})

// contendForLock returns a step in which two tasks compete for a lock. A task whose
// worker dies or freezes must lose the lock.
func (b *backgroundWork) contendForLock() func(context.Context) error {
	serial := 0
	return func(ctx context.Context) error {
		serial += 2
		var err error
		fs := []*gdask.Future[bool]{locked.Submit(b.client, serial), locked.Submit(b.client, serial+1)}
		for _, f := range fs {
			_, resultErr := f.Result(ctx)
			err = errors.Join(err, resultErr)
		}

		gdask.Release(fs...)
		return err
	}
}

// broadcastBytes is the size of the value sent to all workers.
const broadcastBytes = 8 << 20

// broadcast copies a large value to all workers and sums it in tasks. The processes share
// its memory, so a write by any of them would corrupt the sums.
func (b *backgroundWork) broadcast(ctx context.Context) (err error) {
	defer func() {
		if err != nil && b.keepsData {
			err = violation("scattered data did not survive a scheduler restart: %w", err)
		}
	}()

	value := make([]byte, broadcastBytes)
	want := uint64(0)
	for i := range value {
		value[i] = byte(i*i + i>>8)
		want += uint64(value[i])
	}

	shared, err := gdask.Scatter(ctx, b.client, [][]byte{value}, gdask.ScatterOptions{Broadcast: true})
	if err != nil {
		return err
	}
	defer gdask.Release(shared...)

	sums := make([]*gdask.Future[uint64], 8)
	for i := range sums {
		sums[i] = addUp.With(gdask.Options{Impure: true}).Submit(b.client, shared[0])
	}
	defer func() { gdask.Release(sums...) }()

	for _, f := range sums {
		got, resultErr := f.Result(ctx)
		if resultErr == nil && got != want {
			return violation("broadcast value has byte sum %d, expected %d", got, want)
		}
		err = errors.Join(err, resultErr)
	}

	return err
}

// publishEvents returns a step that publishes an event and receives one. Events may be
// lost or duplicated when a connection breaks, but must not arrive before they are sent.
func (b *backgroundWork) publishEvents() func(context.Context) error {
	var s *gdask.Subscription
	sent, received := 0, 0
	return func(ctx context.Context) (err error) {
		if s == nil {
			if s, err = b.client.Subscribe("chaos"); err != nil {
				return err
			}
		}

		sent++
		if err := b.client.LogEvent(sent, "chaos"); err != nil {
			return err
		}

		nextCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()

		e, err := s.Next(nextCtx)
		if err != nil {
			return err
		}

		n, err := gdask.TopicMsg[int](e)
		if err == nil && n > sent {
			err = violation("received event %d after sending only %d; the previous event was %d", n, sent, received)
		}

		received = n
		return err
	}
}
