package doctest_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

var (
	squareOf = gdask.Func[int]("tasks.square", func(x int) int { return x * x })
	upperOf  = gdask.Define("tasks.upper", func(_ context.Context, s string) (string, error) { return strings.ToUpper(s), nil })
	joinAll  = gdask.Define("tasks.join", func(_ context.Context, s []string) (string, error) { return strings.Join(s, "-"), nil })

	// untilCancelled writes one file when it starts and another when its context is cancelled.
	untilCancelled = gdask.Func[int]("tasks.until-cancelled", func(ctx context.Context, file string) (int, error) {
		if err := os.WriteFile(file+".started", nil, 0o600); err != nil {
			return 0, err
		}
		<-ctx.Done()
		return 0, os.WriteFile(file+".ended", nil, 0o600)
	})
)

// connectTo starts a cluster for one test, using o with one worker process and two threads.
func connectTo(t *testing.T, o cluster.LocalOptions) *gdask.Client {
	t.Helper()

	o.Workers = 1
	o.Threads = 2

	client, err := gdask.NewClient(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	})
	return client
}

// This example runs the snippets from tasks.md in order, in a single function.
func Example_tasks() {
	if err := runTasks(context.Background()); err != nil {
		fmt.Println(err)
	}
	// Unordered output:
	// A
	// B
	// C
	// D-E <nil>
	// F <nil>
	// true
}

func runTasks(ctx context.Context) error {
	client, err := gdask.NewClient(ctx, cluster.LocalOptions{Workers: 2})
	if err != nil {
		return err
	}
	defer client.Close()
	upper := upperOf
	join := joinAll
	words := upper.Map(ctx, client, []string{"a", "b", "c"})

	for word, err := range gdask.AsCompleted(words...).All(ctx) {
		if err != nil {
			return err // ctx is done
		}
		text, err := word.Result(ctx)
		if err != nil {
			return err // the task failed
		}
		fmt.Println(text)
		word.Release() // lets the cluster delete the result
	}

	letters := []any{upper.Func().Delay("d"), upper.Func().Delay("e")}
	fmt.Println(join.Func().Delay(letters).Compute(ctx, client)) // D-E <nil>

	patient := upper.With(gdask.Options{Retries: 3})
	urgent := client.Annotate(gdask.Options{Priority: 10})
	fmt.Println(patient.Do(ctx, urgent, "f")) // F <nil>

	once := upper.Pure()
	one, two := once.Submit(ctx, client, "g"), once.Submit(ctx, client, "g")
	fmt.Println(one.Key() == two.Key()) // true: one task

	return nil
}

func TestTasks_Resources(t *testing.T) {
	ctx := t.Context()
	client := connectTo(t, cluster.LocalOptions{Worker: worker.Options{Resources: map[string]float64{"GPU": 1}}})
	upper := upperOf
	onGPU := upper.With(gdask.Options{Resources: map[string]float64{"GPU": 1}})
	if got, err := onGPU.Submit(ctx, client, "a").Result(ctx); got != "A" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}

	onTwo := squareOf.With(gdask.Options{Resources: map[string]float64{"GPU": 2}})
	if _, err := onTwo.Submit(client, 4).Result(ctx); err == nil || !strings.Contains(err.Error(), "resource GPU >= 2") {
		t.Errorf("a task that no worker can run fails with: %v", err)
	}
}

func TestTasks_ReserveThreadsAndMemory(t *testing.T) {
	ctx := t.Context()
	client := connectTo(t, cluster.LocalOptions{MemoryLimit: "1GiB"})
	upper := upperOf
	large := upper.With(gdask.Options{Threads: 2, Memory: 512 << 20})
	if got, err := large.Submit(ctx, client, "a").Result(ctx); got != "A" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}

	for want, o := range map[string]gdask.Options{
		"the largest worker has 2 threads": {Threads: 3},
		"has 1.00 GiB of memory":           {Memory: 2 << 30},
	} {
		if _, err := upper.Submit(ctx, client.Annotate(o), want).Result(ctx); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a task with %+v fails with: %v", o, err)
		}
	}
}

var countFiles *gdask.Task[string, int]

func init() { countFiles = gdask.Define("count-files", countFilesIn) }

func countFilesIn(ctx context.Context, dir string) (int, error) {
	client, err := gdask.TaskClient(ctx)
	if err != nil {
		return 0, err
	}
	defer client.Close()

	entries, err := os.ReadDir(dir)
	if err != nil {
		return 0, err
	}

	files := 0
	below := []*gdask.Future[int]{}
	for _, entry := range entries {
		if entry.IsDir() {
			below = append(below, countFiles.Submit(ctx, client, filepath.Join(dir, entry.Name())))
		} else {
			files++
		}
	}

	counts, err := gdask.Gather(ctx, below)
	for _, n := range counts {
		files += n
	}
	return files, err
}

func TestTasks_NestedSubmit(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a", "b/c", "b/d/e", "b/d/f", "g/h"} {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	client := connectTo(t, cluster.LocalOptions{})
	if got, err := countFiles.Do(t.Context(), client, dir); got != 5 || err != nil {
		t.Errorf("got %d, %v", got, err)
	}
}

func TestTasks_Cancel(t *testing.T) {
	client := connectTo(t, cluster.LocalOptions{})
	file := filepath.Join(t.TempDir(), "task")
	future := untilCancelled.Submit(client, file)
	next := squareOf.Submit(client, future)
	awaitFile(t, file+".started")
	future.Cancel()

	var cancelled *gdask.CancelledError
	if _, err := next.Result(t.Context()); !errors.As(err, &cancelled) {
		t.Errorf("the task that needs the result fails with: %v", err)
	}
	awaitFile(t, file+".ended")
}

func awaitFile(t *testing.T, file string) {
	t.Helper()

	for {
		if _, err := os.Stat(file); err == nil {
			return
		}

		select {
		case <-time.After(10 * time.Millisecond):
		case <-t.Context().Done():
			t.Fatalf("%s is not there", file)
		}
	}
}

func TestTasks_Deduplication(t *testing.T) {
	client := connectTo(t, cluster.LocalOptions{})
	if one, two := squareOf.Submit(client, 7), squareOf.Submit(client, 7); one.Key() != two.Key() {
		t.Errorf("equal calls are the tasks %s and %s", one.Key(), two.Key())
	}
}
