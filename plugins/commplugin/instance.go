package commplugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/helper/wait"
	commv1 "github.com/gdask/gdask/sdk/proto/gdask/comm/v1"
)

// leaveTimeout is how long a process has to exit after its last user detaches.
const leaveTimeout = 500 * time.Millisecond

// instance is a plugin process in use by this program. It implements supervise.Instance.
type instance struct {
	socket string
	info   pluginsocket.Info
	use    io.ReadCloser   // held open while this program needs the process
	child  *launch.Process // nil if another program started the process

	done     chan struct{} // closed when the process exits or this program detaches
	doneOnce sync.Once
	left     bool // set before ended is closed
	watcher  sync.WaitGroup
}

var _ supervise.Instance = (*instance)(nil)

// join attaches to the running process, or returns nil if there is none. If the process
// is shutting down, join waits for it to exit.
func (p *Plugin) join(ctx context.Context) (supervise.Instance, error) {
	path := p.settings.Socket
	if p.settings.Find != nil {
		path = cmp.Or(p.settings.Find(ctx), path)
	}

	for {
		i, err := p.joinAt(ctx, path)
		switch {
		case err == nil:
			p.joinedOther = path != p.settings.Socket
			return i, nil
		case isNotServed(err):
			return nil, nil
		case !pluginsocket.HasEnded(err) || ctx.Err() != nil:
			return nil, &process.StartError{
				Name:   p.title(),
				Reason: process.ReasonStart,
				Err:    fmt.Errorf("process serving %s: %w", path, err),
			}
		}

		_ = wait.Sleep(ctx, retryDelay) // the next attempt checks ctx
	}
}

// isNotServed reports whether err means that no process is listening on a socket.
func isNotServed(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ESRCH)
}

// joinAt attaches to the process serving a socket. It kills a frozen process, because the
// parent may also be frozen or gone.
func (p *Plugin) joinAt(ctx context.Context, path string) (*instance, error) {
	use, err := pluginsocket.Use(ctx, path)
	if err != nil {
		return nil, err
	}

	i := &instance{socket: path, use: use, done: make(chan struct{})}
	frozenErr, err := i.check(ctx, p.settings.FrozenAfter)
	if frozenErr != nil {
		err = frozenErr
		if killErr := killServer(ctx, path); killErr == nil || isNotServed(killErr) { // it may have just exited
			err = io.EOF
		}
	}
	if err != nil {
		return nil, errors.Join(err, use.Close())
	}

	i.watcher.Go(i.watch)
	return i, nil
}

// check queries the process's identity. frozenErr is non-nil if the process is frozen; err
// is the query's error.
func (i *instance) check(ctx context.Context, frozenAfter time.Duration) (frozenErr, err error) {
	if c, ok := i.use.(*net.UnixConn); ok {
		i.info.Pid, _ = serverPid(c) // without a PID, only ctx limits the wait
	}

	ctx, cancel := supervise.WithIdleTimeout(ctx, joinTimeout, i.Pid)
	defer cancel()

	var watcher sync.WaitGroup
	watcher.Go(func() {
		frozenErr = supervise.WaitFrozen(ctx, i, frozenAfter)
		if frozenErr != nil {
			cancel()
		}
	})

	info, err := pluginsocket.Check(ctx, i.socket)
	cancel()
	watcher.Wait()
	i.info = info

	// A dying process may have accepted the first connection, and its successor the query. The end of that
	// connection would then count as the successor's exit. An empty write fails if it is closed.
	if c, ok := i.use.(*net.UnixConn); ok && err == nil {
		_, err = c.Write(nil)
	}
	return frozenErr, err
}

