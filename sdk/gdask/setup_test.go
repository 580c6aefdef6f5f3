package gdask_test

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

var (
	region      string
	regionSetup = gdask.DefineSetup("region", func(_ context.Context, name string) error {
		if name == region {
			return errors.New("set up twice")
		}

		region = name
		if name == "nowhere" {
			return fs.ErrNotExist
		}
		return nil
	})

	readRegion   = gdask.Func[string]("read-region", func(int) string { return region })
	nestedRegion = gdask.Define("nested-region", func(ctx context.Context, worker string) (string, error) {
		c, err := gdask.TaskClient(ctx)
		if err != nil {
			return "", err
		}
		defer c.Close()
		return readRegion.With(gdask.Options{Workers: []string{worker}}).Do(ctx, c, 0)
	})
)

func TestSetup_PrecedesEachClientsTasks(t *testing.T) {
	onEachKind(t, func(t *testing.T, ctx context.Context, owner *gdask.Client) {
		connect := func(name string) *gdask.Client { return connectWithRegion(t, ctx, owner, name) }

		_, err := readRegion.Do(ctx, connect("nowhere"), 0)
		checkEqual(t, "the task has the setup's error", errors.Is(err, fs.ErrNotExist), true)

		nested, err := nestedRegion.With(gdask.Options{Workers: []string{"0"}}).Do(ctx, connect("north"), "1")
		must(t, err)
		checkEqual(t, "region of a nested task", nested, "north")

		// The calls are pure and equal, but must not share results.
		futures := map[string][]*gdask.Future[string]{}
		for _, name := range []string{"east", "west"} {
			c := connect(name)
			futures[name] = append(readRegion.Map(c, sequence(99)), readRegion.Delay(-1).Persist(c))
		}
		for name := range futures {
			regions, err := gdask.Gather(ctx, futures[name])
			must(t, err)
			checkEqual(t, "regions", strings.Join(regions, ""), strings.Repeat(name, 100))
		}
	})
}

func TestSetup_RejectsLargeValues(t *testing.T) {
	_, err := gdask.NewClient(t.Context(), regionSetup.With(strings.Repeat("x", 1e5)))
	if err == nil || !strings.Contains(err.Error(), "the limit is 32") {
		t.Errorf("got %v, want an error with the limit", err)
	}
}

var actNested = gdask.Define("act-nested", func(ctx context.Context, s step) (int, error) {
	c, err := gdask.TaskClient(ctx)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	return act.Do(ctx, c, s)
})

func TestSetup_DoesNotWaitForNestedTasks(t *testing.T) {
	ctx := testContext(t, time.Minute)
	owner := newClient(t, ctx, cluster.LocalOptions{Workers: 1, Threads: 2})
	blocked := countedStep(t, "await")
	defer actNested.Submit(ctx, connectWithRegion(t, ctx, owner, "east"), blocked).Release()
	waitForFile(t, ctx, blocked.Runs)

	_, err := itoa.Do(ctx, connectWithRegion(t, ctx, owner, "west"), 0)
	if err == nil || !strings.Contains(err.Error(), "another setup value") {
		t.Errorf("got %v, want an error about the other setup", err)
	}
}

func connectWithRegion(t *testing.T, ctx context.Context, owner *gdask.Client, name string) *gdask.Client {
	t.Helper()
	c, err := gdask.NewClient(ctx, owner.Cluster(), regionSetup.With(name))
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	return c
}
