//go:build linux

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
)

// workerCommands keeps the desired number of `gdask worker` commands running, restarting
// any that exit. Half of them use a different executable than this process, so that they
// run tasks in program hosts.
type workerCommands struct {
	options   *Options
	scheduler string
	slots     []*slot
	stopping  atomic.Bool
	wg        sync.WaitGroup
	started   atomic.Int64
}

// slot holds one worker command. Half of the workers sit behind a proxy so that
// worker-to-worker connections can be cut. The others reach each other without TCP and
// share memory.
type slot struct {
	name       string // tells a restarted scheduler not to wait for the slot's previous worker
	executable string
	direct     bool // no proxy

	mu    sync.Mutex // guards the fields below, which are nil between commands
	cmd   *exec.Cmd
	proxy *proxy
}

func startWorkerCommands(ctx context.Context, o *Options, other, scheduler string) *workerCommands {
	w := &workerCommands{options: o, scheduler: scheduler}
	for i := range o.Workers {
		s := &slot{name: fmt.Sprint("worker-", i), executable: o.Executable, direct: i%4 >= 2}
		if i%2 == 0 {
			s.executable = other
		}
		w.slots = append(w.slots, s)
		w.wg.Go(func() { w.keepRunning(ctx, s) })
	}
	return w
}

// keepRunning restarts the slot's worker command whenever it exits.
func (w *workerCommands) keepRunning(ctx context.Context, s *slot) {
	for ctx.Err() == nil && !w.stopping.Load() {
		if err := w.runOnce(ctx, s); err != nil && !w.stopping.Load() {
			w.options.logf("worker command exited: %v", err)
			_ = wait.Sleep(ctx, 200*time.Millisecond) // its predecessor may still have the name
		}
	}
}

func (w *workerCommands) runOnce(ctx context.Context, s *slot) (err error) {
	listen, err := freeAddress(ctx)
	if err != nil {
		return err
	}

	var p *proxy
	contact := "tcp://" + listen
	if !s.direct {
		if p, err = newProxy(ctx, listen); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, p.close()) }()
		contact = p.address()
	}

	cmd := w.command(s, listen, contact)

	// stop sets the flag and then signals each slot's command under this lock, so it misses no command that starts.
	s.mu.Lock()
	if w.stopping.Load() {
		s.mu.Unlock()
		return nil
	}

	err = cmd.Start()
	if err == nil {
		s.cmd = cmd
		s.proxy = p
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}

	w.started.Add(1)
	err = cmd.Wait()

	s.mu.Lock()
	s.cmd = nil
	s.proxy = nil
	s.mu.Unlock()

	return err
}

// command returns an unstarted worker command.
func (w *workerCommands) command(s *slot, listen, contact string) *exec.Cmd {
	level := "error"
	if w.options.WorkerLog != nil {
		level = "warn"
	}

	cmd := exec.Command(s.executable, "worker", w.scheduler, //nolint:noctx // stop shuts it down gracefully
		"--name", s.name, "--nthreads", "2", "--memory-limit", w.options.MemoryLimit,
		"--listen-address", "tcp://"+listen, "--contact-address", contact, "--log-level", level)
	cmd.Stderr = w.options.WorkerLog
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // keep terminal interrupts from reaching the worker
	return cmd
}

// freeAddress returns an address that is currently unused.
func freeAddress(ctx context.Context) (string, error) {
	var c net.ListenConfig
	ln, err := c.Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	return ln.Addr().String(), ln.Close()
}

// proxies returns the proxies of the running workers.
func (w *workerCommands) proxies() []*proxy {
	var out []*proxy
	for _, s := range w.slots {
		s.mu.Lock()
		if s.proxy != nil {
			out = append(out, s.proxy)
		}
		s.mu.Unlock()
	}
	return out
}

// stop asks all commands to exit and waits for them. If ctx is done first, it kills them
// and returns an error.
func (w *workerCommands) stop(ctx context.Context) error {
	w.stopping.Store(true)

	// Signal only once: a second signal makes a slow worker exit without removing its files. SIGINT could be
	// lost, since a command that is still starting ignores it if this process runs in a shell's background.
	w.forEach(func(p *os.Process) { _ = p.Signal(syscall.SIGTERM) })

	exited := wait.Done(&w.wg)
	select {
	case <-exited:
		return nil
	case <-ctx.Done():
		w.forEach(func(p *os.Process) { _ = p.Kill() })
		<-exited
		return fmt.Errorf("worker commands did not exit after SIGTERM: %w", context.Cause(ctx))
	}
}

func (w *workerCommands) forEach(do func(*os.Process)) {
	for _, s := range w.slots {
		s.mu.Lock()
		if s.cmd != nil {
			do(s.cmd.Process)
		}
		s.mu.Unlock()
	}
}

// level is the depth of a process in a worker command's process tree.
type level int

const (
	nanny         level = iota // the command itself
	workerProcess              // the nanny's child
	programHost                // the worker's child, if the worker is a different program
)

// randomPid returns the pid of a random process at level l, or 0 if there is none.
func (w *workerCommands) randomPid(r *rand.Rand, l level) int {
	var pids []int
	w.forEach(func(p *os.Process) { pids = append(pids, p.Pid) })

	for range l {
		var below []int
		for _, pid := range pids {
			children, _ := childrenOf(pid) // fails if a process just exited
			for _, c := range children {
				below = append(below, int(c.Pid))
			}
		}
		pids = below
	}

	if len(pids) == 0 {
		return 0
	}
	return pids[r.IntN(len(pids))]
}
