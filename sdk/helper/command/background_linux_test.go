package command

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// afterExit waits until the command has been reaped.
const afterExit = "while kill -0 $$ 2>/dev/null; do :; done; "

func TestRun_AwaitsBackgroundProcesses(t *testing.T) {
	r := newRunner(t)
	for _, script := range []string{
		"echo late > >(" + afterExit + "sort | cat)",
		"(" + afterExit + "echo late) &",
		"set -m; (" + afterExit + "echo late) &",
	} {
		if got := outcome(t, r, bash(script)); got != "late\n|" {
			t.Errorf("%s: got %q", script, got)
		}
	}
}

func TestRun_KillsBackgroundProcesses(t *testing.T) {
	const asleep = `until grep -q '(sleep) S' /proc/$!/stat; do :; done`
	const childAsleep = `until grep -qs "(sleep) S $! " /proc/[0-9]*/stat; do :; done`

	server, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = server.Close() }()
	connection := "/dev/tcp/" + strings.Replace(server.Addr().String(), ":", "/", 1)

	for name, c := range map[string]struct {
		script, killed, status string
		announced              bool
	}{
		"idle helper":      {"sleep 1000 & " + asleep, "(sleep)", "", false},
		"stalled filter":   {"echo > >(exec sleep 1000); " + asleep, "(sleep)", "unfinished", true},
		"stalled download": {"sleep 1000 <" + connection + " & " + asleep, "(sleep)", "unfinished", true},
		"watchdog":         {"(sleep 1000; kill $$) & " + childAsleep, "(bash, sleep)", "", true},
		"monitor":          {"while echo >&2; do sleep 1000; done & " + childAsleep, "(bash, sleep)", "", true},
		"always busy":      {"while :; do :; done &", "(bash)", "unfinished", true},
		"failed command":   {"while :; do :; done & exit 3", "(bash)", "exit code 3", false},
	} {
		r := newRunner(t)
		r.interval = time.Microsecond

		var stdout, stderr bytes.Buffer
		cmd := newCommand(bash("printf $$; "+c.script), &stdout, &stderr)
		status := ""
		if e, ok := errors.AsType[*Error](r.Run(t.Context(), cmd)); ok {
			status = e.Status
		}

		session, _ := strconv.Atoi(stdout.String())
		if status != c.status || isRunning(session) || !strings.Contains(cmd.Report.Warning, c.killed) {
			t.Errorf("%s: status %q, warning %q, members %v", name, status, cmd.Report.Warning, listMembers(session))
		}
		if text := stderr.String(); !strings.Contains(text, c.killed) || strings.Contains(text, "waiting") != c.announced {
			t.Errorf("%s: stderr %q", name, text)
		}
	}
}

func TestRun_FilterOutlivesIdleHelper(t *testing.T) {
	r := newRunner(t)
	r.interval = 50 * time.Millisecond

	got := outcome(t, r, bash("exec > >(sort); echo b; echo a; sleep 1000 &"))
	if !strings.HasPrefix(got, "a\nb\n|") || !strings.Contains(got, "the command (sleep)") {
		t.Errorf("got %q", got)
	}
}

func TestRun_MonitorWithinTimeLimit(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
	defer cancel()

	cmd := newCommand(shell("while echo; do sleep 1000; done &"), io.Discard, io.Discard)
	if err := newRunner(t).Run(ctx, cmd); err != nil || cmd.Report.Warning == "" {
		t.Errorf("got %v with the warning %q", err, cmd.Report.Warning)
	}
}

func TestIsBusy_Thresholds(t *testing.T) {
	before := map[int]member{1: {cpuTime: time.Second, written: busyBytes}}
	for after, want := range map[member]bool{
		{cpuTime: 1010 * time.Millisecond, written: busyBytes}:                false,
		{cpuTime: 2 * time.Second, written: busyBytes}:                        true,
		{cpuTime: time.Second, written: busyBytes + 1}:                        false,
		{cpuTime: time.Second, written: 2 * busyBytes}:                        true,
		{cpuTime: time.Second, written: busyBytes + 1, inputPipe: "pipe:[1]"}: true,
	} {
		if isBusy(before, map[int]member{1: after}, backgroundInterval) != want {
			t.Errorf("%+v: want %v", after, want)
		}
	}
}

func TestRun_PeakMemory(t *testing.T) {
	var own unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &own)
	large := int(own.Maxrss)*1280 + MinExactMemory

	for size, want := range map[int]int{1: 0, large: large} {
		cmd := newCommand(shell("dd if=/dev/zero of=/dev/null count=1 bs="+strconv.Itoa(size)), io.Discard, io.Discard)
		err := newRunner(t).Run(t.Context(), cmd)
		if got := int(cmd.Report.PeakMemory); err != nil || got < want*9/10 || got > max(want*3/2, MinExactMemory) {
			t.Errorf("a buffer of %d bytes: got %d, %v", size, got, err)
		}
	}
}

func TestPeakMemory_UpperBound(t *testing.T) {
	if got := peakMemory(&unix.Rusage{Maxrss: 1000}); got != 1000<<10 {
		t.Errorf("got %d", got)
	}
}
