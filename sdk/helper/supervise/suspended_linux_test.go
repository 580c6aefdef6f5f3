package supervise

import (
	"os/exec"
	"syscall"
	"testing"
	"time"
)

// awaitStop waits for a suspension whose number differs from last and returns that number.
func awaitStop(t *testing.T, pid int, last uint64) uint64 {
	t.Helper()

	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); <-time.After(time.Millisecond) {
		if number, stopped := suspendState(pid); stopped && number != last {
			return number
		}
	}

	t.Fatal("the process is not stopped")
	return 0
}

func TestStopped_RealProcess(t *testing.T) {
	child := exec.Command("sleep", "1000")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = child.Process.Kill(), child.Wait() }()

	pid := child.Process.Pid
	if _, stopped := suspendState(pid); stopped {
		t.Error("a process that sleeps counts as stopped")
	}

	var last uint64
	for range 5 { // each suspension gets a new number, even with no check in between
		if err := child.Process.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}

		last = awaitStop(t, pid, last)
		if again, stopped := suspendState(pid); again != last || !stopped {
			t.Errorf("the stop %d has the number %d later, stopped %v", last, again, stopped)
		}

		if err := child.Process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
	}

	_ = child.Process.Kill()
	_ = child.Wait()
	if _, stopped := suspendState(pid); stopped {
		t.Error("a process that has ended counts as stopped")
	}
}
