//go:build unix

package gdask_test

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
)

var printedCommand = regexp.MustCompile(` --plugin-dir=(\S+) --worker-class=strict\n$`)

// startForDebugger starts the strict plugin the way a debugger would, and returns its
// process and the directory it prints.
func startForDebugger(t *testing.T) (process *os.Process, directory string) {
	t.Helper()

	cmd := exec.CommandContext(context.WithoutCancel(t.Context()), copyOfThisProgram(t, strictPlugin), "debug")
	cmd.Stderr = t.Output()
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		must(t, cmd.Process.Signal(syscall.SIGTERM))
		if err := cmd.Wait(); err != nil {
			t.Errorf("the plugin ended with %v", err)
		}
		if _, err := os.Stat(directory); !os.IsNotExist(err) {
			t.Errorf("%s is left over: %v", directory, err)
		}
	})

	line, err := bufio.NewReader(out).ReadString('\n')
	must(t, err)

	printed := printedCommand.FindStringSubmatch(line)
	if printed == nil {
		t.Fatalf("it printed %q", line)
	}
	return cmd.Process, printed[1]
}

func TestDebugger_AttachesToPlugin(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	process, directory := startForDebugger(t)
	if info, err := os.Stat(directory); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("others can enter its directory: %v, %v", info.Mode(), err)
	}

	for range 2 { // the plugin outlives the first cluster
		ctx := testContext(t, 90*time.Second)
		options := cluster.LocalOptions{
			Workers:     2,
			Threads:     1,
			WorkerClass: "strict",
			Plugins:     plugins.Settings{Dirs: []string{directory}},
		}

		c, err := gdask.NewClient(ctx, withProfile(options))
		must(t, err)

		future := assigned.Submit(c, nil)
		if got, err := future.Result(ctx); err != nil || len(got) != 1 || got[0] != future.Key() {
			t.Errorf("got %v, %v", got, err)
		}

		parents, err := gdask.Run(ctx, c, parentPid, gdask.RunOptions{})
		must(t, err)

		for worker, pid := range parents {
			if pid != process.Pid {
				t.Errorf("%s is process %d, and the debugger has %d", worker, pid, process.Pid)
			}
		}
		must(t, c.Close())
	}
}
