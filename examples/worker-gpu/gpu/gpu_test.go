//go:build unix

package gpu

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

func TestMain(m *testing.M) { cluster.RunTests(m) }

func TestDevice_Selection(t *testing.T) {
	bin := t.TempDir()
	const script = "#!/bin/sh\nfor i in 0 1 2; do echo \"GPU $i: NVIDIA A100 (UUID: GPU-a$i)\"; done\n"
	if err := os.WriteFile(filepath.Join(bin, "nvidia-smi"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}

	t.Setenv("PATH", bin)
	t.Setenv(visibleDevices, "") // restores the variable afterward
	if err := os.Unsetenv(visibleDevices); err != nil {
		t.Fatal(err)
	}

	visible := func(list string) map[string]string { return map[string]string{visibleDevices: list} }
	for name, c := range map[string]struct {
		config      gpu
		environment map[string]string
		index       int
		want, fails string
	}{
		"configured":  {config: gpu{Devices: []string{"4", "GPU-5a"}}, environment: visible("0,1"), index: 1, want: "GPU-5a"},
		"inherited":   {environment: visible("6, 3"), index: 1, want: "3"},
		"discovered":  {index: 2, want: "2"},
		"shared":      {config: gpu{Share: true}, environment: visible("6,3"), index: 2, want: "6"},
		"too many":    {environment: visible("6,3"), index: 2, fails: "lists only 6,3; start at most 2"},
		"all hidden":  {environment: visible(""), fails: "CUDA_VISIBLE_DEVICES lists no GPUs"},
		"some hidden": {environment: visible("6,-1,3"), index: 1, fails: "lists only 6;"},
	} {
		err := c.config.Setup(worker.WithInfo(t.Context(), worker.Info{Index: c.index, Environment: c.environment}))
		if got := os.Getenv(visibleDevices); got != c.want || (err != nil) != (c.fails != "") ||
			(err != nil && !strings.Contains(err.Error(), c.fails)) {
			t.Errorf("%s: got device %q and error %v, want %q and %q", name, got, err, c.want, c.fails)
		}
		if err != nil {
			continue
		}

		if err := new(gpu).Setup(t.Context()); err == nil || !strings.Contains(err.Error(), "already has a worker") {
			t.Errorf("%s: a second worker in the process got error %v", name, err)
		}
		if err := c.config.Teardown(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDevice_MIGInstancesReplaceTheirGPU(t *testing.T) {
	const listing = `GPU 0: NVIDIA A100 (UUID: GPU-a0)
  MIG 3g.20gb Device 0: (UUID: MIG-b0)
  MIG 3g.20gb Device 1: (UUID: MIG-b1)
GPU 1: NVIDIA A100 (UUID: GPU-a1)`

	if got, want := parseListing(listing), []string{"MIG-b0", "MIG-b1", "GPU-a1"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestDevice_Invalid(t *testing.T) {
	for _, config := range []string{`{"devices": ["0,1"]}`, `{"devices": ["0", "0"]}`, `{"devices": [""]}`} {
		if err := Class.Validate([]byte(config)); err == nil {
			t.Errorf("%s was accepted", config)
		}
	}
}

func TestDevice_SuggestsWorkersInChain(t *testing.T) {
	plain := worker.New[struct{}]("plain", nil)
	chain := worker.Chain("stack", []*worker.Class{plain, Class})
	n, err := chain.SuggestWorkers(t.Context(), []byte(`{"gpu": {"devices": ["0", "1", "2"]}}`), nil)
	if n != 3 || err != nil || !slices.Contains(chain.Describe().Capabilities, worker.CapabilitySuggestsWorkers) {
		t.Errorf("got %d, %v and the capabilities %v", n, err, chain.Describe().Capabilities)
	}
	if slices.Contains(plain.Describe().Capabilities, worker.CapabilitySuggestsWorkers) {
		t.Error("a class without the method has the capability")
	}
}

var getenv = gdask.Func[string]("getenv", os.Getenv)

// sdk/python/tests/interop/test_example_classes.py has the same test for Python tasks.
func TestDevice_VisibleToTasksAndCommands(t *testing.T) {
	t.Setenv(visibleDevices, "5,7,9")
	c, err := cluster.Local(t.Context(), cluster.LocalOptions{
		WorkerClass: "gpu",
		Threads:     1,
		Plugins:     cluster.PluginSettings{Dirs: []string{filepath.Dir(conformance.Build(t, "..", "gpu"))}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	client, err := gdask.NewClient(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	if workers := c.Workers(); len(workers) != 3 {
		t.Fatalf("the workers are %v; want one per device", workers)
	}

	var got []string
	for _, name := range []string{"0", "1", "2"} {
		there := getenv.With(gdask.Options{Workers: []string{name}, Resources: map[string]float64{"GPU": 1}, Impure: true})
		device, err := there.Submit(client, visibleDevices).Result(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, device)

		printenv := gdask.Command{Args: []any{"printenv", visibleDevices}, Env: map[string]string{visibleDevices: "0,1"}}
		if out, err := printenv.Submit(client, gdask.Options{Workers: []string{name}}).Result(t.Context()); err != nil || string(out.Stdout) != device+"\n" {
			t.Errorf("a command on the worker with device %s got %q, %v", device, out.Stdout, err)
		}
	}

	slices.Sort(got)
	if !slices.Equal(got, []string{"5", "7", "9"}) {
		t.Errorf("the workers have devices %q, want 5, 7 and 9", got)
	}
}
