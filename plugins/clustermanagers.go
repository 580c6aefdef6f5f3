package plugins

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/clusterplugin"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// ClusterManagers finds cluster managers and starts each one on first use. It is safe for
// concurrent use.
type ClusterManagers struct {
	launcher[*clustermanager.Class]

	closing context.Context // cancelled by Close
	cancel  context.CancelFunc

	mu     sync.Mutex // guards the fields below
	starts map[string]*managerStart
	closed bool

	outputs []*io.PipeWriter // output pipes of in-process managers
	readers sync.WaitGroup   // goroutines reading outputs
}

// managerStart is a manager's startup, shared by all callers. The other fields are set
// before done is closed.
type managerStart struct {
	done    chan struct{}
	manager clustermanager.Manager
	err     error
}

// NewClusterManagers validates the settings without starting anything. It uses the fields
// Dirs, Strict, Managers, BuiltinManagers, Environ, Output, HideOutput and Logger.
func NewClusterManagers(s Settings) (*ClusterManagers, error) {
	l, err := newLauncher(pluginhandshake.KindCluster, s, withRun(s.Managers), s.BuiltinManagers)
	if err != nil {
		return nil, err
	}
	if err := l.checkRun("Plugins.Managers", "manager", true); err != nil {
		return nil, err
	}

	c := &ClusterManagers{launcher: l, starts: map[string]*managerStart{}}
	c.closing, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

// Validate asks a manager to validate its configuration, and returns all problems as a
// joined error. For a plugin, it starts a temporary process.
func (c *ClusterManagers) Validate(ctx context.Context, name string) error {
	return c.validate(ctx, name, c.launchSpec)
}

// Manager returns the named manager. The first call starts it, and later calls return the
// same instance until Close. The manager may also implement clustermanager.Checker,
// Renderer, LogReader or Watcher. Those methods return errors.ErrUnsupported if the
// manager does not support them.
//
// A plugin is restarted if its process exits. Calls wait for the restart until their
// context is done.
func (c *ClusterManagers) Manager(ctx context.Context, name string) (clustermanager.Manager, error) {
	plugin, err := c.catalog.Resolve(name)
	if err != nil {
		return nil, err
	}

	for {
		startup, first, err := c.begin(plugin.Name)
		if err != nil {
			return nil, err
		}

		if first {
			startCtx, cancel := context.WithCancel(ctx)
			stop := context.AfterFunc(c.closing, cancel) //nolint:contextcheck // Close also aborts startup
			startup.manager, startup.err = c.start(startCtx, plugin)
			stop()
			cancel()

			if startup.err != nil { // let the next caller retry
				c.mu.Lock()
				delete(c.starts, plugin.Name)
				c.mu.Unlock()
			}

			close(startup.done)
			return startup.manager, startup.err
		}

		select {
		case <-startup.done:
		case <-ctx.Done():
			return nil, fmt.Errorf("cluster manager %s has not started yet: %w", name, context.Cause(ctx))
		}

		// Retry only if the caller that was starting the manager gave up.
		abandoned := errors.Is(startup.err, context.Canceled) || errors.Is(startup.err, context.DeadlineExceeded)
		if !abandoned {
			return startup.manager, startup.err
		}
	}
}

// begin returns a manager's startup state. If first is true, the caller must start the manager.
func (c *ClusterManagers) begin(name string) (s *managerStart, first bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return nil, false, ErrClosed
	}

	s = c.starts[name]
	if s != nil {
		return s, false, nil
	}

	s = &managerStart{done: make(chan struct{})}
	c.starts[name] = s
	return s, true, nil
}

func (c *ClusterManagers) start(ctx context.Context, e catalog.Entry) (clustermanager.Manager, error) {
	s := c.classes[e.Name]
	if e.Builtin && s.Run != RunProcess {
		return c.startInProcess(e)
	}

	spec, err := c.launchSpec(e)
	if err != nil {
		return nil, err
	}

	m, err := clusterplugin.Start(ctx, clusterplugin.Settings{
		Name:        e.Name,
		Policy:      s.Restart,
		Logger:      c.settings.Logger,
		FrozenAfter: c.frozenAfter,
		Launch:      func(ctx context.Context) (*launch.Process, error) { return launch.StartConfigured(ctx, spec) },
	})
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return m, nil
}

func (c *ClusterManagers) startInProcess(e catalog.Entry) (clustermanager.Manager, error) {
	class := c.builtins[e.Name]
	if err := c.applyConfig(e, schemaOf(class), class.Configure); err != nil {
		return nil, err
	}

	m, err := class.Manager()
	if err != nil {
		return nil, err
	}

	if p, ok := m.(clustermanager.OutputPrinter); ok {
		p.PrintTo(c.output(e.Name))
	}
	return m, nil
}

// launchSpec returns the launch spec for a manager. It adds no output prefix, because job
// output already starts with the worker's name.
func (c *ClusterManagers) launchSpec(e catalog.Entry) (launch.Spec, error) {
	spec, err := c.launcher.launchSpec(e)
	if err != nil {
		return spec, err
	}
	spec.Print = c.printAs("")
	spec.Dir, err = c.runDir.get(c.environ)
	return spec, err
}

// output returns the writer for an in-process manager's job output. Like a plugin's
// output, it may contain log entries.
func (c *ClusterManagers) output(name string) io.Writer {
	r, w := io.Pipe()
	c.mu.Lock()
	defer c.mu.Unlock()

	c.outputs = append(c.outputs, w)
	c.readers.Go(func() { process.ReadOutput(r, c.settings.Logger.Named(name), c.printAs("")) })
	return w
}

// Close closes all managers concurrently, waiting until ctx is done. It is safe to call
// more than once.
func (c *ClusterManagers) Close(ctx context.Context) error {
	c.mu.Lock()
	c.closed = true
	c.cancel()
	starts := c.starts
	c.starts = map[string]*managerStart{}
	c.mu.Unlock()

	errs := make(chan error, len(starts))
	var closing sync.WaitGroup
	for name, s := range starts {
		closing.Go(func() {
			<-s.done
			if closer, ok := s.manager.(clustermanager.Closer); ok {
				if err := closer.Close(ctx); err != nil {
					errs <- fmt.Errorf("cluster manager %s: close: %w", name, err)
				}
			}
		})
	}

	closing.Wait()
	close(errs)

	var all []error
	for err := range errs {
		all = append(all, err)
	}

	c.mu.Lock()
	for _, w := range c.outputs {
		_ = w.Close()
	}
	c.mu.Unlock()

	c.readers.Wait()
	all = append(all, c.close(ctx))
	return errors.Join(all...)
}
