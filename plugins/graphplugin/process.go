package graphplugin

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// name is the graph reader's name in messages.
const name = "python"

const (
	stopTimeout = 5 * time.Second // how long the process has to exit when the reader is closed
	exitDelay   = time.Second     // how long to wait for an exit after losing the connection
)

// readerProcess is a running graph reader.
type readerProcess struct {
	*launch.Process
	started time.Time

	connecting sync.Mutex
	calls      *callStream           // nil until the first call; guarded by connecting
	killed     atomic.Pointer[error] // why this program killed the process; nil if it did not
	restarted  bool                  // a replacement starts when this process exits; guarded by Reader.mu
}

func startProcess(ctx context.Context, s Settings) (*readerProcess, error) {
	script := func(ctx context.Context, dir string, env []string) (path string, args []string, err error) {
		path, args, err = s.Script(ctx, dir, env)
		if err == nil {
			warnAccess(path, s.Logger)
		}
		return path, args, err
	}

	p, err := launch.Start(ctx, launch.Spec{
		Kind:         pluginhandshake.KindGraph,
		Name:         name,
		Script:       script,
		Env:          s.Env,
		StartTimeout: s.StartTimeout,
		Dirs:         s.RunDirs,
		Logger:       s.Logger,
	})
	if err != nil {
		return nil, fmt.Errorf("graph reader: %w", err)
	}
	return &readerProcess{Process: p, started: time.Now()}, nil
}

// warnAccess logs a warning if other users can modify the chosen Python interpreter.
// Unlike other plugins, it is not rejected: an administrator often installs it for many
// users, and its packages contain other modifiable files anyway.
func warnAccess(python string, logger hclog.Logger) {
	f, err := process.OpenExecutable(python, false)
	if err != nil {
		logger.Warn("other users can modify the Python interpreter that reads graphs, which lets them run code as this user",
			"error", err)
		return
	}
	_ = f.Close()
}

// killWhenFrozen kills the process if it stays suspended before ctx is done. Otherwise
// calls would hang.
func (p *readerProcess) killWhenFrozen(ctx context.Context, after time.Duration) {
	if err := supervise.WaitFrozen(ctx, p, after); err != nil {
		p.kill(err)
	}
}

// kill kills the process immediately. Callers receive reason as their error.
func (p *readerProcess) kill(reason error) {
	p.killed.CompareAndSwap(nil, &reason)
	p.Signal(syscall.SIGKILL)
}

// explain returns a call's error, or the reason the process exited if that caused the failure.
func (p *readerProcess) explain(err error) error {
	switch reason := p.killed.Load(); {
	case !p.HasEnded():
		return err
	case reason != nil:
		return fmt.Errorf("process was killed: %w", *reason)
	}
	return fmt.Errorf("process exited: %s", p.Exit())
}

// stop shuts the process down gracefully, and kills it after a timeout.
func (p *readerProcess) stop(ctx context.Context) {
	defer p.Close()
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	supervise.StopProcess(ctx, p, "scheduler is closing")
}
