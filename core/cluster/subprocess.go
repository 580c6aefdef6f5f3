package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/helper/printer"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/security"
)

// closeReason tells the scheduler process that Close was called. If it stops for any other
// reason, it keeps its journal.
const closeReason = "cluster is closing"

// SubprocessCluster is a cluster on this machine whose scheduler and workers run in
// separate processes. This isolates the program and the scheduler from each other's
// crashes and memory exhaustion. When the program exits for any reason, the other
// processes exit too.
//
// Its methods behave as documented on [LocalCluster] and are safe for concurrent use.
// Call Close when done.
type SubprocessCluster struct {
	options     LocalOptions
	transports  *comm.Set
	dir         *process.RunDir
	printer     *printer.Printer // nil if output is hidden
	frozenAfter time.Duration    // see supervise.Settings
	supervisor  *supervise.Supervisor
	client      *gdask.Client // queries and scales the pools through the scheduler

	ctx    context.Context // cancelled when the scheduler process exits
	cancel context.CancelCauseFunc

	mu       sync.Mutex
	status   string
	done     chan struct{} // closed when Close finishes
	closeErr error         // valid once ended is closed
}

// Subprocess starts a cluster and waits until all workers are ready. It returns an error
// if ctx is done first. The program must call [Main], because the other processes
// re-execute it.
//
// The options are the same as for [Local], except that Manager defaults to "subprocess".
// Logger and Plugins.Output stay in this process and receive the other processes' logs
// and output. Setting any other option that cannot be serialized, such as a function, a
// handler or a component's logger, is an error.
func Subprocess(ctx context.Context, o LocalOptions) (*SubprocessCluster, error) {
	if err := o.useConfiguration(); err != nil {
		return nil, err
	}
	return startSubprocess(ctx, o, 0)
}

// startSubprocess implements Subprocess. frozenAfter is passed to the scheduler's supervisor.
func startSubprocess(ctx context.Context, o LocalOptions, frozenAfter time.Duration) (*SubprocessCluster, error) {
	if runtime.GOOS == "windows" {
		return nil, errors.New("cluster: worker processes are not yet supported on Windows; " +
			"use cluster.Local with WorkerClass: worker.Threadpool")
	}
	if !mainCalled.Load() {
		return nil, errors.New("cluster: the scheduler and worker processes re-execute this program, so main must call " +
			"cluster.Main first; add the call (in tests, call cluster.RunTests from TestMain)")
	}

	set, err := transports()
	if err != nil {
		return nil, err
	}

	o.Manager = cmp.Or(o.Manager, subprocessManagerName)
	p, err := newEncryptedPlan(o, machine.LocalCapacity(), false)
	if err != nil {
		return nil, err
	}
	if err := p.continuePrevious(o); err != nil {
		return nil, err
	}
	o.Name = p.options.Name
	if p.generatedCertificates { // the scheduler's process would generate others
		o.Security = p.options.Security
	}

	c := &SubprocessCluster{
		options:     p.options,
		frozenAfter: frozenAfter,
		transports:  set,
		status:      starting,
		done:        make(chan struct{}),
	}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())

	if err := c.start(ctx, o); err != nil {
		startErr, ok := errors.AsType[*process.StartError](err)
		if ok && startErr.Reason == process.ReasonStart && startErr.Exit == nil {
			err = startErr.Err // already names the cluster and the cause
		} else {
			err = fmt.Errorf("cluster %s failed to start: %w", o.Name, err)
		}

		_ = c.shutDown(context.WithoutCancel(ctx), failed) // report the original error
		return nil, err
	}

	acceptedwork.Own(c, acceptedwork.AskerOf(c))
	return c, nil
}

// start starts the scheduler process, which in turn starts the workers, and connects to it.
func (c *SubprocessCluster) start(ctx context.Context, o LocalOptions) (err error) {
	output := o.Plugins.Output
	if output == nil {
		output = os.Stderr
	}
	if !o.Plugins.HideOutput {
		c.printer = printer.New(output)
	}

	// The child creates its own logger and output, and forwards both to this process.
	o.Logger = nil
	o.Plugins.Output = nil

	config, err := encodeOptions(o)
	if err != nil {
		return err
	}

	bases := process.RunDirBases(os.Getenv("XDG_RUNTIME_DIR"))
	c.dir, err = process.NewRunDir(bases...)
	if err != nil {
		return err
	}

	c.supervisor, err = supervise.Start(ctx, supervise.Settings{
		Name:        "scheduler for cluster " + o.Name,
		Policy:      supervise.Policy{Mode: supervise.Never},
		Logger:      c.options.Logger,
		FrozenAfter: c.frozenAfter,
		Launch:      func(ctx context.Context) (supervise.Instance, error) { return c.launch(ctx, config) },
	})
	if err != nil {
		return err
	}

	go func() { // Close waits for this goroutine
		<-c.supervisor.Done()
		c.cancel(cmp.Or(c.supervisor.Err(), errSchedulerExited))
	}()

	conn := connection{address: c.supervisor.Snapshot().Address, security: c.Security(), transports: c.transports}
	c.client, err = gdask.NewClient(ctx, conn, gdask.ClientOptions{
		Name:             "cluster-" + o.Name,
		NotDefault:       true,
		ReconnectTimeout: -1,
		Logger:           hclog.NewNullLogger(),
	})
	if err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.status = running
	return nil
}

