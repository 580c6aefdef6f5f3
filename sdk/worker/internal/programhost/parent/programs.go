package parent

import (
	"context"
	"errors"
	"fmt"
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

// Settings of [New]. Those with a default may be left out.
type Settings struct {
	// Open returns the executable with an ID, whose content was checked. It is closed here.
	Open func(ctx context.Context, id string) (*program.Executable, error)
	// Args returns the arguments for a program without a File; default: none.
	Args func(id string) []string
	// Command may change the path, the arguments and the environment with which a program is
	// started; default: not at all.
	Command func(*exec.Cmd) error
	// Slots is how many runs there are at a time, without those that have seceded.
	Slots int
	// Welcome returns what program hosts are told about the worker.
	Welcome func() programhost.Welcome
	// Answer answers a request of a program host, in a goroutine of its own. Its context ends when
	// the program host does. Requests with the ID 0 need no answer; they come one after the other,
	// and must not wait.
	Answer func(ctx context.Context, program string, r *programhost.Request) (wire.Opaque, error)
	// Ended is called when a program host has ended, and with it the values that were there.
	Ended func()
	// Died is called when a program without a File has ended unexpectedly. Its runs fail when the call has returned.
	Died func(*ExitError)
	// Blocked is called with true before runs are given back because the worker's own process has not begun them for
	// BlockedAfter, by default 2 s, and with false when it answers again.
	Blocked      func(bool)
	BlockedAfter time.Duration
	// Print gets the lines that functions of a program print, those of a run mostly before its
	// result is reported. It must not block for long. Default: they are logged.
	Print func(program string, lines []string)
	// Logger gets the log entries of program hosts.
	Logger hclog.Logger
	// FrozenAfter is how long the system must have kept a program host stopped until it is killed;
	// default [supervise.FrozenAfter].
	FrozenAfter time.Duration
	// IdleTimeout is how long a program host goes on without runs, values, actors and plugins;
	// default 1 min.
	IdleTimeout time.Duration
	// StartTimeout is how long a program host may do nothing before its first message; default 30 s.
	StartTimeout time.Duration
}

// Programs are the program hosts of one worker.
type Programs struct {
	settings Settings
	ctx      context.Context // ends with Close
	cancel   context.CancelCauseFunc
	wg       sync.WaitGroup
	meter    meter
	lastID   atomic.Uint64 // of runs and values, in all program hosts
	blocked  struct {
		sync.Mutex
		waiters int // see countBlocked
	}

	mu      sync.Mutex // guards the rest, and the fields of programs and program hosts that say so
	socket  *socket    // nil before the first program host
	started map[string]*startedProgram
	closed  bool
}

// startedProgram has the program hosts of one program. There is one, unless the program's language
// runs only a few functions at a time in a process.
type startedProgram struct {
	id           string
	programHosts []*programHost // those that have not ended
	maxRuns      int            // runs at a time in one program host; 0: any number; unknownMaxRuns before the first hello
	backoff      backoff
	plugins      []plugin // in the order in which they were added
}

const unknownMaxRuns = -1

// ErrClosed is the error of requests after Close.
var ErrClosed = errors.New("worker: the program hosts are closed, because the worker ends")

// New returns Programs that have not started any program host yet.
func New(s Settings) *Programs {
	if s.IdleTimeout <= 0 {
		s.IdleTimeout = time.Minute
	}
	if s.StartTimeout <= 0 {
		s.StartTimeout = 30 * time.Second
	}
	if s.BlockedAfter <= 0 {
		s.BlockedAfter = 2 * time.Second // moving tasks costs more than waiting for an ordinary call of pandas
	}
	p := &Programs{settings: s, started: make(map[string]*startedProgram)}
	p.ctx, p.cancel = context.WithCancelCause(context.Background())
	return p
}

// maxBorrowTries is how many program hosts may end, one after the other, while somebody waits for a
// connection.
const maxBorrowTries = 3

// Borrow returns a free connection to a program host of the program, which it starts if there is
// none. near is a value that the next runs need, or nil: if there are several program hosts, the
// one that has the value is preferred. The caller must call [Connection.Return].
func (p *Programs) Borrow(ctx context.Context, program string, near *Value) (*Connection, error) {
	for try := 1; ; try++ {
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
		if _, ended := errors.AsType[*ExitError](err); !ended || try == maxBorrowTries {
			return nil, err
		}
	}
}

// purpose is what a program host is reserved for. A program host that is reserved does not end
// because it is idle.
type purpose int

const (
	forRun     purpose = iota
	forRequest         // does not count as one of the runs that a program host can do at a time
)

// reserve finds a program host that can do another run, or any for a request. It starts one if
// there is none.
func (p *Programs) reserve(ctx context.Context, program string, why purpose, near *Value) (*programHost, error) {
	for {
		h, ready, err := p.tryReserve(program, why, near)
		if h != nil || err != nil {
			return h, err
		}
		if err := ready(ctx); err != nil {
			return nil, err
		}
	}
}

func (p *Programs) unreserve(h *programHost, why purpose) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h.reserved[why]--
	h.lastUse = time.Now()
}

