//go:build unix

package command

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

func newRunner(tb testing.TB) *Runner {
	tb.Helper()
	r := &Runner{}
	tb.Cleanup(r.Close)
	return r
}

func shell(script string) Spec { return Spec{Args: []string{"sh", "-c", script}} }

func bash(script string) Spec { return Spec{Args: []string{"bash", "-c", script}} }

func newCommand(spec Spec, stdout, stderr io.Writer) *Command {
	return &Command{Spec: spec, Environment: []string{"PATH=bin:" + os.Getenv("PATH")}, Out: stdout, Err: stderr}
}

// outcome runs a command, and returns its stdout, stderr and error, separated by |.
func outcome(t *testing.T, r *Runner, spec Spec) string {
	var stdout, stderr bytes.Buffer
	err := r.Run(t.Context(), newCommand(spec, &stdout, &stderr))
	text := stdout.String() + "|" + stderr.String()
	if e, ok := errors.AsType[*Error](err); ok {
		return fmt.Sprintf("%s|%d %v", text, e.ExitCode, e)
	} else if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestRun_Outcomes(t *testing.T) {
	r := newRunner(t)
	dir := t.TempDir()
	if err := os.Mkdir(dir+"/bin", 0o700); err != nil {
		t.Fatal(err)
	}

	for name, text := range map[string]string{
		"bare":    "echo bare $1",
		"crlf":    "#!/bin/sh\r\n",
		"foreign": "\x7fELF\x00\x00",
		"data":    "text",
	} {
		mode := map[bool]os.FileMode{true: 0o600, false: 0o700}[name == "data"]
		if err := os.WriteFile(filepath.Join(dir, "bin", name), []byte(text), mode); err != nil {
			t.Fatal(err)
		}
	}

	args := func(args ...string) Spec { return Spec{Args: args} }
	redirect := func(script, stdin, stdout, stderr string) Spec {
		return Spec{Args: shell(script).Args, Stdin: stdin, Stdout: stdout, Stderr: stderr}
	}

	for _, c := range []struct {
		spec Spec
		want string
	}{
		{args("printf", "%s,", "a b", "$(x)", "\xff", ""), "a b,$(x),\xff,,|"},
		{shell(`cat; echo out; printf 'a\n b \n\n' >&2; exit 3`), "out\n|a\n b \n\n|3 exit code 3: b"},
		{shell("kill -USR1 $$"), fmt.Sprintf("||%d signal USR1", 128+int(unix.SIGUSR1))},
		{args("bare", "x"), "bare x\n|"},
		{args("bin/bare", "y"), "bare y\n|"},
		{args("absent"), "||127 cannot start: absent: command not found in PATH"},
		{args("./absent"), "||127 cannot start: ./absent: no such file or directory"},
		{args("data"), "||126 cannot start: data: permission denied"},
		{args("foreign"), "||126 cannot start: bin/foreign: exec format error"},
		{args("crlf"), "||127 cannot start: bin/crlf: its interpreter: no such file or directory; check its #! line, which must not end in CRLF"},
		{args("echo", "a\x00b"), "||126 cannot start: an argument contains a NUL byte, which programs cannot receive"},
		{args(), "||126 cannot start: the command is empty; the first argument must name a program"},
		{
			Spec{Args: []string{"true"}, Dir: dir + "/absent", Stdout: "f"},
			"||127 cannot start: directory " + dir + "/absent: no such file or directory",
		},
		{redirect("cat", "absent", "", ""), "||127 cannot start: stdin absent: no such file or directory"},
		{redirect("cat", "bin", "", ""), "||126 cannot start: stdin bin: is a directory"},
		{redirect("cat", "bin/data", "./bin/data", ""), "||126 cannot start: stdout ./bin/data: is also stdin, and would be emptied before it is read"},
		{redirect("cat; echo e >&2", "bin/data", "", "/dev/null"), "text|"},
		{redirect("echo 1; echo 2 >&2; echo 3; exit 1", "", "a/b/log", "a/b/../b/log"), "||1 exit code 1: 3"},
		{args("cat", "a/b/log"), "1\n2\n3\n|"},
		{redirect("echo 4 >&2; cat a/b/log", "", "", "a/b/log"), "4\n|"},
		{redirect("echo e >&2", "", "", "/dev/stdout"), "e\n|"},
	} {
		if c.spec.Dir == "" {
			c.spec.Dir = dir
		}
		if got := outcome(t, r, c.spec); got != c.want {
			t.Errorf("%+v: got %q, want %q", c.spec, got, c.want)
		}
	}
}

func TestRun_LargeOutput(t *testing.T) {
	defer func(open func(int) (int, error)) { openPidfd = open }(openPidfd)

	for range 2 {
		if got := outcome(t, newRunner(t), shell("head -c 300000 /dev/zero >&2; head -c 700001 /dev/zero")); len(got) != 1000002 || got[700001] != '|' {
			t.Errorf("got %d bytes", len(got))
		}
		openPidfd = func(int) (int, error) { return -1, unix.ENOSYS }
	}
}

func TestLastLine(t *testing.T) {
	for want, chunks := range map[string][]string{
		"":                               {" \n"},
		"split line":                     {"first\nsplit ", "line\n"},
		"100%":                           {"10%\r100%\r\n"},
		"caf\uFFFD":                      {"caf\xe9\n"},
		strings.Repeat("é", 148) + "...": {strings.Repeat("é", 1000)},
		"before blank lines":             append([]string{"before blank lines" + strings.Repeat("\n", 9000)}, strings.Split(strings.Repeat("\n", 20000), "")...),
	} {
		var end tail
		for _, chunk := range chunks {
			end.add([]byte(chunk))
		}
		if got := end.lastLine(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// onWrite calls a function with each write.
type onWrite func(text string)

func (f onWrite) Write(p []byte) (int, error) {
	f(strings.TrimSpace(string(p)))
	return len(p), nil
}

func isRunning(session int) bool { return len(listMembers(session)) > 0 }

func TestRun_Cancellation(t *testing.T) {
	const loop = "while :; do sleep 0.05; done"
	for name, c := range map[string]struct {
		script, want string
		grace        time.Duration
	}{
		"exit code 0":            {`trap 'echo clean; exit 0' TERM; echo $$; ` + loop, "clean", time.Hour},
		"child outlives a shell": {`(trap 'sleep 0.2; echo clean; exit' TERM; echo $$; ` + loop + `) & wait`, "clean", time.Hour},
		"another group":          {`exec bash -c 'set -m; (trap "echo clean; exit" TERM; echo $$; ` + loop + `) & wait'`, "clean", time.Hour},
		"after its exit":         {`(while kill -0 $$; do :; done; echo $$; ` + loop + `) &`, "", time.Hour},
		"stopped":                {`(kill -STOP $$; echo $$) & ` + loop, "", time.Hour},
		"ignored":                {`trap '' TERM; echo $$; ` + loop, "", time.Millisecond},
		"ignored by a child":     {`(trap '' TERM; echo $$; ` + loop + `) & wait`, "", 50 * time.Millisecond},
	} {
		r := newRunner(t)
		group := 0
		last := ""
		r.killDelay = c.grace

		ctx, cancel := context.WithCancel(t.Context())
		err := r.Run(ctx, newCommand(shell(c.script), onWrite(func(text string) {
			last = text
			if group == 0 {
				group, _ = strconv.Atoi(text)
				last = ""
				cancel()
			}
		}), io.Discard))

		cancel()
		if !errors.Is(err, context.Canceled) || last != c.want || isRunning(group) {
			t.Errorf("%s: got %v after %q; the group is running: %v", name, err, last, isRunning(group))
		}
	}
}

func TestRun_KilledWithParent(t *testing.T) {
	if os.Getenv("COMMAND_TEST_CHILD") != "" {
		r := newRunner(t)
		outcome(t, r, shell("true")) // leaves a free line in the guard's table
		script := "sleep 1000 & echo $$; wait"
		if len(procfs.PIDs()) > 0 { // the guard finds other groups only in /proc
			script = "sleep 1000 & set -m; " + script
		}
		_ = r.Run(t.Context(), newCommand(bash(script), os.Stdout, os.Stderr))
		return
	}

	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "COMMAND_TEST_CHILD=1")
	stdout, _ := child.StdoutPipe()
	group := 0

	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Fscan(stdout, &group); err != nil || !isRunning(group) {
		t.Fatalf("group %d is not running: %v", group, err)
	}

	_ = child.Process.Kill()
	_ = child.Wait()

	for end := time.Now().Add(time.Minute); isRunning(group); <-time.After(10 * time.Millisecond) {
		if time.Now().After(end) {
			_ = unix.Kill(-group, unix.SIGKILL)
			t.Fatal("the command's child survived")
		}
	}
}

func cpuTime() (total time.Duration) {
	for _, who := range []int{unix.RUSAGE_SELF, unix.RUSAGE_CHILDREN} {
		var u unix.Rusage
		_ = unix.Getrusage(who, &u)
		total += time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	return total
}

// BenchmarkTrue compares the CPU time for running true, including that of true itself, with xargs.
func BenchmarkTrue(b *testing.B) {
	r := newRunner(b)
	environments := &Environments{}
	start := cpuTime()

	for b.Loop() {
		c := &Command{Args: []string{"true", "x"}, Out: io.Discard, Err: io.Discard}
		_ = environments.Apply(c, nil, 1)
		if err := r.Run(context.Background(), c); err != nil {
			b.Fatal(err)
		}
	}

	own := cpuTime() - start
	xargs := exec.CommandContext(b.Context(), "xargs", "-n1", "true")
	xargs.Stdin = strings.NewReader(strings.Repeat("x\n", b.N))

	if err := xargs.Run(); err != nil {
		b.Fatal(err)
	}

	b.ReportMetric(float64(own)/float64(b.N), "cpu-ns/op")
	b.ReportMetric(float64(own)/float64(cpuTime()-start-own), "cpu/xargs")
}
