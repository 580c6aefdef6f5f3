package main

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/gdask"
)

var square = gdask.Func[int]("square", func(x int) int { return x * x })

// TestMain lets the test binary act as the workers for TestCluster.
func TestMain(m *testing.M) {
	cluster.Main(func(context.Context) error {
		m.Run()
		return nil
	})
}

func TestConformance(t *testing.T) {
	conformance.Comm(t, conformance.Program{Path: conformance.BuildComm(t, ".", "quic")})
}

func TestCluster(t *testing.T) {
	t.Setenv("GDASK_PLUGIN_PATH", filepath.Dir(conformance.BuildComm(t, ".", "quic")))
	o := cluster.LocalOptions{
		Workers:   2,
		Scheduler: scheduler.Options{Listen: []string{"quic://127.0.0.1:0"}, DashboardAddress: "none"},
	}

	client, err := gdask.NewClient(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	if got, err := square.Submit(client, 7).Result(t.Context()); err != nil || got != 49 {
		t.Errorf("got %d, %v", got, err)
	}
	if a := client.SchedulerAddress(); !strings.HasPrefix(a, "quic://") {
		t.Errorf("the client is connected to %s", a)
	}
}
