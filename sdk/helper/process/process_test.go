//go:build unix

package process

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/internal/childexit"
)

// testTimeout bounds every wait in these tests.
const testTimeout = 20 * time.Second

// command returns a Command that runs this test binary in the given child mode.
func command(mode string) Command {
	return Command{Name: "the child", Env: append(os.Environ(), modeEnv+"="+mode), Logger: hclog.NewNullLogger()}
}

func start(t *testing.T, c Command) *Process {
	t.Helper()

	p, err := Start(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Kill()
		<-p.Done()
	})
	return p
}

// exit waits for the process to exit.
func exit(t *testing.T, p *Process) Exit {
	t.Helper()

	select {
	case <-p.Done():
		return p.Exit()
	case <-time.After(testTimeout):
		t.Fatal("the process does not end")
		return Exit{}
	}
}

// shortDir returns a private directory with a short path.
func shortDir(t *testing.T) string {
	t.Helper()

	dir, err := os.MkdirTemp("/tmp", "gp") //nolint:usetesting // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func TestOutput_LoggedAndTailKept(t *testing.T) {
	var log bytes.Buffer
	c := command("prints")
	c.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Trace, Output: &log, DisableTime: true})

	e := exit(t, start(t, c))
	want := []string{"out 0", "err 0", "out 1", "err 1", "out 2", "err 2", "[WARN] an entry n=1"}
	if !slices.Equal(e.Stderr, want) {
		t.Errorf("kept %q, want %q in this order", e.Stderr, want)
	}
	if got := log.String(); !strings.Contains(got, "[DEBUG] out 1\n[DEBUG] err 1\n") ||
		!strings.Contains(got, "[WARN]  an entry: n=1") {
		t.Errorf("logged %s", got)
	}
	if e.Code != 3 || e.Reason() != ReasonExit || e.MaxRSS == 0 {
		t.Errorf("ended with %+v", e)
	}
	if e := exit(t, start(t, command("panics"))); !e.Panicked || e.Reason() != ReasonPanic {
		t.Errorf("a panic is reported as %+v", e)
	}
}

func TestProcess_Stdin(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}

	p := start(t, Command{Name: "cat", Path: "/bin/cat", Stdin: r, Logger: hclog.NewNullLogger()})
	_, err = w.WriteString("hello\n")
	if err = errors.Join(err, r.Close(), w.Close()); err != nil {
		t.Fatal(err)
	}
	if e := exit(t, p); e.Code != 0 || !slices.Equal(e.Stderr, []string{"hello"}) {
		t.Errorf("got %+v", e)
	}
}

func TestStart_FileLimitAdvice(t *testing.T) {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}

	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: limit.Max}); err != nil {
		t.Fatal(err)
	}

	_, err := Start(command("waits"))
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if !errors.Is(err, unix.EMFILE) || !strings.Contains(err.Error(), "ulimit -n") {
		t.Errorf("got %v", err)
	}
}

