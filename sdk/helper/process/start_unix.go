//go:build unix

package process

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/lifeline"
	"github.com/gdask/gdask/sdk/internal/childexit"
)

// File descriptors passed to a child in addition to stdin, stdout and stderr.
const (
	lifelineFD = 3
	execFD     = 4
)

// Start verifies the executable and starts it. The process runs until it exits or is
// killed. Any error is of type *StartError.
func Start(c Command) (*Process, error) {
	startError := func(err error) error {
		reason := ReasonSpawn
		if errors.Is(err, ErrChecksum) {
			reason = ReasonChecksum
		}
		return &StartError{Name: c.Name, Reason: reason, Err: withLimit(err)}
	}

	exe, err := openExecutable(c)
	if err != nil {
		return nil, startError(err)
	}
	defer exe.close()

	p, err := c.execute(exe)
	if err != nil {
		return nil, startError(err)
	}
	return p, nil
}

// execute starts exe in a new process group. Our ends of the pipes are close-on-exec, so
// other children do not inherit them.
func (c Command) execute(exe executable) (_ *Process, err error) {
	files := &pipeEnds{}
	defer func() { files.close(err) }()

	ours, theirs, err := lifeline.New()
	if err != nil {
		return nil, err
	}

	files.keep(ours)
	files.addChildFile(theirs)

	stderr, stderrW, err := files.pipe()
	if err != nil {
		return nil, err
	}

	out := &output{logger: c.Logger, print: c.Print, logsText: c.LogsText}
	errPipe := NewOutputPipe(stderr)
	pipes := []pipe{{OutputPipe: errPipe, read: out.read}}
	stdoutW := stderrW
	if c.Stdout != nil {
		stdout, w, err := files.pipe()
		if err != nil {
			return nil, err
		}
		pipes = append(pipes, pipe{OutputPipe: NewOutputPipe(stdout), read: c.Stdout})
		stdoutW = w
	}

	descendantID := ""
	if c.EndDaemons {
		descendantID = newDescendantID()
		c.Env = append(slices.Clip(c.Env), DescendantEnv+"="+descendantID)
	}

	oomKills := childexit.CountOOMKills()
	cmd, err := startCommand(func() *exec.Cmd {
		cmd := &exec.Cmd{
			Path:       exe.path,
			Args:       append([]string{cmp.Or(c.Argv0, exe.name)}, c.Args...),
			Dir:        c.Dir,
			Env:        append(slices.Clip(c.Env), LifelineEnv+"="+strconv.Itoa(lifelineFD)),
			Stdout:     stdoutW,
			Stderr:     stderrW,
			ExtraFiles: []*os.File{theirs},
			// A new session also creates a new process group.
			SysProcAttr: &syscall.SysProcAttr{Setpgid: !c.WithoutTerminal, Setsid: c.WithoutTerminal},
		}

		if c.Stdin != nil {
			cmd.Stdin = c.Stdin
		}
		if exe.file != nil {
			cmd.ExtraFiles = append(cmd.ExtraFiles, exe.file)
			cmd.Env = append(cmd.Env, ExecFDEnv+"="+strconv.Itoa(execFD))
		}
		return cmd
	})
	if err != nil {
		return nil, RefusedError(exe.name, c.Env, err)
	}

	p := &Process{
		cmd:          cmd,
		output:       out,
		stderr:       errPipe,
		lifeline:     ours,
		oomKills:     oomKills,
		exited:       make(chan struct{}),
		done:         make(chan struct{}),
		descendantID: descendantID,
	}
	if c.EndWithGroup {
		dependents.Store(p, nil)
	}

	go p.waitForExit(pipes)
	return p, nil
}

// withLimit annotates err with a hint if it was caused by a resource limit.
func withLimit(err error) error {
	switch {
	case errors.Is(err, unix.EAGAIN):
		return fmt.Errorf("%w; reached the process and thread limit of this user (ulimit -u) or container (pids.max)", err)
	case errors.Is(err, unix.ETXTBSY):
		return fmt.Errorf("%w; another program is still writing the file: "+
			"wait for it to finish, and deploy new builds with install or mv", err)
	case errors.Is(err, unix.EMFILE):
		return fmt.Errorf("%w; close some files or raise the open file limit (ulimit -n)", err)
	}
	return err
}

// Number of attempts and retry interval for starting a busy executable.
const (
	busyAttempts   = 100
	busyRetryDelay = 5 * time.Millisecond
)

// startCommand starts a command, retrying on ETXTBSY. A file that was just written stays
// busy if a concurrently forked child inherited the descriptor, until that child calls
// exec.
func startCommand(command func() *exec.Cmd) (*exec.Cmd, error) {
	for try := 1; ; try++ {
		cmd := command()
		err := cmd.Start()
		if err == nil || !errors.Is(err, unix.ETXTBSY) || try == busyAttempts {
			return cmd, err
		}
		<-time.After(busyRetryDelay)
	}
}

// pipeEnds holds the files that connect parent and child. The parent closes the child's
// ends after the exec, and its own ends too if the exec failed.
type pipeEnds struct{ parent, child []*os.File }

func (p *pipeEnds) keep(f *os.File)         { p.parent = append(p.parent, f) }
func (p *pipeEnds) addChildFile(f *os.File) { p.child = append(p.child, f) }

func (p *pipeEnds) pipe() (r, w *os.File, err error) {
	r, w, err = os.Pipe()
	if err != nil {
		return nil, nil, fmt.Errorf("create pipe: %w", err)
	}
	p.keep(r)
	p.addChildFile(w)
	return r, w, nil
}

func (p *pipeEnds) close(err error) {
	for _, f := range p.child {
		_ = f.Close()
	}

	if err == nil {
		return
	}

	for _, f := range p.parent {
		_ = f.Close()
	}
}

// signalGroup sends sig to a process group. The leader must not have been reaped, since
// its PID could then be reused.
func signalGroup(pid int, sig os.Signal) {
	s, ok := sig.(syscall.Signal)
	if !ok {
		return
	}
	if err := unix.Kill(-pid, s); errors.Is(err, unix.ESRCH) || errors.Is(err, unix.EPERM) {
		_ = unix.Kill(pid, s) // macOS returns EPERM if every process in the group has exited
	}
}

// exitFrom converts a ProcessState to an Exit.
func exitFrom(st *os.ProcessState) Exit {
	if st == nil {
		return Exit{Code: -1}
	}

	e := Exit{Code: st.ExitCode()}
	if ws, ok := st.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		e.Signal = ws.Signal().String()
	}

	if ru, ok := st.SysUsage().(*syscall.Rusage); ok {
		e.MaxRSS = int64(ru.Maxrss)
		if runtime.GOOS != "darwin" {
			e.MaxRSS *= 1024
		}
	}
	return e
}

// CanMake reports whether the current user can write to dir, or create it if it does not exist.
func CanMake(dir string) bool {
	for errors.Is(unix.Access(dir, unix.F_OK), unix.ENOENT) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	return unix.Access(dir, unix.W_OK|unix.X_OK) == nil
}
