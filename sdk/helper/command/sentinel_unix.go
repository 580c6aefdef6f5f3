//go:build unix

package command

import (
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// sentinelScript prints a line for each SIGCONT, and exits at the end of its input. SIGUSR1 and
// SIGUSR2 ask for a checkpoint, after which a job continues. The name hides it from `pkill sh`.
const sentinelScript = `trap '' USR1 USR2; trap 'again=1; echo' CONT
printf job-sentinel 2>/dev/null >/proc/self/comm
again=1; while [ "$again" ]; do again=; read -r _; done`

// A sentinel is a sleeping shell in its own process group, so only signals for all of a job's
// processes reach it. Its death shows that the commands were signalled too, which neither their
// exit codes nor the worker's own signals do.
type sentinel struct {
	mu          sync.Mutex
	pid         int // 0 unless it is running
	input       int
	output      int
	stat        *os.File // nil without /proc
	closed      bool
	deaths      int
	continuedAt time.Time
}

// arm starts the shell unless it is running, and returns how often it has died.
func (s *sentinel) arm() (deaths int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.readOutput()
	if s.pid == 0 && !s.closed {
		err := s.start()
		s.closed = os.IsNotExist(err) // commands also run on systems without a shell
	}
	return s.deaths
}

func (s *sentinel) start() error {
	var input, output [2]int
	if err := newPipe(input[:]); err != nil {
		return err
	}
	defer closeAll(input[0])

	if err := newPipe(output[:]); err != nil {
		closeAll(input[1])
		return err
	}
	defer closeAll(output[1])

	pid, err := syscall.ForkExec("/bin/sh", []string{"sh", "-c", sentinelScript, "gdask-sentinel"}, &syscall.ProcAttr{
		Dir:   "/",
		Files: []uintptr{uintptr(input[0]), uintptr(output[1]), uintptr(output[1])},
		Sys:   &syscall.SysProcAttr{Setpgid: true},
	})
	if err != nil {
		closeAll(input[1], output[0])
		return err
	}

	s.pid = pid
	s.input = input[1]
	s.output = output[0]
	s.stat, _ = os.Open(procfs.Process(pid).Path("stat"))
	return unix.SetNonblock(s.output, true)
}

// check returns how often the shell has died, and whether that may be about to happen.
func (s *sentinel) check() (deaths int, signalled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	// A signal wakes the shell immediately, but a busy machine may run it much later.
	awake := s.stat != nil && procfs.IsAwake(s.stat)
	s.readOutput()

	return s.deaths, awake || time.Since(s.continuedAt) < maxSignalSkew
}

func (s *sentinel) readOutput() {
	if s.pid == 0 {
		return
	}

	var buffer [64]byte
	n, err := unix.Read(s.output, buffer[:])
	if n > 0 {
		s.continuedAt = time.Now()
	} else if err == nil {
		s.deaths++
		s.stop()
	}
}

func (s *sentinel) stop() {
	_ = unix.Kill(s.pid, unix.SIGKILL)
	_, _ = reap(s.pid, nil)
	closeAll(s.input, s.output)
	_ = s.stat.Close()

	s.pid = 0
	s.stat = nil
}

func (s *sentinel) close() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.closed = true
	if s.pid != 0 {
		s.stop()
	}
}
