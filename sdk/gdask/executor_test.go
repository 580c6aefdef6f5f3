package gdask_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

// inspectingProgram is a plugin whose worker class inspects the arguments and results of
// its tasks.
const inspectingProgram = "gdask-plugin-worker-inspecting"

var pluginDirectory string

// inspector replaces the result of an inspected function with a description of its task.
// It drops the results of functions whose names start with "forgotten".
type inspector struct{}

// Execute implements worker.Executor.
func (inspector) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	r, err := t.Run(ctx)
	if strings.HasPrefix(t.Function(), "forgotten") {
		return worker.Result{}, err
	}
	if err != nil || t.Function() != "inspected" {
		return r, err
	}

	args, err := t.Args()
	if err != nil {
		return r, err
	}

	v, ok := r.Value.(*worker.HostedValue)
	if !ok {
		return r, fmt.Errorf("the result is a %T", r.Value)
	}

	var total float64
	if err := v.Decode(&total); err != nil {
		return r, err
	}

	inputs, err := t.Inputs()
	return worker.Result{Value: fmt.Sprint(args, " ", len(inputs), " input, ", v.Type(), " ", v.Nbytes(), " bytes ", total)}, err
}

type purchase struct {
	Item  string
	Count int
}

var (
	prices    = gdask.Func[map[string]float64]("prices", func() map[string]float64 { return map[string]float64{"tea": 2.5} })
	forgotten = gdask.Func[int]("forgotten", func() int { return 7 })
	nothing   = gdask.Func[any]("forgotten-nothing", func() {})
	inspected = gdask.Func[any]("inspected", func(p purchase, prices map[string]float64) any {
		return float64(p.Count) * prices[p.Item]
	})
)

func TestExecutor_OtherProgram(t *testing.T) {
	c, err := cluster.Local(t.Context(), withProfile(cluster.LocalOptions{
		WorkerClass: "inspecting",
		Workers:     1,
		Threads:     1,
		Plugins:     plugins.Settings{Dirs: []string{pluginDirectory}},
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	client, err := gdask.NewClient(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	got, err := inspected.Submit(client, purchase{"tea", 3}, prices.Submit(client)).Result(t.Context())
	if want := "[map[Count:3 Item:tea] map[tea:2.5]] 1 input, float64 8 bytes 7.5"; err != nil || got != want {
		t.Errorf("got %v, %v; want %s", got, err, want)
	}

	n, err := forgotten.Submit(client).Result(t.Context())
	if err == nil || !strings.Contains(err.Error(), "worker class inspecting: Execute returned an empty Result") {
		t.Errorf("got %d, %v, want an error about the empty result", n, err)
	}
	if _, err := nothing.Submit(client).Result(t.Context()); err != nil {
		t.Errorf("a function without a result: %v", err)
	}
}
