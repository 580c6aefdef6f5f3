package gdask_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	pause "github.com/gdask/gdask/sdk/helper/wait"
)

func isCrashing(i int) bool { return i == 2 || i == 3 || i == 150 }

var crashSome = gdask.Func[int]("crash-some", func(ctx context.Context, i int) (int, error) {
	if isCrashing(i) {
		os.Exit(7)
	}
	return i, pause.Sleep(ctx, 10*time.Millisecond)
})

var awaitCrash = gdask.Func[bool]("await-crash", func(ctx context.Context) (bool, error) {
	c, err := gdask.TaskClient(ctx)
	if err != nil {
		return false, err
	}
	defer c.Close()

	_, err = die.Submit(c).Result(ctx)
	return errors.As(err, new(*gdask.KilledWorkerError)), nil
})

func onCrashableClusters(t *testing.T, test func(*testing.T, context.Context, *gdask.Client)) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipping in short mode: it restarts many processes")
	}

	for _, kind := range []string{"processes", "other program"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel() // it mostly waits

			ctx := testContext(t, 90*time.Second)
			o := clusterKinds[kind]
			o.Workers = 1
			o.Threads = 4
			test(t, ctx, newClient(t, ctx, o))
		})
	}
}

func TestCrash_FailsOnlyItsTask(t *testing.T) {
	onCrashableClusters(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		var futures []*gdask.Future[int]
		for i := range 200 {
			futures = append(futures, crashSome.Submit(c, i))
		}

		for i, f := range futures {
			got, err := f.Result(ctx)
			killed := errors.As(err, new(*gdask.KilledWorkerError))
			if killed != isCrashing(i) || (!killed && (err != nil || got != i)) {
				t.Fatalf("task %d: got %d, %v", i, got, err)
			}
		}
	})
}

func TestCrash_SparesWaitingParent(t *testing.T) {
	onCrashableClusters(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		// The program's future keeps the child's deaths known when the parent's client closes with its worker.
		child := die.Submit(c)
		defer child.Release()

		if sawCrash, err := awaitCrash.Submit(c).Result(ctx); err != nil || !sawCrash {
			t.Errorf("got %v, %v", sawCrash, err)
		}
	})
}

func TestCrash_SparesOtherParents(t *testing.T) {
	onCrashableClusters(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		crashing := actNested.Submit(ctx, c, step{Do: "exit"})
		path := filepath.Join(t.TempDir(), "continue")
		healthy := secedeUntil.Map(ctx, c, []string{path, path, path})

		if err := crashing.Exception(ctx); !errors.As(err, new(*gdask.KilledWorkerError)) {
			t.Errorf("got %v, want a KilledWorkerError", err)
		}
		must(t, os.WriteFile(path, nil, 0o600))
		must(t, errorOf(gdask.Gather(ctx, healthy)))
	})
}

var secedeUntil = gdask.Define("secede-until", func(ctx context.Context, path string) (bool, error) {
	return true, errors.Join(gdask.Secede(ctx), fileAppears(ctx, path))
})