func TestProcess_OOMKill(t *testing.T) {
	defer func(before func() []string) { childexit.OOMCounters = before }(childexit.OOMCounters)

	path := filepath.Join(t.TempDir(), "vmstat")
	paths := []string{filepath.Join(t.TempDir(), "memory.events"), path}
	childexit.OOMCounters = func() []string { return paths }

	count := func(kills string) {
		if err := os.WriteFile(path, []byte("pgfault 7\noom_kill "+kills+"\nnuma_hit 8\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for name, tt := range map[string]struct {
		kills string // final OOM kill count; starts at 9
		kill  func(*Process)
		want  bool
	}{
		"by the system":     {"10", func(p *Process) { _ = unix.Kill(p.Pid(), unix.SIGKILL) }, true},
		"by somebody else":  {"9", func(p *Process) { _ = unix.Kill(p.Pid(), unix.SIGKILL) }, false},
		"by this process":   {"10", (*Process).Kill, false},
		"by another signal": {"10", func(p *Process) { _ = unix.Kill(p.Pid(), unix.SIGABRT) }, false},
	} {
		count("9")
		p := start(t, command("waits"))
		count(tt.kills)
		tt.kill(p)
		if e := exit(t, p); e.OutOfMemory(0) != tt.want {
			t.Errorf("%s: ended with %+v", name, e)
		}
	}
}

func TestProcess_ExitsWithLifeline(t *testing.T) {
	p := start(t, command("waits"))
	p.CloseLifeline()
	p.CloseLifeline()
	if e := exit(t, p); e.Code != 0 {
		t.Errorf("ended with %+v", e)
	}
	p.Signal(unix.SIGTERM) // no-op after exit
}

func TestProcess_FrozenKilledWithChildren(t *testing.T) {
	for _, withoutTerminal := range []bool{false, true} {
		c := command("grandchild")
		c.WithoutTerminal = withoutTerminal

		first := make(chan string, 1)
		c.Stdout = func(in io.Reader) {
			r := bufio.NewReader(in)
			line, _ := r.ReadString('\n')
			first <- strings.TrimSpace(line)
			_, _ = io.Copy(io.Discard, r)
		}

		p := start(t, c)
		grandchild, err := strconv.Atoi(<-first)
		if err != nil {
			t.Fatal(err)
		}
		if session, err := unix.Getsid(grandchild); err != nil || (session == p.Pid()) != withoutTerminal {
			t.Errorf("without a terminal: %v; its child is in the session %d, %v", withoutTerminal, session, err)
		}

		p.Signal(unix.SIGSTOP)
		p.Kill()
		if e := exit(t, p); e.Signal != "killed" || e.Code != -1 {
			t.Errorf("ended with %+v", e)
		}
		awaitGrandchild(t, grandchild)
	}
}

// awaitGrandchild waits for a process to exit. It polls, since the process is not our child.
func awaitGrandchild(t *testing.T, pid int) {
	t.Helper()

	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()

	end := time.After(testTimeout)
	for alive(pid) {
		select {
		case <-tick.C:
		case <-end:
			t.Fatalf("process %d, which the killed one had started, still runs", pid)
		}
	}
}

// alive reports whether the process is running.
func alive(pid int) bool {
	if unix.Kill(pid, 0) != nil {
		return false
	}
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	return err != nil || !strings.Contains(string(stat), ") Z ")
}

// script writes an executable that prints text.
func script(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte("#!/bin/sh\necho "+text+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
}

// A user with write access to the directory can swap the file between verification and exec.
func TestStart_RunsChecksummedFile(t *testing.T) {
	dir := t.TempDir()
	good, bad := filepath.Join(dir, "good"), filepath.Join(dir, "bad")
	script(t, good, "the checked file")
	script(t, bad, "the other file")

	sum, err := Checksum(good)
	if err != nil {
		t.Fatal(err)
	}

	c := command("")
	c.Path = good
	c.Checksum = sum

	exe, err := openExecutable(c)
	if err != nil {
		t.Fatal(err)
	}
	defer exe.close()

	c.Path = bad
	if _, err := Start(c); !errors.Is(err, ErrChecksum) || !strings.Contains(err.Error(), "start the child: ") {
		t.Errorf("the other file: %v", err)
	}

	if runtime.GOOS != "linux" {
		return // other platforms execute by path
	}

	if err := os.Rename(bad, good); err != nil {
		t.Fatal(err)
	}

	p, err := c.execute(exe)
	if err != nil {
		t.Fatal(err)
	}
	if got := exit(t, p).Stderr; !slices.Equal(got, []string{"the checked file"}) {
		t.Errorf("what ran says %q, want %q", got, "the checked file")
	}
}

func TestStart_ReusesOpenFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "program")
	script(t, path, "the open file")

	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	if runtime.GOOS == "linux" { // other platforms execute by path
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}

	c := command("")
	c.File = f

	for range 2 {
		if got := exit(t, start(t, c)).Stderr; !slices.Equal(got, []string{"the open file"}) {
			t.Errorf("what ran says %q", got)
		}
	}
}

// A concurrently forked child briefly holds our open files, even the close-on-exec ones.
func TestStart_RetriesBusyExecutable(t *testing.T) {
	path := filepath.Join(t.TempDir(), "program")
	script(t, path, "ready")

	w, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}

	var closing sync.WaitGroup
	closing.Add(1)

	time.AfterFunc(30*time.Millisecond, func() {
		defer closing.Done()
		_ = w.Close()
	})

	defer closing.Wait()

	c := command("")
	c.Path = path
	if got := exit(t, start(t, c)).Stderr; !slices.Equal(got, []string{"ready"}) {
		t.Errorf("what ran says %q", got)
	}
}

func TestOutput_SeparatedFromLogs(t *testing.T) {
	var log bytes.Buffer
	var printed []string
	c := command("prints")
	c.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Trace, Output: &log, DisableTime: true})
	c.Print = func(lines []string) { printed = append(printed, lines...) }

	exit(t, start(t, c))
	if want := []string{"out 0", "err 0", "out 1", "err 1", "out 2", "err 2"}; !slices.Equal(printed, want) {
		t.Errorf("printed %q, want %q", printed, want)
	}
	if got := log.String(); got != "[WARN]  an entry: n=1\n" {
		t.Errorf("logged %s", got)
	}
}

