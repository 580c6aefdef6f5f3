package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// readOnly is a script that makes all directories except TMPDIR read-only and then runs a
// command.
const readOnly = `
for directory in / /tmp /dev/shm /run /var/tmp; do
  if [ -d $directory ]; then mount --bind $directory $directory && mount -o remount,ro,bind $directory || exit 99; fi
done
if [ -n "$TMPDIR" ]; then mount --bind "$TMPDIR" "$TMPDIR" && mount -o remount,rw,bind "$TMPDIR" || exit 99; fi
cd /; exec "$@"`

// inContainer makes a command run in a container with a read-only root and no home
// directory. Only temp is writable.
func inContainer(temp string) func(cmd *exec.Cmd) {
	return func(cmd *exec.Cmd) {
		cmd.Env = []string{commandEnv + "=1", "PATH=" + os.Getenv("PATH"), "HOME=/", "TMPDIR=" + temp, "GORACE=atexit_sleep_ms=0"}
		cmd.Args = append([]string{"sh", "-c", readOnly, "sh"}, cmd.Args...)
		cmd.Path = "/bin/sh"
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	}
}

func TestReadOnlyRoot_NeedsOnlyTMPDIR(t *testing.T) {
	probe := exec.Command("true")
	inContainer(t.TempDir())(probe)

	if probe.Run() != nil {
		t.Log("nothing is checked, since this machine allows no mounts")
		return
	}

	cluster := []string{"run", "--n-workers=1", "--threads-per-worker=1", "--dashboard-address=none", "--", "true"}
	temp, err := os.MkdirTemp("/tmp", "g") //nolint:usetesting // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(temp)

	c := spawnChanged(t, inContainer(temp), cluster...)
	c.expectExit(t, exitOK)
	if c.err.String() != "" {
		t.Errorf("standard error has %q", c.err)
	}

	nowhere := spawnChanged(t, inContainer(""), cluster...)
	nowhere.expectExit(t, exitFailed)
	if want := fmt.Sprintf("set XDG_RUNTIME_DIR to a short path that the current user (uid %d) can write to",
		os.Getuid()); !strings.Contains(nowhere.err.String(), want) {
		t.Errorf("%q lacks %q", nowhere.err, want)
	}
}
