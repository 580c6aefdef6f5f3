package parent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// A programHost is a process that runs a program's functions.
type programHost struct {
	programs  *Programs
	program   *startedProgram
	ctx       context.Context // cancelled when the process exits
	cancel    context.CancelCauseFunc
	control   *control
	handles   handles
	snapshots sync.Mutex // guards Value.snapshot and the snapshots' users
	peak      peakMeter
	connected atomic.Bool // a control connection exists, so another is refused
	hellos    chan hello  // receives the control connection

	ready     chan struct{}    // closed when it can accept runs or has failed to start
	gone      chan struct{}    // closed when the process has exited
	exit      error            // *ExitError or start error; set before gone is closed
	process   *process.Process // set before ready is closed; nil if none was started
	taskPid   int              // process that runs the tasks, which a prefix may have forked; set before ready is closed
	taskGroup int              // process group whose usage counts as the tasks'; set with taskPid
	started   time.Time
	name      string // display name of the program
	logger    hclog.Logger
	heapLimit atomic.Int64 // last limit sent to the process, in bytes
	killedBy  atomic.Pointer[killCause]
	hashes    atomic.Bool // it supports exec.OpHashCall
	writes    atomic.Bool // it supports opWriteValue
	gathers   atomic.Bool // it can fetch results from other workers
	loading   atomic.Bool // see Connection.IsStarting
	permanent bool        // it is part of the worker and never idles out; set before ready is closed

	// The remaining fields are guarded by Programs.mu.
	reserved       [2]int // reservation count, by purpose
	lastUse        time.Time
	conns          map[*Connection]struct{} // all work connections
	idle           []*Connection            // idle connections, most recently used last
	waiting        []chan *Connection       // callers waiting for a connection
	requestedConns int                      // connections requested but not yet opened
}

// hello is a control connection and its first message.
type hello struct {
	conn    *wire.Conn
	message *programhost.Hello
}

// killCause records why the worker killed a program host.
type killCause struct {
	reason process.Reason
	err    error
}

func newProgramHost(p *Programs, prog *startedProgram) *programHost {
	h := &programHost{
		programs: p,
		program:  prog,
		hellos:   make(chan hello, 1),
		ready:    make(chan struct{}),
		gone:     make(chan struct{}),
		name:     shortID(prog.id),
		logger:   p.settings.Logger,
		conns:    make(map[*Connection]struct{}),
	}
	h.ctx, h.cancel = context.WithCancelCause(p.ctx)
	h.control = newControl(h)
	h.handles.init(h)
	return h
}

// shortID abbreviates a program ID for display.
func shortID(id string) string { return id[:min(len(id), 12)] }

// run starts the process and supervises it until it exits.
func (h *programHost) run() {
	p := h.programs
	token := p.socket.allow(h)
	startErr := h.start(token)
	if startErr == nil {
		p.wg.Go(h.killWhenFrozen)
		h.addPlugins()
		p.wg.Go(h.watchIdle)
		close(h.ready)
		<-h.process.Done()
	} else if h.process != nil {
		h.process.Kill()
		<-h.process.Done()
	}

	p.socket.forbid(token)
	select {
	case unused := <-h.hellos: // arrived after the start failed
		_ = unused.conn.Close()
	default:
	}

	h.exit = startErr
	if startErr == nil {
		exit := h.describeExit()
		h.exit = exit
		h.reportExit(exit)
	}

	h.cancel(h.exit)
	p.removeProgramHost(h, startErr)
	close(h.gone)
	if startErr != nil {
		close(h.ready)
	}

	h.control.close()
	if h.handles.results.Load() > 0 {
		p.settings.OnExit()
	}
	h.handles.timer.Stop()
}

// start starts the process and waits for its hello.
func (h *programHost) start(token string) (err error) {
	exe, err := h.programs.settings.Open(h.ctx, h.program.id)
	if err != nil {
		return fmt.Errorf("worker: failed to get program %s: %w", h.name, err)
	}
	defer func() { err = errors.Join(err, exe.Close()) }()

	if exe.Name != "" {
		h.name = exe.Name
	}

	h.permanent = exe.File == nil
	h.started = time.Now()

	command, err := h.command(exe, token)
	if err != nil {
		return &StartError{Program: h.program.id, Name: h.name, Err: err}
	}

	h.process, err = process.Start(command)
	if err != nil {
		return &StartError{Program: h.program.id, Name: h.name, Err: err}
	}
	return h.awaitHello(exe)
}

// awaitHello waits for the process's hello and responds to it. Any error is a *[StartError].
func (h *programHost) awaitHello(exe *program.Executable) error {
	p := h.programs
	startCtx, cancel := supervise.WithIdleTimeout(h.ctx, p.settings.StartTimeout, h.process.Pid)
	defer cancel()

	var err error
	notProgram := false
	select {
	case first := <-h.hellos:
		err = h.welcome(first)
		if err == nil {
			return nil
		}
	case <-h.process.Exited():
		err = fmt.Errorf("process exited before connecting: %v", h.process.Exit())

		switch {
		case p.socket.isGone():
			notProgram = true
			err = fmt.Errorf("%w; the worker's socket directory was removed, probably because its nanny exited", err)
		case h.process.Exit().Signal != "":
			notProgram = true
		case !h.process.Exit().Panicked: // a panic's output already explains the exit
			err = fmt.Errorf("%w%s", err, mainHint(exe))
		}
	case <-startCtx.Done():
		err = context.Cause(startCtx)
		if h.ctx.Err() == nil {
			err = fmt.Errorf("process did not connect: %w%s", err, mainHint(exe))
		}
	}

	return &StartError{
		Program:    h.program.id,
		Name:       h.name,
		Err:        err,
		Output:     h.process.LastLines(),
		notProgram: notProgram,
	}
}

