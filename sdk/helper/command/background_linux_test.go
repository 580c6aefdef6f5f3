package command

import (
	"bytes"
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

// withGrace returns a Bash script that has the given grace period, in a directory of its own.
func withGrace(t *testing.T, grace, script string) Spec {
	spec := bash(script)
	spec.Dir = t.TempDir()
	spec.Env = map[string]string{GracePeriodEnv: grace}
	return spec
}

func TestRun_StopsAllButReaders(t *testing.T) {
	const slowly = "sleep 1; " // outlasts the grace period
	for name, c := range map[string]struct{ script, stdout, killed string }{
		"idle filter":            {"echo a > >(" + slowly + "cat)", "a\n", ""},
		"chain of filters":       {"exec > >(cat | (" + slowly + "sort)); echo b; echo a", "a\nb\n", ""},
		"child of a filter":      {"echo a > >(cat; sleep 1 </dev/null && echo b)", "a\nb\n", ""},
		"reader of a FIFO":       {"mkfifo f; (exec 3<f; " + slowly + "cat <&3) & echo a >f", "a\n", ""},
		"idle helper":            {"sleep 1000 &", "", "(sleep)"},
		"busy monitor":           {"while :; do echo >log; done &", "", "(bash)"},
		"watchdog":               {"(sleep 1000; echo fired) &", "", "(bash, sleep)"},
		"helper holds a pipe":    {"exec > >(sort); echo b; echo a; sleep 1000 &", "a\nb\n", "(sleep)"},
		"monitor feeds a filter": {"(echo a; exec sleep 1000) | sort | (cat; " + slowly + "echo b) &", "a\nb\n", "(sleep)"},
		"filter is a child":      {"sleep 1000 > >(cat; echo a) &", "a\n", "(sleep)"},
		"pipe from a child":      {"(echo a; x=$(sleep 1000); echo b) | sort &", "a\n", "(bash, sleep)"},
		"pipe to itself":         {"mkfifo f; sleep 1000 3<>f 4<f &", "", "(sleep)"},
		"stopped":                {"(sh -c 'kill -STOP $PPID'; echo a) &", "", "(bash)"},
		"ignores SIGTERM":        {"trap '' TERM; sleep 1000 | wc -c &", "0\n", "(sleep)"},
		"cleans up":              {"(trap '" + slowly + "echo $?; exit' TERM; while :; do :; done) &", "0\n", "(bash)"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRunner(t)
			r.killDelay = 3 * time.Second

			var stdout, stderr bytes.Buffer
			cmd := newCommand(withGrace(t, "0.5s", c.script), &stdout, &stderr)
			err := r.Run(t.Context(), cmd)

			warning := cmd.Report.Warning
			if err != nil || stdout.String() != c.stdout || !strings.Contains(warning, c.killed) || (warning == "") != (c.killed == "") {
				t.Errorf("got %v, stdout %q and the warning %q", err, &stdout, warning)
			}
			if !strings.Contains(stderr.String(), warning) {
				t.Errorf("stderr is %q", &stderr)
			}
		})
	}
}

func TestRun_KilledLeftoverFailsWithoutGracePeriod(t *testing.T) {
	t.Parallel()

	if got := outcome(t, newRunner(t), bash("sleep 1000 &")); !strings.Contains(got, "|1 unfinished: ") {
		t.Errorf("got %q", got)
	}
}

func TestRun_LeftoversKeepExitCode(t *testing.T) {
	err := newRunner(t).Run(t.Context(), newCommand(withGrace(t, "0", "sleep 1000 & exit 3"), io.Discard, io.Discard))
	if e, ok := errors.AsType[*Error](err); !ok || e.ExitCode != 3 {
		t.Errorf("got %v", err)
	}
}

func TestRun_InvalidGracePeriod(t *testing.T) {
	if got := outcome(t, newRunner(t), withGrace(t, "soon", "echo ran")); !strings.HasPrefix(got, "||126 cannot start: "+GracePeriodEnv) {
		t.Errorf("got %q", got)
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