// tryReserve returns a program host, or what to wait for before the next try.
func (p *Programs) tryReserve(program string, why purpose, near *Value) (h *programHost, ready func(context.Context) error, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, nil, ErrClosed
	}
	prog := p.programLocked(program)
	if h := prog.free(why, near); h != nil {
		h.reserved[why]++
		return h, nil, nil
	}
	if prog.maxRuns == unknownMaxRuns && len(prog.programHosts) > 0 {
		return nil, prog.programHosts[0].awaitReady, nil
	}
	if delay := time.Until(prog.backoff.next); delay > 0 {
		if err := prog.backoff.startErr; err != nil && !mayPass(err) {
			return nil, nil, err
		}
		return nil, func(ctx context.Context) error { return wait.Sleep(ctx, delay) }, nil
	}
	h, err = p.newProgramHostLocked(prog)
	if err != nil {
		return nil, nil, err
	}
	h.reserved[why]++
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

// free returns a program host with room for another run or request; nil if there is none, or if
// that is not known yet.
func (prog *startedProgram) free(why purpose, near *Value) (free *programHost) {
	for _, h := range prog.programHosts {
		if why == forRequest || prog.maxRuns == 0 || h.reserved[forRun] < prog.maxRuns {
			if near == nil || near.programHost == h {
				return h
			}
			free = h
		}
	}
	return free
}

// newProgramHostLocked adds a program host to a program and starts it.
func (p *Programs) newProgramHostLocked(prog *startedProgram) (*programHost, error) {
	if p.socket == nil {
		s, err := listen(p)
		if err != nil {
			return nil, &StartError{Program: prog.id, Name: shortID(prog.id), Err: fmt.Errorf("socket for program hosts: %w", err), notProgram: true}
		}
		p.socket = s
	}
	h := newProgramHost(p, prog)
	prog.programHosts = append(prog.programHosts, h)
	p.wg.Go(h.run)
	return h, nil
}

// removeProgramHost takes a program host that has ended off the list, and closes its connections.
// startErr is why it did not start.
func (p *Programs) removeProgramHost(h *programHost, startErr error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h.program.programHosts = slices.DeleteFunc(h.program.programHosts, func(other *programHost) bool { return other == h })
	for s := range h.conns {
		_ = s.conn.Close()
	}
	if by := h.killedBy.Load(); by != nil && by.reason == process.ReasonShutdown {
		return
	}
	h.program.backoff.exited(time.Now(), time.Since(h.started), startErr)
	if len(h.program.programHosts) == 0 && len(h.program.plugins) > 0 && h.program.backoff.failures <= maxPluginRestarts && !p.closed {
		p.wg.Go(func() { p.restartForPlugins(h.program.id) })
	}
}

// programHosts returns the program hosts of one program, or those of all for "".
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

// Close ends all program hosts within ctx's time, and kills them at the end of it. It returns when
// nothing of them is left.
func (p *Programs) Close(ctx context.Context) {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	var ends sync.WaitGroup
	for _, h := range p.programHosts("") {
		ends.Go(func() { h.end(ctx, "the worker ends") })
	}
	ends.Wait()
	p.cancel(ErrClosed)
	p.mu.Lock()
	s := p.socket
	p.mu.Unlock()
	if s != nil {
		s.close()
	}
	p.wg.Wait()
}
