package parent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// programHost is one process that runs functions of a program.
type programHost struct {
	programs  *Programs
	program   *startedProgram
	ctx       context.Context // ends with the process
	cancel    context.CancelCauseFunc
	control   *control
	handles   handles
	connected atomic.Bool // there is a control connection; a second one is refused
	hellos    chan hello  // gets the control connection

	ready     chan struct{}    // closed when it can take runs, and when it has ended before that
	gone      chan struct{}    // closed when its process has ended
	exit      error            // why; set before gone is closed: a *ExitError, or why it did not start
	process   *process.Process // set before ready is closed, unless there was none
	started   time.Time
	name      string // of the program, for people
	logger    hclog.Logger
	heapLimit atomic.Int64 // bytes, as last sent to the process
	killedBy  atomic.Pointer[killCause]
	gathers   atomic.Bool // it copies results from other workers
	loading   atomic.Bool // see Connection.IsStarting
	isWorkers bool        // it is a part of the worker, which goes on without tasks; set before ready is closed

	// The lock of Programs guards the rest.
	reserved [2]int // how often, for each purpose
	lastUse  time.Time
	conns    map[*Connection]struct{} // all work connections
	idle     []*Connection            // those that nobody uses; the last used one is at the end
	waiting  []chan *Connection       // of callers that need one
	asked    int                      // connections that the program host was asked for and has not opened yet
}

// hello is a control connection with its first message.
type hello struct {
	conn    *wire.Conn
	message *programhost.Hello
}

// killCause is why this worker has ended a program host.
type killCause struct {
	reason process.Reason
	err    error
}

func newProgramHost(p *Programs, prog *startedProgram) *programHost {
	h := &programHost{
		programs: p, program: prog, hellos: make(chan hello, 1), ready: make(chan struct{}), gone: make(chan struct{}),
		name: shortID(prog.id), logger: p.settings.Logger, conns: make(map[*Connection]struct{}),
	}
	h.ctx, h.cancel = context.WithCancelCause(p.ctx)
	h.control = newControl(h)
	h.handles.init(h)
	return h
}

// shortID is enough of a program's ID for people.
func shortID(id string) string { return id[:min(len(id), 12)] }

// run starts the process and looks after it until its end.
func (h *programHost) run() {
	p := h.programs
	token := p.socket.allow(h)
	err := h.start(token)
	if err == nil {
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
	case unused := <-h.hellos: // it came after the start had failed
		_ = unused.conn.Close()
	default:
	}
	h.exit = err
	if err == nil {
		exit := h.describeExit()
		h.exit = exit
		h.reportExit(exit)
	}
	h.cancel(h.exit)
	p.removeProgramHost(h, err)
	close(h.gone)
	if err != nil {
		close(h.ready)
	}
	h.control.close()
	if h.handles.results.Load() > 0 {
		p.settings.Ended()
	}
	h.handles.timer.Stop()
}

// start starts the process and returns when it has said hello.
func (h *programHost) start(token string) (err error) {
	exe, err := h.programs.settings.Open(h.ctx, h.program.id)
	if err != nil {
		return fmt.Errorf("worker: get program %s: %w", h.name, err)
	}
	defer func() { err = errors.Join(err, exe.Close()) }()
	if exe.Name != "" {
		h.name = exe.Name
	}
	h.isWorkers = exe.File == nil
	h.started = time.Now()
	command, err := h.command(exe, token)
	if err == nil {
		h.process, err = process.Start(command)
	}
	if err != nil {
		return &StartError{Program: h.program.id, Name: h.name, Err: err}
	}
	return h.awaitHello(exe)
}

// awaitHello returns when the process has said hello and was answered. The error is a
// *[StartError].
func (h *programHost) awaitHello(exe *program.Executable) error {
	p := h.programs
	starting, cancel := supervise.WithIdleTimeout(h.ctx, p.settings.StartTimeout, h.process.Pid)
	defer cancel()
	var err error
	notProgram := false
	select {
	case first := <-h.hellos:
		if err = h.welcome(first); err == nil {
			return nil
		}
	case <-h.process.Done():
		err = fmt.Errorf("it ended before it had connected: %v", h.process.Exit())
		switch {
		case p.socket.isGone():
			notProgram = true
			err = fmt.Errorf("%w, because the directory of this worker's socket was removed; the worker's nanny has probably ended", err)
		case h.process.Exit().Signal != "":
			notProgram = true
		case !h.process.Exit().Panicked: // else its last lines say why
			err = fmt.Errorf("%w%s", err, mainHint(exe))
		}
	case <-starting.Done():
		if err = context.Cause(starting); h.ctx.Err() == nil {
			err = fmt.Errorf("it has not connected: %w%s", err, mainHint(exe))
		}
	}
	return &StartError{Program: h.program.id, Name: h.name, Err: err, Output: h.process.LastLines(), notProgram: notProgram}
}

