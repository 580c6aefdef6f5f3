//go:build linux || darwin

package sysusage

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"github.com/gdask/gdask/sdk/helper/process"
)

func TestCommands_ExcludedFromWorker(t *testing.T) {
	for name, c := range map[string]struct {
		variable          string
		ownGroup, counted bool
	}{
		"command":              {"A=b", true, false},
		"program host":         {process.DescendantEnv + "=id", true, true},
		"subprocess of a task": {"A=b", false, true},
	} {
		shell := exec.CommandContext(t.Context(), "/bin/sh", "-c", "exec 3<&0; /bin/cat <&3 & echo $!; wait")
		shell.Env = []string{c.variable}
		shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: c.ownGroup}
		stdin, _ := shell.StdinPipe()
		stdout, _ := shell.StdoutPipe()

		if err := shell.Start(); err != nil {
			t.Fatal(err)
		}

		var child int
		_, err := fmt.Fscan(stdout, &child)
		got := DescendantsWithoutCommands(os.Getpid())
		if err != nil || slices.Contains(got, shell.Process.Pid) != c.counted || slices.Contains(got, child) != c.counted {
			t.Errorf("%s: got %v, %v for process %d and its child %d", name, got, err, shell.Process.Pid, child)
		}

		_ = stdin.Close()
		_ = shell.Wait()
	}
}
