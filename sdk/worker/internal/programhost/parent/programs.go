package parent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// Settings configures [New]. Fields with a documented default are optional.
type Settings struct {
	// Open returns the verified executable with the given ID. This package closes it.
	Open func(ctx context.Context, id string) (*program.Executable, error)

	// Args returns the arguments for a program that has no File. By default there are none.
	Args func(id string) []string

	// Environ returns the environment of program hosts. The default is os.Environ.
	Environ func() []string

	// OwnEnviron, if non-nil, adapts that environment for a program that has no File.
	OwnEnviron func(env []string) []string

	// Command, if non-nil, may modify the path, arguments and environment used to start a
	// program.
	Command func(*exec.Cmd) error

	// Slots is the maximum number of concurrent runs, excluding seceded ones.
	Slots int

	// Welcome returns the worker information sent to program hosts.
	Welcome func() programhost.Welcome

	// HandleRequest handles a request from a program host in a separate goroutine. The context
	// is cancelled when the program host exits. Requests with ID 0 expect no response;
	// they are delivered sequentially, and Answer must not block on them.
	HandleRequest func(ctx context.Context, program string, r *programhost.Request) (wire.Opaque, error)

	// OnExit is called when a program host has exited and the values it held are lost.
	OnExit func()

	// Died is called when a program that has no File exits unexpectedly. Its runs fail
	// after Died returns.
	Died func(*ExitError)

	// Blocked is called with true before runs are withdrawn because a process that is
	// part of the worker did not start them within BlockedAfter (default 2s; see also groupPatience). It is
	// called with false when the process responds again.
	Blocked      func(bool)
	BlockedAfter time.Duration

	// Print receives the output of a program's functions, usually before the run's result
	// is reported. It must not block for long. By default, output is logged.
	Print func(program string, lines []string)

	// Logger receives log entries from program hosts.
	Logger hclog.Logger

	// OwnLogger, if non-nil, receives the entries of a program that has no File instead.
	OwnLogger hclog.Logger

	// FrozenAfter is how long a program host may be stopped by the OS before it is
	// killed. The default is [supervise.FrozenAfter].
	FrozenAfter time.Duration

	// IdleTimeout is how long a program host keeps running with no runs, values, actors
	// or plugins. The default is 1 minute.
	IdleTimeout time.Duration

	// StartTimeout is how long a program host may be inactive before sending its first
	// message. The default is 30 seconds.
	StartTimeout time.Duration

	printTimeout time.Duration // overrides the default in tests
}

// Programs manages the program hosts of one worker.
type Programs struct {
	settings Settings
	ctx      context.Context // cancelled by Close
	cancel   context.CancelCauseFunc
	wg       sync.WaitGroup
	meter    meter
	lastID   atomic.Uint64 // last run or value ID issued, across all program hosts
	blocked  struct {
		sync.Mutex
		waiters int // see countBlocked
	}

	mu      sync.Mutex // guards the fields below, and marked fields of startedProgram and programHost
	socket  *socket    // nil until the first program host starts
	started map[string]*startedProgram
	closed  bool
}

// startedProgram holds the hosts of one program. There is only one, unless the program's
// language limits the number of concurrent functions per process.
type startedProgram struct {
	id           string
	programHosts []*programHost // live program hosts
	maxRuns      int            // concurrent runs per host; 0 if unlimited, unknownMaxRuns before the first hello
	backoff      backoff
	plugins      []plugin // in installation order
}

const unknownMaxRuns = -1

// ErrClosed is returned for requests made after Close.
var ErrClosed = errors.New("worker: program hosts are closed because the worker is shutting down")

// New returns a Programs with no running program hosts.
func New(s Settings) *Programs {
	if s.Environ == nil {
		s.Environ = os.Environ
	}
	if s.IdleTimeout <= 0 {
		s.IdleTimeout = time.Minute
	}
	if s.StartTimeout <= 0 {
		s.StartTimeout = 30 * time.Second
	}
	if s.BlockedAfter <= 0 {
		s.BlockedAfter = 2 * time.Second // moving tasks costs more than waiting out a typical pandas call
	}

	p := &Programs{settings: s, started: make(map[string]*startedProgram)}
	p.ctx, p.cancel = context.WithCancelCause(context.Background())
	return p
}

// maxBorrowAttempts is the number of consecutive program host exits after which Borrow gives up.
const maxBorrowAttempts = 3

// Borrow returns an idle connection to one of the program's hosts, starting one if
// necessary. If near is non-nil, it is a value that the next runs need, and the program
// host holding it is preferred. The caller must call [Connection.Return].
func (p *Programs) Borrow(ctx context.Context, program string, near *Value) (*Connection, error) {
	for attempt := 1; ; attempt++ {
		h, err := p.reserve(ctx, program, forRun, near)
		if err != nil {
			return nil, err
		}

		c, err := h.connectionForRuns(ctx)
		if err == nil {
			c.reserved = true
			return c, nil
		}

		p.unreserve(h, forRun)
		if _, exited := errors.AsType[*ExitError](err); !exited || attempt == maxBorrowAttempts {
			return nil, err
		}
	}
}

