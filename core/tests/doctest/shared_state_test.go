package doctest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

func TestSharedState_Queue(t *testing.T) {
	ctx := t.Context()
	client := connectToTwoWorkers(t)
	next, err := func() (string, error) {
		orders := gdask.NewQueue[string](client, "orders", 100) // Put blocks while the queue holds 100 items
		if err := orders.Put(ctx, "bolts"); err != nil {
			return "", err
		}
		return orders.Get(ctx) // blocks until an item is available
	}()
	if next != "bolts" || err != nil {
		t.Errorf("got %q, %v", next, err)
	}
}

// appendLine is a task that needs exclusive access to a file.
var appendLine = gdask.Func[int]("append-line", func(ctx context.Context, line string) (lines int, err error) {
	client, err := gdask.TaskClient(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { _ = client.Close() }()

	report := gdask.NewLock(client, "report.csv")
	if err := report.Lock(ctx); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, report.Unlock(ctx)) }()

	written := gdask.NewVariable[int](client, "lines")
	lines, err = written.Get(ctx)
	if err != nil {
		return 0, err
	}
	return lines + 1, written.Set(ctx, lines+1)
})

func TestSharedState_Lock(t *testing.T) {
	ctx := t.Context()
	client := connectToTwoWorkers(t)
	lines := gdask.NewVariable[int](client, "lines")
	if err := lines.Set(ctx, 0); err != nil {
		t.Fatal(err)
	}

	var texts []string
	for i := range 8 {
		texts = append(texts, fmt.Sprint(i))
	}

	got, err := gdask.Gather(ctx, appendLine.Map(client, texts))
	slices.Sort(got)
	if n, more := lines.Get(ctx); err != nil || more != nil || n != 8 || !slices.Equal(got, []int{1, 2, 3, 4, 5, 6, 7, 8}) {
		t.Errorf("the lines are %v and then %d, %v, %v", got, n, err, more)
	}
}

func TestSharedState_Event(t *testing.T) {
	ctx := t.Context()
	client := connectToTwoWorkers(t)
	wait := make(chan error, 1)

	go func() { wait <- gdask.NewEvent(client, "prices are there").Wait(ctx) }()
	if err := gdask.NewEvent(client, "prices are there").Set(ctx); err != nil {
		t.Error(err)
	}
	if err := <-wait; err != nil {
		t.Error(err)
	}
}

func TestSharedState_Topic(t *testing.T) {
	ctx := t.Context()
	client := connectToTwoWorkers(t)
	got, err := func() (string, error) {
		news, err := client.Subscribe("news")
		if err != nil {
			return "", err
		}
		defer news.Close()

		if err := client.LogEvent("half way", "news"); err != nil { // in a task: gdask.LogEvent(ctx, ...)
			return "", err
		}

		event, err := news.Next(ctx)
		if err != nil {
			return "", err
		}
		return gdask.TopicMsg[string](event)
	}()
	if got != "half way" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestSharedState_Metadata(t *testing.T) {
	ctx := t.Context()
	client := connectToTwoWorkers(t)
	err := client.SetMetadata(ctx, time.Date(2026, 3, 8, 0, 0, 0, 0, time.UTC), "imports", "prices", "last")
	if err != nil {
		t.Fatal(err)
	}

	last, err := gdask.Metadata[time.Time](ctx, client, "imports", "prices", "last")
	if err != nil || last.Year() != 2026 {
		t.Errorf("got %v, %v", last, err)
	}
}

func TestSharedState_Datasets(t *testing.T) {
	ctx := t.Context()
	client := connectToTwoWorkers(t)
	if err := func() error {
		return gdask.Publish(ctx, client, "months", monthOf.Map(client, []int{3, 4}))
	}(); err != nil {
		t.Fatal(err)
	}

	other, err := gdask.NewClient(ctx, client.SchedulerAddress())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = other.Close() }()

	months, err := func(client *gdask.Client) ([]time.Month, error) {
		futures, err := gdask.Dataset[time.Month](ctx, client, "months")
		if err != nil {
			return nil, err
		}
		return gdask.Gather(ctx, futures)
	}(other)
	if err != nil || !slices.Equal(months, []time.Month{time.March, time.April}) {
		t.Errorf("got %v, %v", months, err)
	}
}

// Stock is an actor that tracks inventory.
type Stock struct{ Pieces map[string]int }

// Add adds n pieces of an article and returns the new count.
func (s *Stock) Add(article string, n int) int {
	s.Pieces[article] += n
	return s.Pieces[article]
}

var openStock = gdask.ActorFunc[*Stock]("stock", func() *Stock { return &Stock{map[string]int{}} })

func TestSharedState_Actors(t *testing.T) {
	ctx := t.Context()
	client := connectToTwoWorkers(t)
	bolts, pieces, err := func() (int, map[string]int, error) {
		stock, err := openStock.Submit(client).Result(ctx)
		if err != nil {
			return 0, nil, err
		}

		first := gdask.Call[int](ctx, stock, "Add", "bolts", 5) // does not block
		second := gdask.Call[int](ctx, stock, "Add", "bolts", 2)
		bolts, err := second.Result(ctx) // 7

		if _, firstErr := first.Result(ctx); firstErr != nil {
			return 0, nil, firstErr
		}

		pieces, more := gdask.Attribute[map[string]int](ctx, stock, "Pieces")
		return bolts, pieces, errors.Join(err, more)
	}()
	if err != nil || bolts != 7 || pieces["bolts"] != 7 {
		t.Errorf("got %d, %v, %v", bolts, pieces, err)
	}
}