// mainHint returns a hint about the most common reason that a binary fails to connect. It
// does not apply to scripts.
func mainHint(exe *program.Executable) string {
	if exe.OS == "" {
		return ""
	}
	return "; does its main function start with gdask.Main or cluster.Main?"
}

// printTimeout is how long results are held back for their functions' output. It must
// suffice on a busy machine, because clients may disconnect as soon as they have the
// results.
const printTimeout = 2 * time.Second

// awaitOutput waits until the program host's output so far has been passed to Print.
func (h *programHost) awaitOutput() {
	if h.programs.settings.Print != nil && h.process != nil { // there is no process if its executable could not be opened
		h.process.AwaitOutput(cmp.Or(h.programs.settings.printTimeout, printTimeout))
	}
}

// welcome responds to the process's hello and starts using its control connection.
func (h *programHost) welcome(first hello) error {
	m := first.message
	oldest := max(m.OldestVersion, programhost.OldestVersion)
	version := min(m.Version, programhost.Version)
	if version < oldest {
		_ = first.conn.Close()
		return fmt.Errorf("program supports versions %d to %d of the program host contract, but this worker supports %d to "+
			"%d; build both with the same version of gdask",
			m.OldestVersion, m.Version, programhost.OldestVersion, programhost.Version)
	}

	h.taskPid = cmp.Or(senderOf(first), h.process.Pid())
	h.taskGroup = ownGroup(h.taskPid, h.process.Pid())

	h.gathers.Store(m.MaxRuns == 0 && slices.Contains(m.Operations, programhost.OpGather))
	h.hashes.Store(slices.Contains(m.Operations, exec.OpHashCall))
	h.writes.Store(slices.Contains(m.Operations, opWriteValue))
	h.loading.Store(len(m.Functions) == 0)

	p := h.programs
	p.mu.Lock()
	h.program.maxRuns = max(m.MaxRuns, 0)
	h.requestedConns = p.settings.Slots
	if m.MaxRuns > 0 {
		h.requestedConns = min(h.requestedConns, m.MaxRuns)
	}

	welcome := p.settings.Welcome()
	welcome.Version = version
	welcome.Threads = p.settings.Slots
	welcome.Connections = h.requestedConns
	welcome.SharedMemory = first.conn.CanShareMemory()
	welcome.LargeValues = true
	h.program.backoff.started()
	p.mu.Unlock()

	if err := first.conn.SendValue(&programhost.ToHost{Welcome: &welcome}); err != nil {
		_ = first.conn.Close()
		return err
	}

	h.control.open(first.conn)
	return nil
}

// accept registers a connection opened by the process.
func (h *programHost) accept(c *wire.Conn, m *programhost.Hello) error {
	switch m.Connection {
	case programhost.WorkConnection:
		return h.addConnection(c, m.ProgressFile)
	case programhost.ControlConnection:
		if h.connected.Swap(true) {
			return errors.New("program host opened a second control connection")
		}
		h.hellos <- hello{conn: c, message: m}
		return nil
	}
	return fmt.Errorf("program host opened a connection of unknown type %q", m.Connection)
}

// awaitReady waits until the program host can accept runs or has exited.
func (h *programHost) awaitReady(ctx context.Context) error {
	select {
	case <-h.ready:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// kill kills the process group. Only the first cause is reported.
func (h *programHost) kill(reason process.Reason, err error) {
	h.killedBy.CompareAndSwap(nil, &killCause{reason: reason, err: err})
	h.process.Kill()
}

// exitDelay is how long the process is given to exit after a connection is lost.
const exitDelay = time.Second

// connectionLost waits for the process to exit after a connection failure, killing it if
// necessary, and returns its exit error.
func (h *programHost) connectionLost(cause error) error {
	t := time.NewTimer(exitDelay)
	defer t.Stop()

	select {
	case <-h.process.Exited():
	case <-t.C:
		h.kill(process.ReasonHandshake, fmt.Errorf("connection to the program failed: %w", cause))
	}

	// The task may be retried as soon as it has its error, so its daemons are killed first.
	<-h.gone
	return h.exit
}

// stop shuts the program host down gracefully, and kills it if ctx is done first.
func (h *programHost) stop(ctx context.Context, reason string) {
	select {
	case <-h.ready:
	default:
		h.cancel(errors.New(reason)) // abort the start
		<-h.ready
	}

	if h.process != nil {
		h.killedBy.CompareAndSwap(nil, &killCause{reason: process.ReasonShutdown, err: errors.New(reason)})
		supervise.StopProcess(ctx, h, reason)
		h.process.Kill()
	}
	<-h.gone
}

// killWhenFrozen kills the process if the OS keeps it stopped for too long.
func (h *programHost) killWhenFrozen() {
	if err := supervise.WaitFrozen(h.ctx, h, h.programs.settings.FrozenAfter); err != nil {
		h.kill(process.ReasonFrozen, fmt.Errorf("process was frozen: %w", err))
	}
}

var _ supervise.Process = (*programHost)(nil)

// Pid implements supervise.Process. It returns the process to watch. Signals and waits concern the started process
// and its group.
func (h *programHost) Pid() int { return h.taskPid }

// Done implements supervise.Process.
func (h *programHost) Done() <-chan struct{} { return h.process.Exited() }

// Signal implements supervise.Process.
func (h *programHost) Signal(sig os.Signal) { h.process.Signal(sig) }

// Shutdown implements supervise.Process. It waits for the process to exit.
func (h *programHost) Shutdown(ctx context.Context, grace time.Duration, _ string) error {
	h.control.send(&programhost.ToHost{Stop: &programhost.Stop{Patience: grace.Seconds()}})
	select {
	case <-h.process.Exited():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
