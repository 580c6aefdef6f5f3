package gdask_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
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

// gatedSetup counts its runs in the file of a step, and waits like "await". It then keeps its context.
var (
	setupContext context.Context
	gatedSetup   = gdask.DefineSetup("gated", func(ctx context.Context, s step) error {
		setupContext = ctx
		if s.Do == "ignore its context" {
			context.AfterFunc(ctx, func() { _ = os.WriteFile(s.Runs+".cancelled", nil, 0o600) })
			ctx = context.WithoutCancel(ctx)
		}
		return errors.Join(os.WriteFile(s.Runs, make([]byte, runsOf(s)+1), 0o600), fileAppears(ctx, s.Runs+".go"))
	})
	checkSetupContext = gdask.Define("check-setup-context", func(context.Context, int) (int, error) { return 0, setupContext.Err() })
)

// abandonSetup cancels a task while it waits for gatedSetup, and returns its client.
func abandonSetup(t *testing.T, ctx context.Context, owner *gdask.Client, gate step) *gdask.Client {
	t.Helper()
	c, err := gdask.NewClient(ctx, owner.Cluster(), gatedSetup.With(gate))
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })

	first := checkSetupContext.Submit(ctx, c, 0)
	waitForFile(t, ctx, gate.Runs)
	first.Cancel()

	// The worker's only thread is free once the cancelled task has returned.
	must(t, errorOf(act.Do(ctx, owner, step{})))
	return c
}

func TestSetup_OutlivesTheTaskThatStartsIt(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	gate := countedStep(t, "")
	c := abandonSetup(t, ctx, newClient(t, ctx, oneWorkerProcess()), gate)

	must(t, os.WriteFile(gate.Runs+".go", nil, 0o600))
	must(t, errorOf(checkSetupContext.Do(ctx, c, 0)))
	checkEqual(t, "runs of the setup", runsOf(gate), 1)
}

func TestSetup_YieldsToAnotherIfNoTaskWaits(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	owner := newClient(t, ctx, oneWorkerProcess())
	abandonSetup(t, ctx, owner, countedStep(t, ""))

	got, err := readRegion.Do(ctx, connectWithRegion(t, ctx, owner, "south"), 0)
	must(t, err)
	checkEqual(t, "region", got, "south")
}

func TestSetup_RunsAgainIfItsContextWasCancelled(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	owner := newClient(t, ctx, oneWorkerProcess())
	gate := countedStep(t, "ignore its context")
	c := abandonSetup(t, ctx, owner, gate)

	other := readRegion.Submit(connectWithRegion(t, ctx, owner, "south"), 0)
	waitForFile(t, ctx, gate.Runs+".cancelled")
	other.Cancel()
	must(t, errorOf(act.Do(ctx, owner, step{})))

	must(t, os.WriteFile(gate.Runs+".go", nil, 0o600))
	must(t, errorOf(checkSetupContext.Do(ctx, c, 0)))
	checkEqual(t, "runs of the setup", runsOf(gate), 2)
}