// errSchedulerExited is returned by calls made after the scheduler has exited.
var errSchedulerExited = errors.New("scheduler has exited")

// connection holds the settings that a client needs to connect to the scheduler.
type connection struct {
	address    string
	security   security.Options
	transports *comm.Set
}

func (c connection) SchedulerAddress() string   { return c.address }
func (c connection) Security() security.Options { return c.security }
func (c connection) Transports() *comm.Set      { return c.transports }

// launch starts the scheduler process and waits until its cluster is ready.
func (c *SubprocessCluster) launch(ctx context.Context, config []byte) (supervise.Instance, error) {
	environ := c.options.Plugins.Environ
	if environ == nil {
		environ = os.Environ()
	}

	spec := launch.Spec{
		Kind:   schedulerKind,
		Name:   schedulerKind,
		Args:   []string{schedulerKind}, // only for display in ps
		Env:    process.FullEnvironment(environ, map[string]string{process.PluginNameEnv: schedulerKind}),
		Dir:    c.dir,
		Logger: c.options.Logger,
	}
	if c.printer != nil {
		spec.Print = func(lines []string) { c.printer.Print("", lines) }
	}

	p, err := launch.Start(ctx, spec)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	// The supervisor checks only processes that have started, so detect a freeze during startup here.
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		if err := supervise.WaitFrozen(ctx, p, c.frozenAfter); err != nil {
			cancel(err)
		}
	}()

	var s *runningScheduler
	err = p.Configure(ctx, config, c.options.Logger.GetLevel().String())
	if err == nil {
		s, err = runScheduler(ctx, p)
	}
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		p.Close()
	}

	cancel(nil)
	<-watched
	if err != nil {
		return nil, err
	}

	return s, nil
}

// Close waits for fire-and-forget tasks and batches, as [gdask.FireAndForget] describes. It
// stops the workers and then the scheduler, and kills anything still running 30 seconds later.
// Later calls wait for the first to finish. If the scheduler had already exited unexpectedly,
// the error describes how.
func (c *SubprocessCluster) Close() error {
	if err := acceptedwork.Finish(c); err != nil {
		return errors.Join(err, c.stop())
	}
	return c.stop()
}

func (c *SubprocessCluster) stop() error {
	c.mu.Lock()
	first := c.status == running
	if first {
		c.status = closing
	}
	c.mu.Unlock()

	if first {
		return c.shutDown(context.Background(), closed)
	}

	<-c.done
	return c.closeErr
}

func (c *SubprocessCluster) shutDown(ctx context.Context, finalStatus string) error {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()

	var errs []error
	if c.client != nil {
		_ = c.client.Close() // this client holds no futures
	}

	if c.supervisor != nil {
		errs = append(errs, c.supervisor.Stop(ctx, closeReason))
		select {
		case <-c.ctx.Done():
		case <-ctx.Done(): // a killed process is still present
		}
	}

	if c.printer != nil {
		c.printer.Flush(ctx)
	}
	if c.dir != nil {
		errs = append(errs, c.dir.Close())
	}

	err := errors.Join(errs...)
	if err != nil {
		err = fmt.Errorf("cluster %s: %w", c.options.Name, err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.status = finalStatus
	c.closeErr = err
	close(c.done)
	return err
}

// Done returns a channel that is closed when the scheduler process exits, whether because
// of Close, a client's request, an idle timeout or a crash. The caller must still call
// Close.
func (c *SubprocessCluster) Done() <-chan struct{} { return c.ctx.Done() }

// Err returns an error with the exit code and last lines of output if the scheduler
// process exited unexpectedly. It returns nil while the process is running and after a
// requested shutdown.
func (c *SubprocessCluster) Err() error {
	select {
	case <-c.supervisor.Done():
		return c.supervisor.Err()
	default:
		return nil
	}
}

// Name returns the cluster's name.
func (c *SubprocessCluster) Name() string { return c.options.Name }

// Status returns "running", "closing", "closed" or "failed".
func (c *SubprocessCluster) Status() string {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.status == running && c.Err() != nil {
		return failed
	}
	return c.status
}

// SchedulerAddress returns the address that clients connect to, or "" if the cluster is closed.
func (c *SubprocessCluster) SchedulerAddress() string {
	if c.Status() != running {
		return ""
	}
	return c.supervisor.Snapshot().Address
}

// Security returns the certificates and token that clients need to connect.
func (c *SubprocessCluster) Security() security.Options { return c.options.Security.ForClients() }

// Transports returns the comm protocols available to clients in this program.
func (c *SubprocessCluster) Transports() *comm.Set { return c.transports }

// DashboardLink returns the dashboard URL, or "" if there is no dashboard.
func (c *SubprocessCluster) DashboardLink() string { return c.client.DashboardLink() }
