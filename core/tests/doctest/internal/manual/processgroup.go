//go:build unix

package manual

import (
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"syscall"

	"github.com/gdask/gdask/sdk/helper/testing/testsignals"
)

// group is a process group: a process and its descendants.
type group struct {
	exited chan struct{} // closed when the leader has exited and err is set
	err    error
	signal string // signal that stops the group
	guard  *exec.Cmd
	hold   io.Closer // the guard's stdin
}

// killGroupScript is a script that waits for EOF on stdin, which arrives however the test exits,
// and then signals a process group. It kills the group if it is still running a minute
// later.
const killGroupScript = `cat >/dev/null
kill -s "$2" -- "-$1" 2>/dev/null || exit 0
for _ in $(seq 600); do
	sleep 0.1
	kill -s 0 -- "-$1" 2>/dev/null || exit 0
done
kill -s KILL -- "-$1"
exit 1`

// start starts cmd in a new process group that will be stopped with the given signal.
func start(cmd *exec.Cmd, signal string) (*group, error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := testsignals.Start(cmd); err != nil {
		return nil, err
	}

	g := &group{exited: make(chan struct{}), signal: signal}
	go func() {
		defer close(g.exited)
		g.err = cmd.Wait()
	}()

	g.guard = exec.Command("bash", "-c", killGroupScript, "guard", strconv.Itoa(cmd.Process.Pid), signal) //nolint:noctx // exits when its stdin is closed
	g.guard.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	hold, err := g.guard.StdinPipe()
	if err == nil {
		err = g.guard.Start()
	}
	if err != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		return nil, err
	}

	g.hold = hold
	return g, nil
}

func (g *group) hasExited() bool {
	select {
	case <-g.exited:
		return true
	default:
		return false
	}
}

// stop stops the group and waits for it to exit. If the leader had already failed, end
// returns its error.
func (g *group) stop() error {
	failed := g.hasExited()
	_ = g.hold.Close()
	if err := g.guard.Wait(); err != nil {
		return fmt.Errorf("process group did not exit after SIG%s and was killed", g.signal)
	}

	<-g.exited
	if failed {
		return g.err
	}
	return nil
}
