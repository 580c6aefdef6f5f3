//go:build unix

package testsignals

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// ignoringEnv is set in the copy of the test binary that inherits ignored signals.
const ignoringEnv = "TESTSIGNALS_IGNORING"

func TestStart_ResetsIgnoredSignals(t *testing.T) {
	if os.Getenv(ignoringEnv) == "" {
		cmd := exec.Command("sh", "-c", `trap "" HUP INT QUIT; exec "$0" "$@"`, os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), ignoringEnv+"=1")
		if output, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
		return
	}

	for name, want := range map[string]syscall.Signal{"HUP": syscall.SIGHUP, "INT": syscall.SIGINT, "QUIT": syscall.SIGQUIT} {
		cmd := exec.Command("sleep", "60") // not a shell: Bash always ignores SIGQUIT
		cmd.Dir = t.TempDir()              // for the core file
		if err := Start(cmd); err != nil {
			t.Fatal(err)
		}

		err := errors.Join(cmd.Process.Signal(want), cmd.Wait())
		if got := cmd.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != want {
			t.Errorf("SIG%s did not kill the child: %v", name, err)
		}
	}

	if err := exec.Command("sh", "-c", "kill -s HUP $$").Run(); err != nil {
		t.Errorf("SIGHUP is no longer ignored after Start: %v", err)
	}
}
