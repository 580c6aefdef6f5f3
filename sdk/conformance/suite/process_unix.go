//go:build unix

package suite

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/lifeline"
	"github.com/gdask/gdask/sdk/helper/procfs"
)

// spawn starts the process in its own process group, with the lifeline as file descriptor 3.
func (p *process) spawn(withLifeline bool) error {
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if !withLifeline {
		return p.cmd.Start()
	}

	ours, theirs, err := lifeline.New()
	if err != nil {
		return err
	}

	p.lifeline = ours
	p.cmd.ExtraFiles = []*os.File{theirs}
	err = p.cmd.Start()
	_ = theirs.Close()

	if err != nil {
		_ = ours.Close()
	}
	return err
}

// terminate sends SIGTERM to the group.
func (p *process) terminate() { p.signal(unix.SIGTERM) }

// kill kills the process group. The group ID cannot be reused while the process is
// unreaped or the group has members.
func (p *process) kill() {
	if !p.exited() || p.groupAlive() {
		p.signal(unix.SIGKILL)
	}
}

func (p *process) signal(s unix.Signal) {
	if err := unix.Kill(-p.cmd.Process.Pid, s); errors.Is(err, unix.EPERM) {
		_ = unix.Kill(p.cmd.Process.Pid, s) // darwin returns EPERM if all members have exited
	}
}

// groupAlive reports whether any process in the group is still running after the leader
// was reaped. If /proc is available, zombies are ignored, since nothing reaps them in a
// container without an init process.
func (p *process) groupAlive() bool {
	group := p.cmd.Process.Pid
	if unix.Kill(-group, 0) != nil {
		return false
	}

	pids := procfs.PIDs()
	if len(pids) == 0 {
		return true
	}

	for _, pid := range pids {
		stat, err := procfs.Process(pid).Stat()
		if err == nil && stat.Group == group && !stat.Exited() {
			return true
		}
	}
	return false
}

// signalled returns the name of the signal that killed the process, or "".
func (p *process) signalled() string {
	if ws, ok := p.cmd.ProcessState.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		return ws.Signal().String()
	}
	return ""
}
