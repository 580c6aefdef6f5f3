package supervise

import (
	"os/exec"
	"syscall"
	"testing"
	"time"
)

func TestProcessWork_RealProcess(t *testing.T) {
	for script, busy := range map[string]bool{
		"while :; do :; done":         true,
		"sh -c 'while :; do :; done'": true, // the shell may run this in a child
		"while :; do sh -c :; done":   true,
		"read x":                      false,
	} {
		child := exec.Command("sh", "-c", script)
		child.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

		in, err := child.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := child.Start(); err != nil {
			t.Fatal(err)
		}

		pid := child.Process.Pid
		const pause = 50 * time.Millisecond
		seen := busy
		last := readUsage(pid)
		for range 2000 { // poll until the process settles as busy or idle
			<-time.After(pause)
			now := readUsage(pid)
			seen = now.hasProgressed(last, pause)
			if seen == busy {
				break
			}
			last = now
		}

		if seen != busy {
			t.Errorf("%q is busy: %v", script, seen)
		}

		_ = syscall.Kill(-pid, syscall.SIGKILL)
		_ = in.Close()
		_ = child.Wait()
	}
}

func TestIdleTimeout_CountsOtherProcesses(t *testing.T) {
	start := func(name string, args ...string) int {
		child := exec.Command(name, args...)
		if err := child.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = child.Process.Kill()
			_ = child.Wait()
		})
		return child.Process.Pid
	}

	const timeout = time.Second
	idle := start("sleep", "1000")
	busy := start("sh", "-c", "while :; do :; done")
	pid := func() int { return idle }

	withBusy, cancel := WithIdleTimeoutOfAll(t.Context(), timeout, pid, []int{busy}, nil)
	defer cancel()
	alone, cancel := WithIdleTimeoutOfAll(t.Context(), 2*timeout, pid, nil, nil)
	defer cancel()

	<-alone.Done()
	if withBusy.Err() != nil {
		t.Error("timed out although another process was busy")
	}
}
