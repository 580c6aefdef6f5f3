//go:build python

// This test requires GDASK_PYTHON to point to a Python with Dask, pandas and PyArrow. Run
// it with "make interop".

package cache

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/clusterconfig"
	"github.com/gdask/gdask/sdk/worker"
)

// probe is the cache, except for tasks whose annotation "probe" asks for something else.
type probe struct{ *cache }

func init() {
	served["probe"] = worker.New("probe", func(c *cache) (worker.Executor, error) { return probe{c}, nil },
		worker.Runtime("logged", func(_ context.Context, _ worker.Task, spec struct{ Path, Name string }) (string, error) {
			return spec.Name, callLog{spec.Path}.add(spec.Name)
		}))
}

func (p probe) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	action, _ := t.Annotations().Field("probe")
	switch action.Text() {
	case "":
		return p.cache.Execute(ctx, t)
	case "go-value":
		return worker.Result{Value: []any{struct{ Sizes []int }{[]int{1, -2}}, make([]float64, 1<<17), "é", []byte{1}, nil, true, uint64(1 << 63)}}, nil
	case "stored":
		return worker.Result{Value: []any{1, 2}}, nil
	case "channel":
		return worker.Result{Value: make(chan int)}, nil
	case "empty":
		return worker.Result{}, nil
	case "describe":
		_, argsErr := t.Args()
		inputs, err := t.Inputs()
		return worker.Result{Value: fmt.Sprint(t.Prefix(), "|", t.Function(), t.Program(), "|", t.Pure(), "|", inputs, "|", argsErr)}, err
	}

	result, err := t.Run(ctx)
	if action.Text() == "twice" {
		return t.Run(ctx)
	}
	if err != nil {
		return result, err
	}

	var value any
	if action.Text() == "marshal" {
		_, err = result.MarshalBinary()
	} else {
		err = result.Value.(*worker.HostedValue).Decode(&value)
	}

	if err != nil {
		value = err.Error()
	}

	if action.Text() == "inspect" {
		return result, err
	}

	if action.Text() == "wrap" {
		value = map[string]any{"value": value}
	}

	return worker.Result{Value: value}, nil
}

func TestCache_PythonResultsSurviveRestart(t *testing.T) {
	options := cachedCluster(t, "probe", 2)
	directory := t.TempDir()
	packages, err := filepath.Abs("../../../sdk/python")
	if err != nil {
		t.Fatal(err)
	}

	for _, run := range []string{"1", "2"} {
		t.Run("cluster "+run, func(t *testing.T) {
			t.Setenv("PYTHONHASHSEED", run) // differs between the runs, as it does by default

			// Unlike cluster.Local, this starts a scheduler that can read the graphs of Dask's client.
			c, err := clusterconfig.File("", func(o *cluster.LocalOptions) { *o = options }).StartCluster(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()

			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()

			script := exec.CommandContext(ctx, os.Getenv("GDASK_PYTHON"),
				"testdata/client.py", c.SchedulerAddress(), directory, run)
			script.Env = append(os.Environ(), "PYTHONPATH="+packages)
			script.Stdout = t.Output()

			script.Stderr = t.Output()
			if err := script.Run(); err != nil {
				t.Error(err)
			}
		})
	}
}
