package command

import (
	"bytes"
	"context"
	"errors"
	"io"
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
	for name, c := range map[string]struct {
		script, killed, status string
		announced              bool
	}{
		"idle helper":    {"sleep 1000 & " + asleep, "(sleep)", "", false},
		"stalled filter": {"echo > >(exec sleep 1000); " + asleep, "(sleep)", "unfinished", true},
		"always busy":    {"while :; do :; done &", "(bash)", "unfinished", true},
		"failed command": {"while :; do :; done & exit 3", "(bash)", "exit code 3", false},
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

func TestRun_IdleHelperWithinTimeLimit(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	defer cancel()

	cmd := newCommand(shell("sleep 1000 &"), io.Discard, io.Discard)
	if err := newRunner(t).Run(ctx, cmd); err != nil || cmd.Report.Warning == "" {
		t.Errorf("got %v with the warning %q", err, cmd.Report.Warning)
	}
}

func TestActivity_Thresholds(t *testing.T) {
	before := map[int]member{1: {cpuTime: time.Second, written: busyBytes}}
	for after, want := range map[member][2]bool{
		{cpuTime: 1010 * time.Millisecond, written: busyBytes}:                {false, false},
		{cpuTime: 2 * time.Second, written: busyBytes}:                        {true, false},
		{cpuTime: time.Second, written: busyBytes + 1}:                        {false, true},
		{cpuTime: time.Second, written: 2 * busyBytes}:                        {true, true},
		{cpuTime: time.Second, written: busyBytes + 1, inputPipe: "pipe:[1]"}: {true, true},
	} {
		busy, wrote := activity(before, map[int]member{1: after}, backgroundInterval)
		if [2]bool{busy, wrote} != want {
			t.Errorf("%+v: busy %v, wrote %v", after, busy, wrote)
		}
	}
}

func TestRun_PeakMemory(t *testing.T) {
	var own unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &own)
	large := int(own.Maxrss)*1280 + 16<<20

	for size, want := range map[int]int{1: 0, large: large} {
		cmd := newCommand(shell("dd if=/dev/zero of=/dev/null count=1 bs="+strconv.Itoa(size)), io.Discard, io.Discard)
		err := newRunner(t).Run(t.Context(), cmd)
		if got := int(cmd.Report.PeakMemory); err != nil || got < want*9/10 || got > want*3/2 {
			t.Errorf("a buffer of %d bytes: got %d, %v", size, got, err)
		}
	}
}