// mainHint names the usual mistake of programs that do not connect. Scripts have others.
func mainHint(exe *program.Executable) string {
	if exe.OS == "" {
		return ""
	}
	return "; does its main begin with gdask.Main or cluster.Main?"
}

// printTimeout is how long results wait for the lines that their functions have printed. Clients
// may close as soon as they have the results, so it has to be enough on a busy machine.
const printTimeout = 2 * time.Second

// awaitOutput returns when Print has what the program host has printed until now.
func (h *programHost) awaitOutput() {
	if h.programs.settings.Print != nil {
		h.process.AwaitOutput(printTimeout)
	}
}

// welcome answers the hello of the process and begins to use its control connection.
func (h *programHost) welcome(first hello) error {
	m := first.message
	oldest := max(m.OldestVersion, programhost.OldestVersion)
	version := min(m.Version, programhost.Version)
	if version < oldest {
		_ = first.conn.Close()
		return fmt.Errorf("it speaks the versions %d to %d of the contract for program hosts, this worker %d to %d; build both with the same gdask",
			m.OldestVersion, m.Version, programhost.OldestVersion, programhost.Version)
	}
	h.gathers.Store(m.MaxRuns == 0 && slices.Contains(m.Operations, programhost.OpGather))
	h.loading.Store(len(m.Functions) == 0)
	p := h.programs
	p.mu.Lock()
	h.program.maxRuns = max(m.MaxRuns, 0)
	h.asked = p.settings.Slots
	if m.MaxRuns > 0 {
		h.asked = min(h.asked, m.MaxRuns)
	}
	welcome := p.settings.Welcome()
	welcome.Version, welcome.Threads, welcome.Connections = version, p.settings.Slots, h.asked
	welcome.SharedMemory, welcome.LargeValues = first.conn.CanShareMemory(), true
	h.program.backoff.started()
	p.mu.Unlock()
	if err := first.conn.SendValue(&programhost.ToHost{Welcome: &welcome}); err != nil {
		_ = first.conn.Close()
		return err
	}
	h.control.open(first.conn)
	return nil
}

// accept takes a connection that the process has opened.
func (h *programHost) accept(c *wire.Conn, m *programhost.Hello) error {
	switch m.Connection {
	case programhost.WorkConnection:
		return h.addConnection(c, m.ProgressFile)
	case programhost.ControlConnection:
		if h.connected.Swap(true) {
			return errors.New("a program host has opened a second control connection")
		}
		h.hellos <- hello{c, m}
		return nil
	}
	return fmt.Errorf("a program host has opened a connection of the unknown kind %q", m.Connection)
}

// awaitReady returns when the program host can take runs, or has ended.
func (h *programHost) awaitReady(ctx context.Context) error {
	select {
	case <-h.ready:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// kill kills the process group. The first cause is the one that is reported.
func (h *programHost) kill(reason process.Reason, err error) {
	h.killedBy.CompareAndSwap(nil, &killCause{reason, err})
	h.process.Kill()
}

// exitDelay is how long after a lost connection the process may take to end by itself.
const exitDelay = time.Second

// connectionLost waits for the end of the process, after a connection with it has failed, and
// returns why it has ended. A process that goes on is killed.
func (h *programHost) connectionLost(cause error) error {
	t := time.NewTimer(exitDelay)
	defer t.Stop()
	select {
	case <-h.gone:
	case <-t.C:
		h.kill(process.ReasonHandshake, fmt.Errorf("a connection with it has failed: %w", cause))
		<-h.gone
	}
	return h.exit
}

// end ends the program host within ctx's time and kills it at the end of it.
func (h *programHost) end(ctx context.Context, reason string) {
	select {
	case <-h.ready:
	default:
		h.cancel(errors.New(reason)) // ends the start
		<-h.ready
	}
	if h.process != nil {
		h.killedBy.CompareAndSwap(nil, &killCause{process.ReasonShutdown, errors.New(reason)})
		supervise.EndProcess(ctx, h, reason)
		h.process.Kill()
	}
	<-h.gone
}

// killWhenFrozen kills the process if the system keeps it stopped.
func (h *programHost) killWhenFrozen() {
	if err := supervise.WaitFrozen(h.ctx, h, h.programs.settings.FrozenAfter); err != nil {
		h.kill(process.ReasonFrozen, fmt.Errorf("it was frozen and has been killed: %w", err))
	}
}

var _ supervise.Process = (*programHost)(nil)

// Pid implements supervise.Process.
func (h *programHost) Pid() int { return h.process.Pid() }

// Done implements supervise.Process.
func (h *programHost) Done() <-chan struct{} { return h.process.Done() }

// Signal implements supervise.Process.
func (h *programHost) Signal(sig os.Signal) { h.process.Signal(sig) }

// Shutdown implements supervise.Process. It returns when the process has ended.
func (h *programHost) Shutdown(ctx context.Context, grace time.Duration, _ string) error {
	h.control.send(&programhost.ToHost{Stop: &programhost.Stop{Patience: grace.Seconds()}})
	select {
	case <-h.process.Done():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
