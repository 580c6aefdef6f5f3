//go:build unix

package suite

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/gdask/gdask/sdk/helper/pluginprocess"
	"github.com/gdask/gdask/sdk/internal/service"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// license is a class with one token, and the fault selected by mode.
type license struct {
	mode  string
	taken chan struct{}
}

func licenseClass(mode string) *worker.Class {
	return worker.New("helper", func(*helperConfig) (worker.Executor, error) {
		return &license{mode: mode, taken: make(chan struct{}, 1)}, nil
	})
}

func (l *license) Setup(context.Context) error { return os.Setenv("SUITE_TEST_LICENSE", "1") }

func (l *license) Execute(ctx context.Context, t worker.Task) (worker.Result, error) {
	held := false
	take := func() error {
		select {
		case l.taken <- struct{}{}:
			held = true
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	release := func() {
		if held {
			held = false
			<-l.taken
		}
	}

	if err := take(); err != nil {
		return worker.Result{}, err
	}
	defer release()

	switch l.mode {
	case "keeps-license":
		return t.Run(ctx)
	case "runs-twice":
		_, _ = t.Run(ctx)
	}
	return t.OnSecede(release, take).Run(ctx)
}

// onlyLayer is the main function of a plugin that cannot start workers.
func onlyLayer(mode string) {
	class := licenseClass(mode)
	layer := service.NewLayerServer(func(ctx context.Context, conn net.Conn) error {
		if mode == "only-layer-hangs-up" {
			return conn.Close()
		}

		err := hosting.ServeLayer(ctx, class, conn)
		if mode == "only-layer-lingers" {
			select {}
		}
		return err
	})

	s := &pluginprocess.Service{
		Description: &pluginv1.DescribeResponse{
			Kind:         worker.Kind,
			Name:         "helper",
			Version:      "1.0.0",
			Services:     []string{pluginhandshake.PluginV1, pluginhandshake.LayerV1},
			Capabilities: []string{pluginhandshake.CapabilityLayer},
			Runtimes:     class.Describe().Runtimes,
		},
		Config:   class,
		Stop:     func(ctx context.Context, _ string) error { return layer.Stop(ctx) },
		Register: func(s *grpc.Server, _ hclog.Logger) { workerv1.RegisterLayerServer(s, layer) },
	}
	if pluginprocess.Serve(*s) != nil {
		os.Exit(1)
	}
}

func TestLayer_ClassWithEngine(t *testing.T) {
	t.Setenv("SUITE_TEST_LICENSE", "") // parallel suites of an earlier run may have restored it
	w := &whole{report: &report{ctx: t.Context()}, prefix: "layer/"}
	Worker(w, program(t, "license"))

	if len(w.failed) > 0 || len(w.names) != len(layerRules) || strings.Contains(w.notes, NotChecked) {
		t.Errorf("the cases are %q, notes %q\n%s", w.names, w.notes, w.text)
	}
	if os.Getenv("SUITE_TEST_LICENSE") != "" {
		t.Error("the variable of the class is still set")
	}
}

func TestLayer_WithoutEngine(t *testing.T) {
	t.Setenv("GDASK_PYTHON", "/no/such/python") // for the engine
	p := program(t, "only-layer")
	p.Class = "helper"

	w := &whole{report: &report{ctx: t.Context()}}
	Worker(w, p)

	ran := func(name string) bool { return slices.Contains(w.names, name) }
	if len(w.failed) > 0 || !ran("class/secede") || !ran("layer/disconnect") || ran("lifecycle/drain") ||
		strings.Count(w.notes, NotChecked) != 1 { // there is no Python
		t.Errorf("the cases are %q, notes %q\n%s", w.names, w.notes, w.text)
	}
}
