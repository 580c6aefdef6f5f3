package clustermanager

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/process"
)

// limitGrace is the delay between SIGTERM and SIGKILL when a job reaches its time limit.
const limitGrace = 30 * time.Second

// Process is a job that runs as a local process. It is for managers that run jobs on this
// machine, or that run a local command to launch them elsewhere. It implements [TableJob]
// and is safe for concurrent use.
type Process struct {
	process  *process.Process
	input    io.Closer // of a launcher; nil for other processes
	host     string    // local host name; "" if unknown
	deadline time.Time // zero if there is no time limit

	mu     sync.Mutex // guards the fields below
	kill   *time.Timer
	killAt time.Time // when kill fires
	cause  Cause     // reason for the stop request; "" if none
}

var _ TableJob = (*Process)(nil)

// StartProcess runs a pool's command for a job. The process inherits the current
// environment, plus the pool's and the job's variables. It is stopped when its time limit
// expires, or when the calling process exits for any reason.
//
// Its output is written to out as by [JobLogger] and [JobPrinter]. Pass os.Stderr or the
// writer given to an [OutputPrinter].
func StartProcess(pool Pool, job Job, out io.Writer) (*Process, error) {
	return startProcess(pool, job, out, nil, nil)
}

// StartLauncher is like [StartProcess], for a command that runs the job on another machine and would
// kill it on SIGTERM. Instead of that signal, the command's standard input is closed. The same happens
// if the calling process dies.
func StartLauncher(pool Pool, job Job, out io.Writer) (*Process, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Close() }()

	p, err := startProcess(pool, job, out, r, w)
	if err != nil {
		return nil, errors.Join(err, w.Close())
	}

	go func() { // returns when the process exits
		<-p.Done()
		_ = w.Close()
	}()
	return p, nil
}

func startProcess(pool Pool, job Job, out io.Writer, stdin *os.File, input io.Closer) (*Process, error) {
	if len(pool.Command) == 0 {
		return nil, errors.New("pool " + pool.ID + " has no command")
	}

	env := command.Origin{Kind: command.FromCluster}.AddTo(nil)
	maps.Copy(env, pool.Env)
	maps.Copy(env, job.Env)

	worker := cmp.Or(job.Worker, job.ID)
	started, err := process.Start(process.Command{
		Name:   "job for worker " + worker,
		Path:   pool.Command[0],
		Args:   pool.Command[1:],
		Env:    process.FullEnvironment(os.Environ(), env),
		Stdin:  stdin,
		Logger: JobLogger(out, worker),
		Print:  JobPrinter(out, worker),
	})
	if err != nil {
		return nil, err
	}

	p := &Process{process: started, input: input}
	p.host, _ = os.Hostname()

	if pool.TimeLimit > 0 {
		p.deadline = time.Now().Add(pool.TimeLimit)
		go p.enforceTimeLimit() // returns when the process exits
	}

	return p, nil
}

// enforceTimeLimit stops the process when its time limit expires.
func (p *Process) enforceTimeLimit() {
	timer := time.NewTimer(time.Until(p.deadline))
	defer timer.Stop()

	select {
	case <-timer.C:
		p.End(TimeLimit, limitGrace)
	case <-p.Done():
	}
}

// End sends SIGTERM to the process and its children, and kills them after the grace
// period. Later calls can only shorten the grace period. End does nothing once the
// process has exited.
func (p *Process) End(cause Cause, grace time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	killAt := time.Now().Add(grace)
	switch {
	case p.process.HasEnded():
	case p.kill == nil:
		p.cause = cause
		p.killAt = killAt
		if p.input != nil {
			_ = p.input.Close()
		} else {
			p.process.Signal(syscall.SIGTERM)
		}
		p.kill = time.AfterFunc(grace, p.Kill)
	case killAt.Before(p.killAt):
		p.killAt = killAt
		p.kill.Reset(grace)
	}
}

// Kill kills the process and its children immediately.
func (p *Process) Kill() { p.process.Kill() }

// Done returns a channel that is closed when the process has exited and all its output
// has been written.
func (p *Process) Done() <-chan struct{} { return p.process.Done() }

// LastLines returns the last lines of the process's output, oldest first.
func (p *Process) LastLines() []string { return p.process.LastLines() }

// Status reports whether the process is running, or how it exited. The caller fills in
// the job ID.
func (p *Process) Status() JobStatus {
	p.mu.Lock()
	defer p.mu.Unlock()

	s := JobStatus{State: Running, Host: p.host, Pid: p.process.Pid(), Deadline: p.deadline}
	if !p.process.HasEnded() {
		return s
	}

	exit := p.process.Exit()
	s.State = Ended
	s.Reason = exit.String()
	s.Cause = p.cause

	switch {
	case s.Cause != "":
	case exit.Code == 0:
		s.Cause = Succeeded
	case exit.OutOfMemory(0):
		s.Cause = OutOfMemory
	default:
		s.Cause = Failed
		s.ExitCode = exit.Code
	}

	return s
}