// purpose is the reason a program host is reserved. A reserved program host is exempt
// from the idle timeout.
type purpose int

const (
	forRun     purpose = iota
	forRequest         // does not count against the program host's run limit
)

// reserve reserves a program host, starting one if necessary. A run needs a host with
// spare capacity, whereas a request can use any host.
func (p *Programs) reserve(ctx context.Context, program string, use purpose, near *Value) (*programHost, error) {
	for {
		h, waitReady, err := p.tryReserve(program, use, near)
		if h != nil || err != nil {
			return h, err
		}
		if err := waitReady(ctx); err != nil {
			return nil, err
		}
	}
}

func (p *Programs) unreserve(h *programHost, use purpose) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h.reserved[use]--
	h.lastUse = time.Now()
}

// tryReserve returns either a program host or a function that waits until the next
// attempt is worthwhile.
func (p *Programs) tryReserve(
	program string, use purpose, near *Value,
) (h *programHost, waitReady func(context.Context) error, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.closed {
		return nil, nil, ErrClosed
	}

	prog := p.programLocked(program)
	if h := prog.free(use, near); h != nil {
		h.reserved[use]++
		return h, nil, nil
	}
	if prog.maxRuns == unknownMaxRuns && len(prog.programHosts) > 0 {
		return nil, prog.programHosts[0].awaitReady, nil
	}

	if delay := time.Until(prog.backoff.next); delay > 0 {
		if err := prog.backoff.startErr; err != nil && !isTransient(err) {
			return nil, nil, err
		}
		return nil, func(ctx context.Context) error { return wait.Sleep(ctx, delay) }, nil
	}

	h, err = p.newProgramHostLocked(prog)
	if err != nil {
		return nil, nil, err
	}

	h.reserved[use]++
	return h, nil, nil
}

func (p *Programs) programLocked(program string) *startedProgram {
	prog := p.started[program]
	if prog == nil {
		prog = &startedProgram{id: program, maxRuns: unknownMaxRuns}
		p.started[program] = prog
	}
	return prog
}

// free returns a program host with capacity for another run or request. It returns nil if
// there is none or the capacity is not yet known.
func (prog *startedProgram) free(use purpose, near *Value) (free *programHost) {
	for _, h := range prog.programHosts {
		if use == forRequest || prog.maxRuns == 0 || h.reserved[forRun] < prog.maxRuns {
			if near == nil || near.programHost == h {
				return h
			}
			free = h
		}
	}
	return free
}

// newProgramHostLocked adds a program host to prog and starts it.
func (p *Programs) newProgramHostLocked(prog *startedProgram) (*programHost, error) {
	if p.socket == nil {
		s, err := listen(p)
		if err != nil {
			return nil, &StartError{
				Program:    prog.id,
				Name:       shortID(prog.id),
				Err:        fmt.Errorf("failed to create program host socket: %w", err),
				notProgram: true,
			}
		}
		p.socket = s
	}

	h := newProgramHost(p, prog)
	prog.programHosts = append(prog.programHosts, h)
	p.wg.Go(h.run)
	return h, nil
}

// removeProgramHost unregisters an exited program host and closes its connections. If it
// failed to start, startErr is the reason.
func (p *Programs) removeProgramHost(h *programHost, startErr error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	prog := h.program
	prog.programHosts = slices.DeleteFunc(prog.programHosts, func(other *programHost) bool { return other == h })
	for c := range h.conns {
		_ = c.conn.Close()
	}

	if kill := h.killedBy.Load(); kill != nil && kill.reason == process.ReasonShutdown {
		return
	}

	prog.backoff.exited(time.Now(), time.Since(h.started), startErr)

	pluginsNeedHost := len(prog.programHosts) == 0 && len(prog.plugins) > 0
	if pluginsNeedHost && prog.backoff.failures <= maxPluginRestarts && !p.closed {
		p.wg.Go(func() { p.restartForPlugins(prog.id) })
	}
}

// programHosts returns the hosts of the given program, or of all programs if program is "".
func (p *Programs) programHosts(program string) (programHosts []*programHost) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for id, prog := range p.started {
		if program == "" || program == id {
			programHosts = append(programHosts, prog.programHosts...)
		}
	}
	return programHosts
}

// Forget shuts down a program's hosts and discards its plugins and failed starts, so that its ID can
// stand for another command. The program must not be in use.
func (p *Programs) Forget(ctx context.Context, program string) {
	for _, h := range p.programHosts(program) {
		h.stop(ctx, "program failed to start")
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.started, program)
}

// Close shuts down all program hosts, killing any that are still running when ctx is
// done. It returns after all their resources have been released.
func (p *Programs) Close(ctx context.Context) {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()

	var stopping sync.WaitGroup
	for _, h := range p.programHosts("") {
		stopping.Go(func() { h.stop(ctx, "worker is shutting down") })
	}
	stopping.Wait()
	p.cancel(ErrClosed)

	p.mu.Lock()
	s := p.socket
	p.mu.Unlock()

	if s != nil {
		s.close()
	}
	p.wg.Wait()
}
