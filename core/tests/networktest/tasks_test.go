//go:build network && linux

package networktest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

var (
	makeValue   = gdask.Func[[]byte]("value", value)
	concatenate = gdask.Func[[]byte]("concatenate", func(a, b []byte) []byte { return slices.Concat(a, b) })
	newLedger   = gdask.ActorFunc[*ledger]("ledger", func() *ledger { return &ledger{} })
	lockTask    = gdask.Func[bool]("lock", holdLock)
	trafficTask = gdask.Func[bool]("traffic", passItems)
)

// value returns 100 kB, which is too large to travel with a task's outcome.
func value(seed int) []byte { return bytes.Repeat([]byte{byte(seed)}, 100_000) }

func on(worker string) gdask.Options { return gdask.Options{Workers: []string{worker}, Impure: true} }

// ledger is an actor that remembers its calls.
type ledger struct{ Items []string }

func (l *ledger) Add(item string) int {
	l.Items = append(l.Items, item)
	return len(l.Items)
}

// holdLock holds the lock until the test finishes or the task is cancelled.
func holdLock(ctx context.Context) (bool, error) {
	host, _ := os.Hostname()
	client, err := gdask.TaskClient(ctx)
	if err != nil {
		return false, err
	}
	defer client.Close()

	record("run", "lock "+host)
	lock := gdask.NewLock(client, "lock")
	if err := lock.Lock(ctx); err != nil {
		return false, err
	}

	record("lock", host+" acquired")
	if err := poll(ctx, func() bool { return happened("finish") }); err != nil {
		record("lock", host+" cancelled")
		return false, err
	}

	record("lock", host+" released")
	return true, lock.Unlock(ctx)
}

// passItems sends unique items through a queue to an actor. The last round starts after the finish event.
func passItems(ctx context.Context, actor gdask.Actor[*ledger]) (bool, error) {
	host, _ := os.Hostname()
	client, err := gdask.TaskClient(ctx)
	if err != nil {
		return false, err
	}
	defer client.Close()

	queue := gdask.NewQueue[string](client, "items", 0)
	for round := 0; ; round++ {
		last := happened("finish")

		item := fmt.Sprint(host, "-", round)
		if err := queue.Put(ctx, item); err != nil {
			return false, fmt.Errorf("putting %s: %w", item, err)
		}
		record("put", item)

		item, err := queue.Get(ctx)
		if err != nil {
			return false, fmt.Errorf("getting an item on %s: %w", host, err)
		}
		record("got", item)

		if _, err := gdask.Call[int](ctx, actor, "Add", item).Result(ctx); err != nil {
			return false, fmt.Errorf("calling the actor from %s: %w", host, err)
		}
		record("added", item)

		if round == 0 {
			record("run", "traffic "+host)
		}
		if last {
			return true, nil
		}
		<-time.After(pollInterval)
	}
}
