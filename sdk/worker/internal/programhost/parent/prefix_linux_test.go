package parent

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/procfs"
	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

var forkingPrefixes = map[string][]string{
	"shell":         {"sh", "-c", `"$@"; exit $?`, "sh"},
	"new session":   {"sh", "-c", `setsid "$@"; exit $?`, "sh"},
	"bubblewrap":    {"bwrap", "--dev-bind", "/", "/", "--"},
	"PID namespace": {"bwrap", "--dev-bind", "/", "/", "--unshare-pid", "--proc", "/proc", "--new-session", "--"},
}

// behindEachPrefix runs a test with a program host behind each prefix that forks. pid is the process that runs the tasks.
func behindEachPrefix(t *testing.T, s Settings, test func(t *testing.T, p *Programs, c *Connection, pid int)) {
	for name, prefix := range forkingPrefixes {
		if testing.Short() && prefix[0] == "bwrap" { // it may not be installed
			continue
		}

		t.Run(name, func(t *testing.T) {
			s.Command = func(cmd *exec.Cmd) (err error) {
				cmd.Args = slices.Concat(prefix, cmd.Args)
				cmd.Path, err = exec.LookPath(prefix[0])
				return err
			}
			p := newPrograms(t, s)
			c := borrow(t, p, "a")
			defer c.Return()

			descendants := procfs.Process(c.programHost.process.Pid()).Descendants()
			if len(descendants) == 0 {
				t.Fatal("the prefix has no children")
			}
			test(t, p, c, descendants[len(descendants)-1])
		})
	}
}

// exitAfter sends a signal to a process, and waits for the program host to exit.
func exitAfter(t *testing.T, c *Connection, pid int, signal syscall.Signal) *ExitError {
	t.Helper()

	if err := syscall.Kill(pid, signal); err != nil {
		t.Fatal(err)
	}

	<-c.programHost.gone
	exit, ok := errors.AsType[*ExitError](c.programHost.exit)
	if !ok {
		t.Fatalf("got %v, want an ExitError", c.programHost.exit)
	}
	return exit
}

func TestPrefix_FrozenChildIsKilled(t *testing.T) {
	behindEachPrefix(t, Settings{FrozenAfter: 100 * time.Millisecond}, func(t *testing.T, _ *Programs, c *Connection, pid int) {
		if got := c.programHost.Pid(); got != pid {
			t.Fatalf("watching process %d, want %d", got, pid)
		}

		if exit := exitAfter(t, c, pid, syscall.SIGSTOP); exit.Reason != process.ReasonFrozen {
			t.Errorf("got %v", exit)
		}
		if stat, err := procfs.Process(pid).Stat(); err == nil && stat.State == "T" {
			t.Error("the suspended process has survived")
		}
	})
}

func TestPrefix_ChildSignalIsReported(t *testing.T) {
	behindEachPrefix(t, Settings{}, func(t *testing.T, _ *Programs, c *Connection, pid int) {
		exit := exitAfter(t, c, pid, syscall.SIGKILL)
		if exit.Reason != process.ReasonSignal || exit.Signal != "killed" || exit.Code != -1 || exit.Pid != pid {
			t.Errorf("got %#v", exit)
		}
	})
}

func TestPrefix_WithoutOneAnExitCodeIsNoSignal(t *testing.T) {
	c := borrow(t, newPrograms(t, Settings{}), "a")
	defer c.Return()

	err := run(c, []programhost.Run{prepare(t, c, "exit 139")}, func(*programhost.Result) {})
	if err == nil || !strings.Contains(err.Error(), "exit code 139") {
		t.Errorf("got %v", err)
	}
}

func TestPrefix_ChildMemoryCountsOnce(t *testing.T) {
	behindEachPrefix(t, Settings{}, func(t *testing.T, p *Programs, c *Connection, pid int) {
		do(t, c, prepare(t, c, "hold 64"))

		// The race detector multiplies what the child holds, so the limit comes from the kernel.
		var size, resident int64
		text, readErr := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
		if _, err := fmt.Sscan(string(text), &size, &resident); err != nil {
			t.Fatal(readErr, err)
		}
		resident *= int64(os.Getpagesize())

		if got := p.Usage().Memory; got < 64<<20 || got >= resident+32<<20 {
			t.Errorf("measured %d MiB, but the child has %d", got>>20, resident>>20)
		}
	})
}

func TestPrefix_SubprocessMemoryCounts(t *testing.T) {
	if testing.Short() {
		t.Skip("a shell takes seconds to fill its memory")
	}

	behindEachPrefix(t, Settings{}, func(t *testing.T, p *Programs, c *Connection, _ int) {
		do(t, c, prepare(t, c, "subprocess 32"))
		if got := p.Usage().Memory; got < 32<<20 {
			t.Errorf("measured %d MiB, want at least 32", got>>20)
		}
	})
}

func TestPrefix_GroupOfForkServerDoesNotCount(t *testing.T) {
	start := func(ownsGroup bool) int {
		cmd := exec.CommandContext(t.Context(), "sleep", "3600")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: ownsGroup}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() })
		return cmd.Process.Pid
	}

	// This process stands for the server.
	launcher, sharing, leading := start(true), start(false), start(true)
	if got := ownGroup(sharing, launcher); got != launcher {
		t.Errorf("a fork in the server's group counts group %d, want the launcher's, %d", got, launcher)
	}
	if got := ownGroup(leading, launcher); got != leading {
		t.Errorf("a fork that leads a group counts group %d, want %d", got, leading)
	}
}

func TestPrefix_ThreadIsFoundByItsOwnID(t *testing.T) {
	behindEachPrefix(t, Settings{}, func(t *testing.T, _ *Programs, c *Connection, pid int) {
		own := do(t, c, prepare(t, c, "pid"))[0]
		if got := threadsOf(pid).writerOf(fmt.Sprint(own, "-progress")); got != pid {
			t.Errorf("thread %v is %d, want the main thread %d", own, got, pid)
		}
	})
}

func TestPrefix_ProxyIsNotWatched(t *testing.T) {
	var config net.ListenConfig
	listener, err := config.Listen(t.Context(), "unix", filepath.Join(testdirs.Short(t), "s"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()

	conn, err := new(net.Dialer).DialContext(t.Context(), "unix", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()

	for stated, want := range map[int]int{os.Getpid(): os.Getpid(), os.Getpid() + 1: 0, 0: 0} {
		first := hello{conn: wire.NewPlainConn(conn, wire.Settings{}), message: &programhost.Hello{Pid: stated}}
		if got := senderOf(first); got != want {
			t.Errorf("a hello with process ID %d came from %d, want %d", stated, got, want)
		}
	}
}
