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

// Connection is a work connection to a program host. One caller at a time has functions run on it.
// Only Cancel may be called by others meanwhile.
type Connection struct {
	programHost *programHost
	conn        *wire.Conn
	reserved    bool // by Borrow, as one of the runs of the program host

	out     programhost.ToHost
	in      programhost.ToWorker
	pending []uint64     // IDs of the runs without a final result
	inputs  []*keptInput // that the runs name by their handles
	unsent  []*keptInput // those of inputs whose values go with the next message

	// For threads with a progress file:
	progressFile string
	reporting    sync.Mutex // guards pending, the following fields and the reports of Run
	reported     []uint64   // IDs of pending runs whose results were reported from the file
	blocked      bool       // the thread has sent nothing since then
}

// ErrNotBegun is the error of runs that no program host has got, because it had ended before.
var ErrNotBegun = errors.New("worker: the program has ended before it got its tasks")

// connection returns a free connection, which the program host opens if there is none.
func (h *programHost) connection(ctx context.Context) (*Connection, error) {
	if err := h.awaitReady(ctx); err != nil {
		return nil, err
	}
	p := h.programs
	p.mu.Lock()
	if n := len(h.idle); n > 0 {
		c := h.idle[n-1]
		h.idle = h.idle[:n-1]
		p.mu.Unlock()
		return c, nil
	}
	found := make(chan *Connection, 1)
	h.waiting = append(h.waiting, found)
	if len(h.waiting) > h.asked {
		h.asked++
		h.control.order(func(m *programhost.ToHost) { m.Connect++ })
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
	case c := <-found: // it came at the same time
		c.Return()
	default:
	}
	return nil, err
}

// awaitConnection waits for a connection that the program host was asked for.
func (h *programHost) awaitConnection(ctx context.Context, found <-chan *Connection) (*Connection, error) {
	limit := h.programs.settings.StartTimeout
	mayBeBlocked := h.isWorkers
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
			return nil, fmt.Errorf("program %q has opened no further connection to its worker within %v; if it has too many open files, close some, or raise the limit (ulimit -n)",
				h.name, limit)
		}
		// A task may hold Python's interpreter lock for any time. It has given it up when an answer comes.
		asked := time.Now()
		_, _ = h.control.request(ctx, "ping", 0, wire.Opaque{})
		mayBeBlocked = time.Since(asked) > limit/10
	}
}

// addConnection takes a work connection that the process has opened.
func (h *programHost) addConnection(conn *wire.Conn, progressFile string) error {
	p := h.programs
	p.mu.Lock()
	defer p.mu.Unlock()
	if h.asked == 0 {
		return errors.New("a program host has opened more connections than it was asked for")
	}
	if h.ctx.Err() != nil {
		return h.ctx.Err()
	}
	h.asked--
	c := &Connection{programHost: h, conn: conn, progressFile: progressFile}
	h.conns[c] = struct{}{}
	h.giveLocked(c)
	return nil
}

// giveLocked gives a free connection to the first caller who waits for one.
func (h *programHost) giveLocked(c *Connection) {
	if len(h.waiting) > 0 {
		h.waiting[0] <- c
		h.waiting = slices.Delete(h.waiting, 0, 1)
		return
	}
	h.idle = append(h.idle, c)
}

// Return gives the connection back. All runs must have ended.
func (c *Connection) Return() {
	c.dropInputs() // of runs that were prepared and not sent
	p := c.programHost.programs
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.reserved {
		c.reserved = false
		c.programHost.reserved[forRun]--
	}
	c.programHost.lastUse = time.Now()
	c.programHost.giveLocked(c)
}

// NewID returns a new ID for a run. No other run of this worker has it.
func (c *Connection) NewID() uint64 { return c.programHost.programs.lastID.Add(1) }

// Cancel ends the context of a run, and does not wait for its end. The cause is
// [programhost.CauseCancelled] or [programhost.CauseTimeout].
func (c *Connection) Cancel(run uint64, cause string) {
	c.programHost.control.order(func(m *programhost.ToHost) { m.Cancel = append(m.Cancel, programhost.Cancel{Run: run, Cause: cause}) })
}

