package suite

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"

	children "github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// process is a running instance of the program, in its own process group.
type process struct {
	cmd        *exec.Cmd
	stdout     *output
	stderr     *output
	lifeline   *os.File   // our end; closing it tells the process to exit
	pipes      []*os.File // our ends of its stdout and stderr
	copies     sync.WaitGroup
	done       chan struct{} // closed once the process has been reaped
	hangUpOnce sync.Once
}

// pipeDelay is how long output is read after a process exits, since its children may keep
// the pipes open.
const pipeDelay = 2 * time.Second

// start executes the program, optionally with a lifeline.
func (e *env) start(args, environ []string, lifeline bool) (*process, error) {
	p := &process{stdout: newOutput(), stderr: newOutput(), done: make(chan struct{})}
	p.cmd = &exec.Cmd{
		Path: e.program.Path,
		Args: append([]string{e.program.Path}, args...),
		Env:  environ,
		Dir:  e.directory,
	}

	childEnds, err := p.openPipes()
	if err == nil {
		err = p.spawn(lifeline)
	}

	for _, f := range childEnds {
		_ = f.Close()
	}

	if err != nil {
		p.breakPipes()
		p.copies.Wait()
		return nil, needed(&e.progress.executed, children.RefusedError(e.program.Path, environ, err))
	}

	e.progress.executed = true
	e.started = append(e.started, p)
	go p.reap() // exits with the process, which close kills
	return p, nil
}

// openPipes creates the output pipes and returns the process's ends.
func (p *process) openPipes() (childEnds []*os.File, err error) {
	for _, o := range []*output{p.stdout, p.stderr} {
		r, w, err := os.Pipe()
		if err != nil {
			return childEnds, err
		}
		childEnds = append(childEnds, w)
		p.pipes = append(p.pipes, r)
		p.copies.Go(func() { _, _ = io.Copy(o, r) }) // until EOF or Close
	}

	p.cmd.Stdout = childEnds[0]
	p.cmd.Stderr = childEnds[1]
	return childEnds, nil
}

// reap waits for the process to exit and drains its output.
func (p *process) reap() {
	_ = p.cmd.Wait() // ProcessState has more detail than the error
	for _, r := range p.pipes {
		_ = r.SetReadDeadline(time.Now().Add(pipeDelay))
	}
	p.copies.Wait()
	p.hangUp()
	close(p.done)
}

// breakPipes closes the suite's ends of the output pipes, so that the process's writes fail.
func (p *process) breakPipes() {
	for _, r := range p.pipes {
		_ = r.Close()
	}
}

// startPluginProcess starts the program the way a host starts a plugin.
func (e *env) startPluginProcess(more ...string) (*process, error) {
	vars := []string{
		pluginhandshake.CookieEnv + "=" + e.program.Kind, pluginhandshake.LifelineEnv + "=3",
		"PLUGIN_PROTOCOL_VERSIONS=1", "PLUGIN_MIN_PORT=0", "PLUGIN_MAX_PORT=1", "PLUGIN_UNIX_SOCKET_DIR=" + e.sockets(),
	}
	if e.program.Class != "" {
		vars = append(vars, pluginhandshake.NameEnv+"="+e.program.Class)
	}
	return e.start(e.program.Args, e.environment(append(vars, more...)...), true)
}

// run runs the program to completion, as if a user had started it.
func (e *env) run(ctx context.Context, args []string, more ...string) (*process, error) {
	p, err := e.start(args, e.environment(more...), false)
	if err != nil {
		return nil, err
	}
	return p, p.waitForExit(ctx, "the program to exit")
}

// waitForExit waits for the process to exit.
func (p *process) waitForExit(ctx context.Context, what string) error {
	ctx, cancel := withTimeout(ctx, what)
	defer cancel()

	select {
	case <-p.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// hangUp simulates the death of the host by closing the suite's ends of the pipes and the
// lifeline.
func (p *process) hangUp() {
	p.hangUpOnce.Do(func() {
		p.breakPipes()
		if p.lifeline != nil {
			_ = p.lifeline.Close()
		}
	})
}

// exited reports whether the process has exited.
func (p *process) exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// readHandshake waits for the handshake line.
func (p *process) readHandshake(ctx context.Context) (string, error) {
	ctx, cancel := withTimeout(forStartup(ctx), "the plugin's handshake line on stdout")
	defer cancel()

	select {
	case <-p.stdout.line:
	case <-p.done:
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}

	line, ok := p.stdout.firstLine()
	if !ok {
		return "", fmt.Errorf("the process exited (%s) before printing its handshake line on stdout",
			p.cmd.ProcessState)
	}
	return line, nil
}
