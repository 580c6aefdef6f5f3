//go:build unix

package gdask_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

func shellCommand(dir, script string) gdask.Command {
	return gdask.Command{Args: []any{"sh", "-c", script}, Dir: dir}
}

func TestCommands(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	names, err := gdask.Scatter(ctx, c, []string{"a $(b)"}, gdask.ScatterOptions{})
	must(t, err)

	f := gdask.Command{Args: []any{"/bin/sh", "-c", `printf '%s,' "$@"; echo e >&2`, "sh", names[0], "\xff", []byte("b"), 7}}.Submit(c)
	if out, err := f.Result(ctx); err != nil || string(out.Stdout) != "a $(b),\xff,b,7," ||
		string(out.Stderr) != "e\n" || f.TaskKey().Prefix() != "sh" {
		t.Errorf("task %s returned %q, %v", f.TaskKey(), out, err)
	}

	out, err := shellCommand("", "env | grep -E '^(GDASK|PLUGIN)_' | sort").Submit(c).Result(ctx)
	if err != nil || string(out.Stdout) != "GDASK_RESERVED_MEMORY=0\nGDASK_THREADS=1\n" {
		t.Errorf("the environment has %q, %v", out.Stdout, err)
	}

	_, err = shellCommand("", "echo first >&2; echo last >&2; exit 3").Submit(c).Result(ctx)
	if e, ok := errors.AsType[*gdask.CommandError](err); !ok || e.ExitCode != 3 ||
		!strings.HasSuffix(err.Error(), "exit code 3: last") {
		t.Errorf("got %v", err)
	}

	_, err = shellCommand("", "sleep 1000").Submit(c, gdask.Options{Timeout: 50 * time.Millisecond}).Result(ctx)
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}

func TestCommands_RerunAfterWorkerExit(t *testing.T) {
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		ctx, c := twoWorkerProcesses(t)
		dir := t.TempDir()

		// The worker reads output only after it has recorded the group for its guard, so
		// overfilling the pipe makes the command wait for that.
		f := shellCommand(dir, `test -e pids && exec echo again; head -c 2000000 /dev/zero
			env -i sleep 1000 & echo $PPID $$ $! >new; mv new pids; wait`).Submit(c)
		waitForFile(t, ctx, dir+"/pids")
		var worker, group, child int
		pids, _ := os.ReadFile(dir + "/pids")
		must(t, errorOf(fmt.Sscan(string(pids), &worker, &group, &child)))

		if signal == syscall.SIGTERM { // as Slurm does
			must(t, syscall.Kill(-group, signal))
		}

		must(t, syscall.Kill(worker, signal))
		if out, err := f.Result(ctx); err != nil || string(out.Stdout) != "again\n" {
			t.Errorf("%v: got %q, %v", signal, out.Stdout, err)
		}

		testprofile.Eventually(t, "the command's child has exited", func() bool {
			stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", child)) // a container may have no init that reaps it
			return syscall.Kill(child, 0) != nil || strings.Contains(string(stat), ") Z ")
		})
	}
}

func TestCommands_SuspensionExtendsTimeout(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)

	// The last sleep gives a timer that expired meanwhile the time to fire.
	f := shellCommand("", "kill -STOP $PPID; sleep 4; kill -CONT $PPID; sleep 0.2").Submit(c, gdask.Options{Timeout: 3 * time.Second})
	must(t, errorOf(f.Result(ctx)))
}

func TestCommands_TimeoutAfterExitSucceeds(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)

	// The first sleep reads a pipe and never finishes. The second keeps the input of sort open.
	cmd := gdask.Command{Args: []any{"bash", "-c", "echo > >(exec sleep 1000); exec > >(sort); echo a; sleep 1000 &"}}
	cmd.Env = map[string]string{"GDASK_GRACE_PERIOD": "10s"}
	out, err := cmd.Submit(c, gdask.Options{Timeout: 2 * time.Second}).Result(ctx)
	lostOutput := runtime.GOOS == "linux" && string(out.Stdout) != "a\n" // elsewhere, sort gets only the grace period
	if err != nil || lostOutput || !strings.Contains(string(out.Stderr), "outlived the command") {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestCommands_RejectedIfProgramsBanned(t *testing.T) {
	o := oneWorkerProcess()
	ctx := testContext(t, 90*time.Second)
	o.Scheduler.Programs.Senders = "nobody"
	_, err := gdask.Command{Args: []any{"true"}}.Submit(newClient(t, ctx, o)).Result(ctx)
	if err == nil || !strings.Contains(err.Error(), "does not accept programs or commands (programs.senders: nobody)") {
		t.Errorf("got %v", err)
	}
}
