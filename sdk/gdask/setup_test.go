package gdask_test

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"testing"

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
		connect := func(name string) *gdask.Client {
			c, err := gdask.NewClient(ctx, owner.Cluster(), regionSetup.With(name))
			must(t, err)
			t.Cleanup(func() { must(t, c.Close()) })
			return c
		}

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