// startProcess starts a process. The caller must hold the lock.
func (p *Plugin) startProcess(ctx context.Context) (_ supervise.Instance, err error) {
	child, err := launch.StartConfigured(ctx, p.settings.Spec)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			child.Close()
		}
	}()

	ctx, cancel := supervise.WithIdleTimeout(ctx, startTimeout, child.Pid)
	defer cancel()

	client := commv1.NewCommClient(child.Conn())
	if _, err := client.Serve(ctx, &commv1.ServeRequest{Socket: p.settings.Socket}); err != nil {
		return nil, child.StartFailed(ctx, process.ReasonStart, err)
	}

	use, err := pluginsocket.Use(ctx, p.settings.Socket)
	if err != nil {
		return nil, child.StartFailed(ctx, process.ReasonStart, err)
	}

	i := &instance{
		socket: p.settings.Socket,
		info:   pluginsocket.Info{Name: p.settings.Name, Pid: child.Pid()},
		use:    use,
		child:  child,
		done:   make(chan struct{}),
	}
	i.watcher.Go(i.watch)
	return i, nil
}

// watch waits for the process to exit.
func (i *instance) watch() {
	if i.child != nil {
		select {
		case <-i.child.Done():
		case <-i.done:
		}
	} else {
		_, _ = io.Copy(io.Discard, i.use)
	}
	i.markDone(false)
}

func (i *instance) markDone(left bool) {
	i.doneOnce.Do(func() {
		if left { // otherwise Close may be reading the field
			i.left = true
		}
		close(i.done)
	})
}

// Done returns a channel that is closed when the process exits or this program detaches.
func (i *instance) Done() <-chan struct{} { return i.done }

// Pid returns the process ID.
func (i *instance) Pid() int { return i.info.Pid }

// Address returns the socket path.
func (i *instance) Address() string { return i.socket }

// Exit returns the process's exit status, which is unknown if another program started it.
func (i *instance) Exit() process.Exit {
	if i.child == nil || i.left {
		return process.Exit{Code: -1}
	}
	return i.child.Exit()
}

// WasReplaced reports whether the process has exited while another program holds the startup lock. That program is
// replacing it, so the exit must not delay this one's connections or count against its restart limit.
func (i *instance) WasReplaced() bool {
	_, err := os.Stat(i.socket + ".lock")
	return i.child == nil && err == nil
}

// WorkDone returns nil, because the work finishes only when the process exits.
func (i *instance) WorkDone() <-chan struct{} { return nil }

// WorkErr is never called.
func (i *instance) WorkErr() error { return nil }

// Shutdown detaches from the process, which exits if no other program is using it.
func (i *instance) Shutdown(ctx context.Context, _ time.Duration, _ string) error {
	_ = i.use.Close()
	if i.child == nil {
		i.markDone(true)
		return nil
	}

	i.child.CloseLifeline()
	timeout := time.NewTimer(leaveTimeout)
	defer timeout.Stop()

	select {
	case <-i.child.Done():
		return nil
	case <-timeout.C:
	}

	if _, err := pluginsocket.Check(ctx, i.socket); err != nil { // it is exiting, or was too busy until now
		if supervise.AwaitExit(ctx, i, leaveTimeout) {
			return nil
		}
		return err
	}

	i.markDone(true)
	return nil
}

// Signal sends a signal to the process group, if this program started the process.
func (i *instance) Signal(sig os.Signal) {
	if i.child != nil {
		i.child.Signal(sig)
	}
}

// Kill kills the process, even if another program started it.
func (i *instance) Kill() {
	if i.child != nil {
		i.child.Kill()
		return
	}

	_ = killServer(context.Background(), i.socket)
	_ = i.use.Close() // ends watch even if the process survives
}

// Close releases all resources. A process that this instance has detached from keeps running.
func (i *instance) Close() {
	_ = i.use.Close()
	if i.child == nil {
		i.watcher.Wait()
		return
	}

	if i.left {
		go func() { // reap the child, however long others keep using it
			<-i.child.Done()
			i.child.Close()
		}()
	} else {
		i.child.Close()
	}

	i.watcher.Wait()
}