func TestOutput_SplitsLongLines(t *testing.T) {
	var printed []string
	o := &output{logger: hclog.NewNullLogger(), print: func(lines []string) { printed = append(printed, lines...) }}
	almost := strings.Repeat("a", maxLine-1)
	o.read(strings.NewReader(strings.Repeat("a", maxLine) + strings.Repeat("b", 10) + "\n\n" + almost + "€c\n" + almost + "a\r\nlast"))
	if want := []string{strings.Repeat("a", maxLine), strings.Repeat("b", 10), "", almost + "€", "c", almost + "a", "last"}; !slices.Equal(printed, want) {
		t.Errorf("printed %.100q", printed)
	}
}

func TestOutput_LogLikeText(t *testing.T) {
	lines := []string{"plain", "[INFO] bracket", `{"@timestamp": "now", "message": "ecs"}`, "panic: only text", "after"}
	for logsText, want := range map[bool][]string{false: lines, true: {lines[0], lines[2]}} {
		var log bytes.Buffer
		var printed []string
		e := exit(t, start(t, Command{
			Path:     "/bin/sh",
			Args:     []string{"-c", `printf %s "$0"; exit 1`, strings.Join(lines, "\n")},
			LogsText: logsText,
			Logger:   hclog.New(&hclog.LoggerOptions{Output: &log}),
			Print:    func(lines []string) { printed = append(printed, lines...) },
		}))
		if !slices.Equal(printed, want) || strings.Contains(log.String(), "[INFO]  bracket") != logsText ||
			e.Panicked != logsText {
			t.Errorf("LogsText %v: printed %q, logged %q, Panicked %v", logsText, printed, log.String(), e.Panicked)
		}
	}
}

func TestAwaitOutput_WaitsUntilHandled(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}

	p := NewOutputPipe(r)
	p.AwaitRead(testTimeout) // no output yet

	lines := make(chan string, 10)
	proceed := make(chan struct{})
	o := &output{logger: hclog.NewNullLogger(), print: func(all []string) {
		lines <- all[0]
		<-proceed
	}}

	var reading sync.WaitGroup
	reading.Go(func() { o.read(p) })

	for i := range 1000 {
		if _, err := w.WriteString("a line\n"); err != nil {
			t.Fatal(err)
		}

		awaited := make(chan struct{})
		go func() {
			p.AwaitRead(testTimeout)
			close(awaited)
		}()

		<-lines
		select {
		case <-awaited:
			t.Fatalf("line %d: it does not wait until the line is handled", i)
		default:
		}

		proceed <- struct{}{}
		<-awaited
	}

	if _, err := w.WriteString("a line\n"); err != nil {
		t.Fatal(err)
	}

	p.AwaitRead(time.Millisecond) // times out
	<-lines
	close(proceed)
	_, _ = w.WriteString("the begin of a line")
	p.AwaitRead(testTimeout) // a partial line counts as handled
	_ = w.Close()
	reading.Wait()
	p.AwaitRead(testTimeout)
	_ = r.Close()
}

// On a busy machine, the deadline can pass before a process's last lines have been read.
func TestOutput_DrainedAfterDeadline(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = r.Close(), w.Close() }()

	_, _ = w.WriteString("panic: the cause\nlast line\n") // the pipe stays open
	if err := r.SetReadDeadline(time.Now().Add(-time.Second)); err != nil {
		t.Fatal(err)
	}

	o := &output{logger: hclog.NewNullLogger()}
	o.read(NewOutputPipe(r))
	if got := o.tail(); !slices.Equal(got, []string{"panic: the cause", "last line"}) {
		t.Errorf("got %q", got)
	}
}

func BenchmarkAwaitOutput(b *testing.B) {
	r, w, err := os.Pipe()
	if err != nil {
		b.Fatal(err)
	}
	defer r.Close()
	defer w.Close()

	p := NewOutputPipe(r)
	for b.Loop() {
		p.AwaitRead(time.Second)
	}
}

// Wrapper scripts locate other programs relative to their own path.
func TestStart_ScriptSeesOwnPath(t *testing.T) {
	path := filepath.Join(t.TempDir(), "wrapper")
	if err := os.WriteFile(path, []byte("#!/bin/sh\necho \"$0\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	said := make(chan string, 1)
	start(t, Command{Name: "a wrapper", Path: path, CheckAccess: true, Logger: hclog.NewNullLogger(), Stdout: func(r io.Reader) {
		text, _ := io.ReadAll(r)
		said <- string(text)
	}})
	if got := <-said; got != path+"\n" {
		t.Errorf("$0 is %q, want %s", got, path)
	}
}
