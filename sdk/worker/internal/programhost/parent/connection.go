package parent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// A Connection is a work connection to a program host. It is used by one caller at a
// time; only Cancel and Stack may be called concurrently.
type Connection struct {
	programHost *programHost
	conn        *wire.Conn
	reserved    bool // Borrow counted it against the program host's run limit

	out     programhost.ToHost
	in      programhost.ToWorker
	pending []uint64       // IDs of runs with no final result yet
	inputs  []*cachedInput // inputs that the runs refer to by handle
	unsent  []*cachedInput // subset of inputs whose values go in the next message
	lent    []func()       // give back the inputs that are borrowed from values.Mapped
	used    []*Value       // Python objects that the runs may modify

	// State for threads that have a progress file.
	progressFile string
	reporting    sync.Mutex // guards pending and the fields below, and serializes Run's reports
	reported     []uint64   // IDs of pending runs already reported from the file
	blocked      bool       // the thread has sent nothing since those reports
}

// ErrNotStarted is returned for runs that were never delivered because the program host had
// already exited.
var ErrNotStarted = errors.New("worker: program exited before receiving its tasks")

// connection returns an idle connection, asking the program host to open one if necessary.
func (h *programHost) connection(ctx context.Context) (*Connection, error) {
	if err := h.awaitReady(ctx); err != nil {
		return nil, err
	}

	p := h.programs

	p.mu.Lock()
	if c := h.takeIdleLocked(); c != nil {
		p.mu.Unlock()
		return c, nil
	}

	found := make(chan *Connection, 1)
	h.waiting = append(h.waiting, found)
	if len(h.waiting) > h.requestedConns {
		h.requestedConns++
		h.control.enqueue(func(m *programhost.ToHost) { m.Connect++ })
	}
	p.mu.Unlock()

	c, err := h.awaitConnection(ctx, found)
	if err == nil {
		return c, nil
	}

	p.mu.Lock()
	h.waiting = slices.DeleteFunc(h.waiting, func(other chan *Connection) bool { return other == found })
	p.mu.Unlock()

	select {
	case c := <-found: // one arrived concurrently
		c.Return()
	default:
	}

	return nil, err
}

// takeIdleLocked returns the connection that was used last, or nil if none is idle.
func (h *programHost) takeIdleLocked() *Connection {
	n := len(h.idle)
	if n == 0 {
		return nil
	}

	c := h.idle[n-1]
	h.idle = h.idle[:n-1]
	return c
}

// awaitConnection waits for the program host to open a requested connection.
func (h *programHost) awaitConnection(ctx context.Context, found <-chan *Connection) (*Connection, error) {
	limit := h.programs.settings.StartTimeout
	mayBeBlocked := h.permanent
	for {
		select {
		case c := <-found:
			return c, nil
		case <-h.gone:
			return nil, h.exit
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(limit):
		}

		if !mayBeBlocked {
			return nil, fmt.Errorf("program %q did not open another connection to its worker within %v; if it has too many "+
				"open files, close some or raise the limit (ulimit -n)",
				h.name, limit)
		}

		// A task can hold the GIL indefinitely. A response to the ping means that it has
		// been released.
		pingStart := time.Now()
		_, _ = h.control.request(ctx, "ping", 0, wire.Opaque{})
		mayBeBlocked = time.Since(pingStart) > limit/10
	}
}

// addConnection registers a work connection opened by the process.
func (h *programHost) addConnection(conn *wire.Conn, progressFile string) error {
	p := h.programs

	p.mu.Lock()
	defer p.mu.Unlock()

	if h.requestedConns == 0 {
		return errors.New("program host opened more connections than requested")
	}
	if h.ctx.Err() != nil {
		return h.ctx.Err()
	}

	h.requestedConns--
	c := &Connection{programHost: h, conn: conn, progressFile: progressFile}
	h.conns[c] = struct{}{}
	h.putConnLocked(c)
	return nil
}

// putConnLocked hands c to the first waiter, or adds it to the idle list.
func (h *programHost) putConnLocked(c *Connection) {
	if len(h.waiting) > 0 {
		h.waiting[0] <- c
		h.waiting = slices.Delete(h.waiting, 0, 1)
		return
	}
	h.idle = append(h.idle, c)
}

// Return releases the connection. All of its runs must have finished.
func (c *Connection) Return() {
	c.dropInputs() // for runs that were prepared but not sent
	p := c.programHost.programs

	p.mu.Lock()
	defer p.mu.Unlock()

	if c.reserved {
		c.reserved = false
		c.programHost.reserved[forRun]--
	}

	c.programHost.lastUse = time.Now()
	c.programHost.putConnLocked(c)
}

// NewID returns a run ID that is unique within this worker.
func (c *Connection) NewID() uint64 { return c.programHost.programs.lastID.Add(1) }

// Cancel cancels a run's context without waiting for the run to finish. The cause is
// [programhost.CauseCancelled] or [programhost.CauseTimeout].
func (c *Connection) Cancel(run uint64, cause string) {
	c.programHost.control.enqueue(func(m *programhost.ToHost) {
		m.Cancel = append(m.Cancel, programhost.Cancel{Run: run, Cause: cause})
	})
}

