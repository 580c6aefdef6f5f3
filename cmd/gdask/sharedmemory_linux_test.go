package main

import (
	"context"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

var largeValue = gdask.Func[[]byte]("cmdtest.largeValue", func(size int) ([]byte, error) { return make([]byte, size), nil })

// mapsFiles reports whether the worker process has values mapped from shared memory.
var mapsFiles = gdask.Func[bool]("cmdtest.mapsFiles", func([]byte) (bool, error) {
	mappings, err := os.ReadFile("/proc/self/maps")
	return strings.Contains(string(mappings), "/memfd:gdask"), err
})

func TestSharedMemory_DisabledForAllWorkers(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	file := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(file, []byte("cluster: {shared-memory: false}\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		variable string
		flags    []string
		shares   bool
	}{
		"default":  {shares: true},
		"variable": {variable: "=false"},
		"file":     {flags: []string{"--config", file}},
		"jobs":     {flags: []string{"--config", file, "--cluster=subprocess"}},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := spawnChanged(t, func(cmd *exec.Cmd) {
				if c.variable != "" {
					cmd.Env = append(cmd.Env, sharedmemory.Env+c.variable)
				}
			}, append(c.flags, "--n-workers=2", "--threads-per-worker=1", "--dashboard-address=none")...)

			scheduler := cluster.out.await(t, "Scheduler at:", cluster.done)
			cluster.out.await(t, "Interrupt (Ctrl-C)", cluster.done)
			if got := readOnOtherWorker(t, strings.TrimSpace(scheduler)); got != c.shares {
				t.Errorf("a worker maps files: %v, want %v", got, c.shares)
			}

			cluster.signal(t, syscall.SIGTERM)
			cluster.expectExit(t, exitOK)
		})
	}
}

// readOnOtherWorker makes one worker read a large value from another and reports
// whether it used shared memory.
func readOnOtherWorker(t *testing.T, scheduler string) bool {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	client := connect(t, ctx, scheduler)
	defer func() { _ = client.Close() }()

	threads, err := client.Admin().NThreads(ctx)
	workers := slices.Collect(maps.Keys(threads))
	if err != nil || len(workers) != 2 {
		t.Fatalf("workers %q: %v", workers, err)
	}

	value := largeValue.With(gdask.Options{Workers: workers[:1]}).Submit(client, 10<<20)
	mapped, err := mapsFiles.With(gdask.Options{Workers: workers[1:]}).Submit(client, value).Result(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return mapped
}
