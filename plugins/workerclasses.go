package plugins

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/worker"
)

// WorkerClasses finds worker classes, and starts and supervises workers of them. It is safe for
// concurrent use.
type WorkerClasses struct {
	launcher[*worker.Class]

	closing context.Context // ends when Close is called
	cancel  context.CancelFunc
	turns   turns // of workers that must be replaced

	mu               sync.Mutex // guards the rest
	workers          []worker.Handle
	printed          map[string]*lastLines // by the names of workers
	localDirectories map[string]bool       // in which worker processes make their own; Close removes what killed ones left
	closed           bool

	starts     sync.WaitGroup // calls of StartWorker and Validate
	background sync.WaitGroup // nannies and lifetimes; they end with their workers
}

// Host is the former name of [WorkerClasses], for programs that have a variable for what
// cluster.NewHost returns.
type Host = WorkerClasses

// ErrClosed is the error of a start after Close was called.
var ErrClosed = errors.New("plugins: already closed")

// NewWorkerClasses checks the settings. It starts nothing.
func NewWorkerClasses(s Settings) (*WorkerClasses, error) {
	if s.Nanny.PreSpawn == nil {
		s.Nanny.PreSpawn = DefaultPreSpawn()
	}
	classes := make(map[string]classSettings, len(s.Classes))
	for name, class := range s.Classes {
		classes[name] = classSettings{ClassSettings: class}
	}
	l, err := newLauncher(pluginhandshake.KindWorker, s, classes, s.Builtins)
	if err != nil {
		return nil, err
	}
	c := &WorkerClasses{launcher: l, localDirectories: map[string]bool{}, printed: map[string]*lastLines{}, turns: newTurns()}
	c.closing, c.cancel = context.WithCancel(context.Background())
	if threadpool := c.builtins[worker.Threadpool]; threadpool != nil {
		c.builtins[worker.Subprocess] = threadpool
		c.catalog.Builtins = append(c.catalog.Builtins, worker.Subprocess)
	}
	c.addScripts()
	return c, nil
}

// CommPlugins returns the comm plugins of the settings; nil when there are none.
func (c *WorkerClasses) CommPlugins() *CommPlugins { return c.settings.CommPlugins }

// Validate has a worker class check its configuration. For classes that are not in this
// program this starts a process without a worker. The error joins everything that is wrong.
func (c *WorkerClasses) Validate(ctx context.Context, class string) error {
	if err := c.beginStart(); err != nil {
		return err
	}
	defer c.starts.Done()
	spec := func(plugin catalog.Entry) (launch.Spec, error) {
		spec, err := c.launchSpec(plugin)
		spec.Print = c.workerOutput(class, "").print()
		return spec, err
	}
	if err := c.validate(ctx, class, spec); err != nil {
		return err
	}
	return c.checkPython(ctx, class, spec)
}

// Transports returns the protocols of the settings; nil when there are none.
func (c *WorkerClasses) Transports() *comm.Set { return c.settings.Transports }

// Close cancels starts that are under way, stops all workers at the same time
// within ctx's time, and removes their directory. It is safe to call twice.
func (c *WorkerClasses) Close(ctx context.Context) error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	c.starts.Wait()
	c.mu.Lock()
	workers, localDirectories := c.workers, slices.Collect(maps.Keys(c.localDirectories))
	c.workers = nil
	clear(c.localDirectories)
	c.mu.Unlock()
	errs := make([]error, len(workers))
	var stopping sync.WaitGroup
	for i, w := range workers {
		if !hasEnded(w) {
			stopping.Go(func() { errs[i] = w.Stop(ctx, "the cluster closes") })
		}
	}
	stopping.Wait()
	errs = append(errs, c.waitForBackground(ctx), c.close(ctx))
	for _, dir := range localDirectories {
		worker.PurgeLeftovers(dir)
	}
	if c.settings.CommPlugins != nil {
		errs = append(errs, c.settings.CommPlugins.Close(ctx))
	}
	return errors.Join(errs...)
}

// waitForBackground waits until the nannies and lifetimes of the ended workers
// have ended as well.
func (c *WorkerClasses) waitForBackground(ctx context.Context) error {
	select {
	case <-wait.Done(&c.background):
		return nil
	case <-ctx.Done():
		return fmt.Errorf("plugins: functions that ignore their context still run in nannies: %w", context.Cause(ctx))
	}
}