// Kill kills the program host if it runs only one function at a time, as Python program
// hosts do, and reports whether it did. Any results it held are recomputed on demand.
func (c *Connection) Kill(cause error) bool {
	h := c.programHost

	h.programs.mu.Lock()
	singleRun := h.program.maxRuns == 1
	h.programs.mu.Unlock()

	if singleRun {
		h.logger.Warn("killing program; the next task will restart it",
			"program", h.name, "pid", h.Pid(), "cause", cause)
		h.kill(process.ReasonShutdown, cause)
	}
	return singleRun
}

// IsStarting reports whether the program host has neither listed its functions nor sent a
// result. Python programs connect before they finish their imports.
func (c *Connection) IsStarting() bool { return c.programHost.loading.Load() }

// Run executes runs sequentially in the program host and waits until each has a final
// result. It calls report with the results in each message; the slice is reused
// afterward. A run that secedes produces two results. If the thread is blocked, report is
// called from another goroutine with the results in the progress file.
//
// A *[ExitError] means that the program host exited while executing the first run without
// a final result, and that later runs did not start. Any other error means that no run
// started. The error is [ErrNotStarted] if the runs can be retried on the next program
// host.
func (c *Connection) Run(runs []programhost.Run, report func([]programhost.Result)) error {
	defer c.dropInputs()

	c.pending = c.pending[:0]
	for i := range runs {
		c.pending = append(c.pending, runs[i].ID)
	}

	if err := c.send(runs); err != nil {
		return err
	}

	if len(c.used) > 0 {
		report = c.markingUsed(report)
	}

	if c.progressFile != "" {
		stopWatching := c.watchProgress(report)
		defer stopWatching()
	}

	for len(c.pending) > 0 {
		if err := c.receiveResults(report); err != nil {
			return c.programHost.connectionLost(err)
		}
	}
	return nil
}

// receiveResults reads the next results, removes their runs from pending, and reports them.
func (c *Connection) receiveResults(report func([]programhost.Result)) error {
	err := c.receive()

	c.reporting.Lock()
	defer c.reporting.Unlock()

	if errors.Is(err, wire.ErrFilesLost) {
		failIncomplete(c.in.Results, err)
	} else if err != nil {
		c.pending = c.pending[:0] // nothing to withdraw from an exited process
		return err
	}

	c.setBlocked(false)
	if c.programHost.loading.Load() {
		c.programHost.loading.Store(false)
	}

	refused := false
	for i := range c.in.Results {
		refused = refused || c.in.Results[i].Outcome == programhost.NotReceived
		if err := c.finish(&c.in.Results[i]); err != nil {
			return err
		}
	}

	if refused { // the runs will be resent with their inputs
		c.conn.PauseSharing()
		c.dropInputs()
	} else {
		c.inputsReceived()
	}

	if len(c.reported) > 0 {
		c.in.Results = slices.DeleteFunc(c.in.Results, func(r programhost.Result) bool {
			return slices.Contains(c.reported, r.Run)
		})
	}

	c.programHost.awaitOutput()
	report(c.in.Results)
	return nil
}

// failIncomplete fails runs whose results arrived without their large values. Most
// program hosts hold such values until the worker requests them.
func failIncomplete(results []programhost.Result, err error) {
	for i := range results {
		if r := &results[i]; len(r.Value.Frames) > 0 {
			*r = programhost.Result{
				Run:     r.Run,
				Outcome: programhost.Failed,
				Failure: &programhost.Failure{Text: err.Error()},
				Start:   r.Start,
				Stop:    r.Stop,
			}
		}
	}
}

func (c *Connection) send(runs []programhost.Run) error {
	c.attachInputs(runs)
	c.out.Runs = runs
	c.out.Release = c.programHost.handles.takeReleased(c.out.Release)
	err := c.conn.SendValue(&c.out)
	c.out.Runs = nil

	if err == nil {
		return nil
	}
	if _, lost := errors.AsType[*wire.WriteError](err); lost {
		exitErr := c.programHost.connectionLost(err)
		return fmt.Errorf("%w: %v", ErrNotStarted, exitErr) //nolint:errorlint // no run is to blame for the exit
	}

	for _, handle := range c.out.Release { // encoding failed, so nothing was sent
		c.programHost.handles.release(handle)
	}
	return fmt.Errorf("worker: failed to send runs to program %s: %w", c.programHost.name, err)
}

// receive reads the next message, reusing the previous message's memory.
func (c *Connection) receive() error {
	clear(c.in.Results)
	clear(c.in.Values)
	c.in = programhost.ToWorker{Results: c.in.Results[:0], Values: c.in.Values[:0]}
	return c.conn.RecvValue(&c.in)
}

// finish removes a run from pending if r is its final result. Results usually arrive in order.
func (c *Connection) finish(r *programhost.Result) error {
	i := slices.Index(c.pending, r.Run)
	if i < 0 {
		return fmt.Errorf("received result for unknown run %d", r.Run)
	}

	if r.Outcome != programhost.Seceded {
		c.pending = slices.Delete(c.pending, i, i+1)
	}
	return nil
}
