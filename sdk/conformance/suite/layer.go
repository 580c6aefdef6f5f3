package suite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
	"github.com/gdask/gdask/sdk/worker"
)

const (
	layerReason = "a class with the capability \"layer\" must also work when its worker's engine is in another process"
	layerHint   = "see \"Layers\" in sdk/proto/CONTRACT.md; if a class in Go must be in the worker's process, " +
		"use worker.OwnEngine"
)

// layerRules check a class as a layer. A plugin that is only a layer runs all task cases that way.
var layerRules = []rule{
	asLayer("layer/tasks", checkTasks),
	asLayer("layer/error", checkError),
	asLayer("layer/cancel", checkCancel),
	asLayer("layer/secede", checkSecede),
	{
		name:    "layer/teardown",
		applies: isLayer,
		check:   checkLayerTeardown,
		reason:  "a layer must reply to the teardown request of its engine, and exit cleanly after Shutdown",
		hint:    "reply to \"teardown\" once the class has cleaned up, and keep the process running until Shutdown",
	},
	{
		name:    "layer/disconnect",
		applies: isLayer,
		check:   checkLayerDisconnect,
		reason:  "if its engine disconnects in the middle of a task, a layer must clean up, and exit after Shutdown",
		hint: "on EOF, cancel the tasks and tear the class down; in Execute, return when the context is done, " +
			"also while waiting for a resource",
	},
}

func asLayer(name string, check func(context.Context, *env) error) rule {
	return rule{
		name:    name,
		applies: func(d sdk.Description) bool { return isLayer(d) && startsWorkers(d) },
		reason:  layerReason,
		hint:    "fix the failures of earlier cases first; " + layerHint,
		check: func(ctx context.Context, e *env) error {
			e.asLayer = true
			return check(ctx, e)
		},
	}
}

func isLayer(d sdk.Description) bool {
	return slices.Contains(d.Capabilities, pluginhandshake.CapabilityLayer)
}

// startsWorkers reports whether the plugin is more than a layer.
func startsWorkers(d sdk.Description) bool {
	return slices.Contains(d.Services, pluginhandshake.WorkerV1) || !slices.Contains(d.Services, pluginhandshake.LayerV1)
}

// An engine is a worker in the suite's process, with the plugin as its layer.
type engine struct {
	*worker.Running
	disconnect func() error
}

// startEngine makes the plugin a layer, and starts a worker with it.
func (p *plugin) startEngine(ctx context.Context, e *env, request *workerv1.StartRequest) error {
	listening, err := workerv1.NewLayerClient(p.conn).Listen(ctx, &workerv1.ListenRequest{})
	if err != nil {
		return fmt.Errorf("calling %s/Listen: %w", pluginhandshake.LayerV1, err)
	}
	if !strings.HasPrefix(listening.Socket, e.sockets()+string(filepath.Separator)) {
		return fmt.Errorf("the Listen call returned the socket %q, want a path in PLUGIN_UNIX_SOCKET_DIR", listening.Socket)
	}

	o, err := request.StartOptions()
	if err != nil {
		return err
	}

	socket := filepath.Join(e.directory, "relay")
	disconnect, err := relay(ctx, socket, listening.Socket)
	if err != nil {
		return fmt.Errorf("connect to the socket that Listen returned: %w", err)
	}
	e.addCleanup(disconnect)
	e.addCleanup(saveVariables()) // the engine repeats the layer's changes in this process

	d := e.progress.description
	o.Layers = []worker.Layer{{Name: d.Name, Version: d.Version, Socket: socket}}

	running, err := worker.New[struct{}]("conformance", nil).Start(ctx, o)
	if err != nil {
		return err
	}

	p.engine = &engine{Running: running, disconnect: disconnect}
	e.addCleanup(func() error {
		_ = disconnect() // a faulty layer must not delay the engine
		_ = p.stopEngine(context.WithoutCancel(ctx))
		return nil
	})
	return nil
}

// stopEngine stops the plugin's engine, if it has one, and returns the error that it exited with.
func (p *plugin) stopEngine(ctx context.Context) error {
	if p.engine == nil {
		return nil
	}

	ctx, cancel := withTimeout(ctx, "the worker to stop and tear its layer down")
	defer cancel()

	if err := p.engine.Stop(ctx, "stopped by the conformance suite"); err != nil {
		return err
	}
	return p.engine.Err()
}

// relay connects the first client of a new socket to target, until disconnect is called.
func relay(ctx context.Context, socket, target string) (disconnect func() error, err error) {
	var dialer net.Dialer
	layer, err := dialer.DialContext(ctx, "unix", target)
	if err != nil {
		return nil, err
	}

	var config net.ListenConfig
	listener, err := config.Listen(ctx, "unix", socket)
	if err != nil {
		return nil, errors.Join(err, layer.Close())
	}

	forward := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}

	var wg sync.WaitGroup
	wg.Go(func() {
		client, err := listener.Accept()
		_ = listener.Close()

		if err == nil {
			wg.Go(func() { forward(layer, client) })
			forward(client, layer)
		}
	})

	return func() error {
		_ = listener.Close()
		_ = layer.Close()
		wg.Wait()
		return nil
	}, nil
}

// saveVariables returns a function that restores this process's environment variables.
func saveVariables() (restore func() error) {
	saved := os.Environ()

	return func() error {
		var errs []error
		for _, variable := range os.Environ() {
			if name, _, _ := strings.Cut(variable, "="); !slices.Contains(saved, variable) {
				errs = append(errs, os.Unsetenv(name))
			}
		}

		current := os.Environ()
		for _, variable := range saved {
			if name, value, _ := strings.Cut(variable, "="); !slices.Contains(current, variable) {
				errs = append(errs, os.Setenv(name, value))
			}
		}
		return errors.Join(errs...)
	}
}

func checkLayerTeardown(ctx context.Context, e *env) error {
	e.asLayer = true
	p, err := e.startWorking(ctx)
	if err != nil {
		return err
	}
	return p.shutdown(ctx)
}

func checkLayerDisconnect(ctx context.Context, e *env) error {
	e.asLayer = true
	p, err := e.startWithWorker(ctx)
	if err != nil {
		return err
	}

	specs, err := e.findSpecs(ctx, p) // the task cases report its error
	if err == nil && specs.canRun && len(specs.Wait.Raw) > 0 {
		if err := p.session.compute("waits", specs.Runtime, specs.Wait); err != nil {
			return err
		}
		if err := p.session.waitRunning(ctx, "waits"); err != nil {
			return err
		}
	}

	_ = p.engine.disconnect()
	_ = p.stopEngine(ctx) // it reports the lost layer
	p.engine = nil

	err = p.shutdown(ctx)
	if status.Code(err) == codes.Unavailable { // it may exit by itself, since it has no further use
		if p.waitForExit(ctx, "the process to exit") == nil && p.cmd.ProcessState.Success() {
			return nil
		}
	}
	return err
}