// Kill ends the program host if it runs only one function at a time, as those in Python do. It
// returns whether it does. The results that are there are computed again when somebody needs them.
func (c *Connection) Kill(why error) bool {
	h := c.programHost
	h.programs.mu.Lock()
	alone := h.program.maxRuns == 1
	h.programs.mu.Unlock()
	if alone {
		h.logger.Warn("a program is killed; the next task starts it again", "program", h.name, "pid", h.process.Pid(), "cause", why)
		h.kill(process.ReasonShutdown, why)
	}
	return alone
}

// IsStarting reports whether the program host has neither said which functions it has nor sent a
// result: programs in Python connect before they have imported all.
func (c *Connection) IsStarting() bool { return c.programHost.loading.Load() }

// Run has the program host do runs, one after the other, and returns when each has a final result.
// report gets the results of each message of the program host; their memory is used again
// afterwards. A run that secedes has two. If the thread is blocked, another goroutine calls report
// with the results in its progress file. With a *[ExitError] the program host is gone: the first
// run without a final result was under way, and the others had not begun. With any other error no
// run has begun; it is [ErrNotBegun] if the next program host can do the runs.
func (c *Connection) Run(runs []programhost.Run, report func([]programhost.Result)) error {
	defer c.dropInputs()
	c.pending = c.pending[:0]
	for i := range runs {
		c.pending = append(c.pending, runs[i].ID)
	}
	if err := c.send(runs); err != nil {
		return err
	}
	if c.progressFile != "" {
		defer c.watchProgress(report)()
	}
	for len(c.pending) > 0 {
		if err := c.receiveResults(report); err != nil {
			return c.programHost.connectionLost(err)
		}
	}
	return nil
}

// receiveResults reads the next results, takes their runs off the list, and reports them.
func (c *Connection) receiveResults(report func([]programhost.Result)) error {
	err := c.receive()
	c.reporting.Lock()
	defer c.reporting.Unlock()
	if errors.Is(err, wire.ErrFilesLost) {
		failIncomplete(c.in.Results, err)
	} else if err != nil {
		c.pending = c.pending[:0] // nothing is taken back from a process that has ended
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
	if refused { // the runs are sent again, with their inputs
		c.conn.PauseSharing()
		c.dropInputs()
	} else {
		c.inputsReceived()
	}
	if len(c.reported) > 0 {
		c.in.Results = slices.DeleteFunc(c.in.Results, func(r programhost.Result) bool { return slices.Contains(c.reported, r.Run) })
	}
	c.programHost.awaitOutput()
	report(c.in.Results)
	return nil
}

// failIncomplete has runs fail whose results came without their large values. Most program hosts
// keep those until the worker asks for them.
func failIncomplete(results []programhost.Result, err error) {
	for i := range results {
		if r := &results[i]; len(r.Value.Frames) > 0 {
			*r = programhost.Result{Run: r.Run, Outcome: programhost.Failed, Failure: &programhost.Failure{Text: err.Error()}, Start: r.Start, Stop: r.Stop}
		}
	}
}

func (c *Connection) send(runs []programhost.Run) error {
	c.attachInputs(runs)
	c.out.Runs, c.out.Release = runs, c.programHost.handles.takeReleased(c.out.Release)
	err := c.conn.SendValue(&c.out)
	c.out.Runs = nil
	if err == nil {
		return nil
	}
	if _, lost := errors.AsType[*wire.WriteError](err); lost {
		return fmt.Errorf("%w: %v", ErrNotBegun, c.programHost.connectionLost(err)) //nolint:errorlint // no run is to blame for the exit
	}
	for _, handle := range c.out.Release { // the message could not be encoded, so nothing was sent
		c.programHost.handles.release(handle)
	}
	return fmt.Errorf("worker: runs for program %s: %w", c.programHost.name, err)
}

// receive reads the next message. It uses the memory of the last one.
func (c *Connection) receive() error {
	clear(c.in.Results)
	clear(c.in.Values)
	c.in = programhost.ToWorker{Results: c.in.Results[:0], Values: c.in.Values[:0]}
	return c.conn.RecvValue(&c.in)
}

// finish takes a run with a final result off the list. Results mostly come in the order of the
// runs.
func (c *Connection) finish(r *programhost.Result) error {
	i := slices.Index(c.pending, r.Run)
	if i < 0 {
		return fmt.Errorf("it sent a result of the run %d, which it was not given", r.Run)
	}
	if r.Outcome != programhost.Seceded {
		c.pending = slices.Delete(c.pending, i, i+1)
	}
	return nil
}
