package launch

import (
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-plugin/runner"

	"github.com/gdask/gdask/sdk/helper/process"
)

// exitTimeout is how long a process has to exit on its own after a failed handshake.
const exitTimeout = 200 * time.Millisecond

// processRunner runs one plugin process. It implements go-plugin's runner.Runner.
type processRunner struct {
	command         process.Command
	output          startupOutput
	handshake       *io.PipeReader // the handshake line, for go-plugin
	handshakeWriter *io.PipeWriter

	mu      sync.Mutex // guards the fields below
	process *process.Process
	killed  bool // makes a later Start fail
}

var _ runner.Runner = (*processRunner)(nil)

func newRunner(command process.Command) *processRunner {
	r := &processRunner{
		command: command,
		output:  startupOutput{mayPrint: command.Path == "" || !command.CheckAccess, print: command.Print},
	}
	r.handshake, r.handshakeWriter = io.Pipe()
	r.command.Stdout = func(in io.Reader) { r.output.forward(in, r.handshakeWriter) }
	return r
}

var errKilled = errors.New("startup was cancelled")

// Start executes the plugin.
func (r *processRunner) Start(context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.killed {
		return errKilled
	}

	p, err := process.Start(r.command)
	if err != nil {
		return err
	}

	r.process = p
	return nil
}

// started returns the process, or nil before Start.
func (r *processRunner) started() *process.Process {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.process
}

// pid returns the process ID, or 0 before Start.
func (r *processRunner) pid() int {
	if p := r.started(); p != nil {
		return p.Pid()
	}
	return 0
}

// kill kills the process group, or prevents it from starting. It does not wait.
func (r *processRunner) kill() {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.process != nil {
		r.process.Kill()
	} else if !r.killed {
		_ = r.handshakeWriter.Close()
	}
	r.killed = true
}

// Wait blocks until the process has exited and been reaped.
func (r *processRunner) Wait(ctx context.Context) error {
	p := r.started()
	if p == nil {
		return errors.New("plugin was not started")
	}

	select {
	case <-p.Exited():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Kill kills the process group and waits for the process to be reaped. go-plugin calls it
// after a failed handshake, so a process that is already exiting gets a moment to print
// the reason.
func (r *processRunner) Kill(ctx context.Context) error {
	p := r.started()
	if p == nil {
		r.kill()
		return nil
	}

	select {
	case <-p.Exited():
	case <-time.After(exitTimeout):
	}

	r.kill()
	return r.Wait(ctx)
}

// Stdout returns a reader that yields only the handshake line.
func (r *processRunner) Stdout() io.ReadCloser { return r.handshake }

// Stderr returns an empty reader, because go-plugin panics on log entries with unexpected
// field types.
func (r *processRunner) Stderr() io.ReadCloser { return io.NopCloser(strings.NewReader("")) }

// Name returns the plugin's name.
func (r *processRunner) Name() string { return r.command.Name }

// ID returns the process ID, or "" before Start.
func (r *processRunner) ID() string {
	if p := r.started(); p != nil {
		return strconv.Itoa(p.Pid())
	}
	return ""
}

// Diagnose returns "". Failures are diagnosed by handshakeError.
func (r *processRunner) Diagnose(context.Context) string { return "" }

// PluginToHost returns the address unchanged, since plugins do not run in containers.
func (r *processRunner) PluginToHost(network, addr string) (string, string, error) {
	return network, addr, nil
}

// HostToPlugin returns the address unchanged.
func (r *processRunner) HostToPlugin(network, addr string) (string, string, error) {
	return network, addr, nil
}
