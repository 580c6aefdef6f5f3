package testhosts

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// maxLogBytes is how much of the end of each log a failed test prints.
const maxLogBytes = 16 << 10

// Host is a machine on a [Network]. Its commands inherit the test's environment and start in [Shared].
type Host struct {
	Name string
	IP   string

	network *Network
	mac     string
	pid     int // of a process in the host's namespaces
}

// PID returns the ID of a process on the host, whose directory in /proc shows the host's network.
func (h *Host) PID() int { return h.pid }

// Enter returns the prefix that makes a command run on the host.
func (h *Host) Enter() []string {
	return []string{"nsenter", "--target", strconv.Itoa(h.pid), "--net", "--mount", "--uts", "env", "--chdir", Shared}
}

// BytesSent returns how much the host has sent to other hosts, including packet headers.
func (h *Host) BytesSent() int64 {
	const sentColumn = 8

	table, err := os.ReadFile(procfs.Process(h.pid).Path("net/dev"))
	h.network.check(err)

	_, counters, _ := strings.Cut(string(table), "eth0:")
	sent, err := strconv.ParseInt(strings.Fields(counters)[sentColumn], 10, 64)
	h.network.check(err)
	return sent
}

func (h *Host) command(ctx context.Context, args ...string) *exec.Cmd {
	args = append(h.Enter(), args...)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)

	// Linux divides the CPU among sessions. Each plugin has its own, and would starve commands that share one.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// Output runs a command and returns its stdout. If the command fails, so does the test.
func (h *Host) Output(ctx context.Context, args ...string) string {
	h.network.t.Helper()

	var stderr strings.Builder
	cmd := h.command(ctx, args...)
	cmd.Stderr = &stderr

	output, err := cmd.Output()
	if err != nil {
		h.network.t.Fatalf("%q on %s: %v\n%s%s", args, h.Name, err, output, &stderr)
	}
	return string(output)
}

// Start runs a command until the test ends, and prints its output if the test has failed.
func (h *Host) Start(args ...string) {
	n := h.network
	output, err := os.CreateTemp("", "log")
	n.check(err)

	// If one process stopped before the others, their logs would end with errors about it.
	cmd := h.command(context.Background(), args...)
	cmd.Stdout = output
	cmd.Stderr = output
	n.check(cmd.Start())
	n.check(output.Close())

	n.t.Cleanup(func() {
		if n.t.Failed() {
			text, err := os.ReadFile(output.Name())
			n.check(err)
			n.t.Logf("output of %q on %s:\n%s", args, h.Name, text[max(0, len(text)-maxLogBytes):])
		}
	})
}

func (h *Host) ip(commands ...string) {
	cmd := h.command(context.Background(), "ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")

	if output, err := cmd.CombinedOutput(); err != nil {
		h.network.t.Fatalf("ip %q on %s: %v\n%s", commands, h.Name, err, output)
	}
}
