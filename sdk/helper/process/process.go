package process

import (
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/internal/childexit"
)

// Command describes a process to start. Only Logger is required.
type Command struct {
	// Name describes the process in messages, such as `plugin "mycustom"`.
	Name string

	// Path is the path of the executable. If empty, the current executable is used.
	Path string

	// File is the open executable, for callers that have verified its contents
	// themselves. On Linux it is executed instead of whatever is currently at Path; other
	// platforms execute by path. The file is left open so that it can be started again.
	File *os.File

	// Checksum is "sha256:" followed by 64 hexadecimal digits. If empty, the file at Path
	// is not verified.
	Checksum string

	// CheckAccess rejects the file at Path if other users can modify or replace it. See
	// [OpenExecutable].
	CheckAccess bool

	// Argv0 is the process's argv[0], as shown by ps. It defaults to Path.
	Argv0 string

	// Args holds the arguments, not including the program name.
	Args []string

	// Env is the complete environment. See [Environment].
	Env []string

	// Dir is the working directory. If empty, it is this process's.
	Dir string

	// EndDaemons kills descendants in separate sessions when the process exits. It works
	// only on Linux, and misses descendants that were started with an empty environment.
	EndDaemons bool

	// EndWithGroup makes [KillOwnGroup] kill the process and its descendants too, although
	// they are in another process group.
	EndWithGroup bool

	// WithoutTerminal starts the process in a new session, so that neither it nor its
	// descendants can prompt on this process's terminal.
	WithoutTerminal bool

	// Stdin is the process's stdin, or nil for none. The caller is responsible for closing it.
	Stdin *os.File

	// Stdout consumes the process's stdout until EOF. If nil, stdout is handled like stderr.
	Stdout func(io.Reader)

	// Logger receives the process's log entries (lines in hclog's JSON format) at their
	// original level.
	Logger hclog.Logger

	// Print receives all other lines, without line endings and batched as they arrive.
	// Calls are never concurrent. Print may block, which eventually blocks the process if
	// it keeps writing. If nil, the lines are logged at debug level.
	Print func(lines []string)

	// LogsText is for processes that run no tasks. It sends text that looks like a log to
	// Logger instead of Print: lines that start with a level such as "[WARN]", log
	// entries that are invalid JSON, and a panic with everything after it.
	LogsText bool
}

// outputTimeout is how long to keep reading after a process exits. Its own output is
// available immediately, but a child that left the process group could hold the pipes
// open indefinitely.
const outputTimeout = 200 * time.Millisecond

// Process represents a started process.
type Process struct {
	cmd    *exec.Cmd
	output *output
	stderr *OutputPipe
	exit   Exit          // set before exited is closed
	exited chan struct{} // see Exited
	done   chan struct{} // see Done; closed after exited

	// descendantID is set in the environment of every descendant. It is empty if
	// descendants may outlive the process.
	descendantID string

	// oomKills is the result of CountOOMKills just before the process started.
	oomKills int

	mu       sync.Mutex // guards the fields below
	killed   bool       // whether we killed it
	reaped   bool       // once true, the PID may be reused
	lifeline *os.File   // our end; nil once closed
}

// dependents is the set of running processes that were started with EndWithGroup.
var dependents sync.Map

// pipe pairs an output pipe with the function that consumes it.
type pipe struct {
	*OutputPipe
	read func(io.Reader)
}

// waitForExit reads the process's output until it exits, then kills its group and reaps
// it. The order matters: the PID is also the process group ID, and it is safe from reuse
// only until the process is reaped.
func (p *Process) waitForExit(pipes []pipe) {
	var outputs sync.WaitGroup
	for _, out := range pipes {
		outputs.Go(func() { out.read(out) })
	}

	oomKilled := childexit.OOMKillerRan(p.oomKills, func() { childexit.WaitWithoutReaping(p.Pid()) })

	p.mu.Lock()
	isOOM := !p.killed && oomKilled
	signalGroup(p.Pid(), os.Kill)
	_ = p.cmd.Wait() // ProcessState has more detail than the error
	p.reaped = true
	p.closeLifelineLocked()
	p.mu.Unlock()

	// The search reads the environment of every process on the machine, which can take seconds.
	// Peers that have lost their connection are waiting for the exit status, so it must not wait for the search.
	var search sync.WaitGroup
	search.Go(func() { killDescendants(p.descendantID) })

	deadline := time.Now().Add(outputTimeout)
	for _, out := range pipes {
		_ = out.file.SetReadDeadline(deadline)
	}

	outputs.Wait()
	for _, out := range pipes {
		_ = out.file.Close()
	}

	p.exit = exitFrom(p.cmd.ProcessState)
	p.exit.OOMKilled = isOOM && p.exit.Signal == syscall.SIGKILL.String()
	p.exit.Panicked = p.output.sawPanic() && (p.output.logsText || p.exit.looksLikePanic())
	p.exit.Stderr = p.output.tail()
	close(p.exited)

	search.Wait()
	dependents.Delete(p)
	close(p.done)
}

// Pid returns the process ID, which is also the process group ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Exited returns a channel that is closed once the process has exited and been reaped, its
// group has been killed, and its output has been read. Daemons that it started may still be running.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Done returns a channel that is closed after Exited, once the daemons have been killed too.
// See [Command].EndDaemons.
func (p *Process) Done() <-chan struct{} { return p.done }

// HasEnded reports whether Done is closed.
func (p *Process) HasEnded() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Exit returns how the process exited. It is valid only after Exited is closed.
func (p *Process) Exit() Exit { return p.exit }

// LastLines returns the most recent lines of output, oldest first.
func (p *Process) LastLines() []string { return p.output.tail() }

// AwaitOutput blocks until Print and Logger have received every line written before the
// call, or until limit elapses.
func (p *Process) AwaitOutput(limit time.Duration) { p.stderr.AwaitRead(limit) }

// Signal sends sig to the whole process group. It does nothing after the process has exited.
func (p *Process) Signal(sig os.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !p.reaped {
		p.killed = p.killed || sig == os.Kill
		signalGroup(p.Pid(), sig)
	}
}

// Kill kills the process group. It does not wait for the process to exit; use Done for that.
func (p *Process) Kill() { p.Signal(os.Kill) }

// CloseLifeline tells the process that it is no longer needed, as if this process had exited.
func (p *Process) CloseLifeline() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closeLifelineLocked()
}

func (p *Process) closeLifelineLocked() {
	if p.lifeline != nil {
		_ = p.lifeline.Close()
		p.lifeline = nil
	}
}
