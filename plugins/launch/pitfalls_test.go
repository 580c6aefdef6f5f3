//go:build unix

package launch

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
)

// waitGone polls until the process has exited. It is not our child, so we cannot wait for it.
func waitGone(t *testing.T, pid int) {
	t.Helper()

	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()

	end := time.After(testTimeout)
	for alive(pid) {
		select {
		case <-tick.C:
		case <-end:
			t.Fatalf("process %d still lives after %v", pid, testTimeout)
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

// waitStopped waits until SIGSTOP has stopped the process.
func waitStopped(t *testing.T, pid int) {
	t.Helper()
	var status unix.WaitStatus
	if _, err := unix.Wait4(pid, &status, unix.WUNTRACED, nil); err != nil || !status.Stopped() {
		t.Fatalf("process %d is not stopped: %v", pid, err)
	}
}

func atoi(t *testing.T, s string) int {
	t.Helper()
	n, err := strconv.Atoi(s)
	if err != nil {
		t.Fatalf("no process id: %q", s)
	}
	return n
}

// startParent starts a process that starts a plugin, which in turn starts another
// process. dir is the plugin's run directory.
func startParent(t *testing.T, base string) (parent *exec.Cmd, pid, grandchild int, dir string) {
	t.Helper()

	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), helperEnv+"=parent", "LAUNCH_TEST_BASE="+base)
	cmd.Stderr = os.Stderr

	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})

	line, err := bufio.NewReader(out).ReadString('\n')
	f := strings.Fields(line)
	if err != nil || len(f) != 3 {
		t.Fatalf("the parent said %q: %v", line, err)
	}
	return cmd, atoi(t, f[0]), atoi(t, f[1]), f[2]
}

func TestKilledParent_PluginExits(t *testing.T) {
	base := shortDir(t)
	parent, pid, grandchild, dir := startParent(t, base)
	if err := parent.Process.Kill(); err != nil {
		t.Fatal(err)
	}

	_ = parent.Wait()
	waitGone(t, pid)
	waitGone(t, grandchild)

	for _, left := range []string{dir, dir + pluginhandshake.LockSuffix} {
		if _, err := os.Stat(left); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the plugin left what its dead parent cannot remove: %s, %v", left, err)
		}
	}
}

func TestKilledParent_RunDirRemoved(t *testing.T) {
	base := shortDir(t)
	parent, pid, _, dir := startParent(t, base)
	if err := errors.Join(unix.Kill(-pid, unix.SIGKILL), parent.Process.Kill()); err != nil {
		t.Fatal(err)
	}

	waitGone(t, pid)
	_ = parent.Wait()
	if err := lockeddir.RemoveAbandoned(base, "", pluginhandshake.LockSuffix); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("the run directory of the dead parent is still there: %v", err)
	}
}

func TestPlugin_ChildrenKilled(t *testing.T) {
	s, _ := spec(t, "grandchild")
	p := start(t, s)
	pid := atoi(t, startWorkerOrFail(t, p).Name)
	p.Close()
	waitGone(t, pid)
}

func TestClose_IgnoresInheritedPipe(t *testing.T) {
	s, _ := spec(t, "escaped")
	p := start(t, s)
	pid := atoi(t, startWorkerOrFail(t, p).Name)
	defer func() { _ = unix.Kill(pid, unix.SIGKILL) }()

	begin := time.Now()
	p.Close()
	if d := time.Since(begin); d > testTimeout {
		t.Fatalf("closing took %v", d)
	}

	if !alive(pid) {
		t.Fatal("the test needs a grandchild that survives")
	}
}

func TestClose_KillsFrozenPlugin(t *testing.T) {
	s, _ := spec(t, "plain")
	p := start(t, s)
	p.Signal(unix.SIGSTOP)
	waitStopped(t, p.Pid())
	begin := time.Now()

	p.Close()
	if d := time.Since(begin); d > testTimeout {
		t.Fatalf("closing took %v", d)
	}
	if e := p.Exit(); e.Signal != "killed" || e.Reason() != process.ReasonSignal {
		t.Fatalf("ended with %+v", e)
	}
}

// The SDK can capture only output written after sdk.Serve is called.
func TestOutput_BeforeHandshake(t *testing.T) {
	s, _ := spec(t, "noise")
	var printed []string
	s.Print = func(lines []string) { printed = append(printed, lines...) }
	p := start(t, s) // re-executes this program, whose main may print first

	p.Close()
	if len(printed) != 2 || printed[0] != "hello from an init function" || !strings.HasSuffix(printed[1], "xxx") {
		t.Errorf("printed %.100q", printed)
	}

	s.Path, _ = os.Executable()
	_, err := Start(t.Context(), s)
	if err == nil || !strings.Contains(err.Error(), "first line of stdout") ||
		!strings.Contains(err.Error(), "hello from an init function") {
		t.Fatalf("got %v", err)
	}
}

func TestOutput_LongLineDoesNotBlock(t *testing.T) {
	s, _ := spec(t, "longline")
	p := start(t, s)
	for range 20 { // more than a pipe holds
		startWorkerOrFail(t, p)
	}

	if err := healthy(t.Context(), p, testTimeout); err != nil {
		t.Fatal(err)
	}
}

func TestOutput_MalformedLogEntries(t *testing.T) {
	s, log := spec(t, "badjson")
	p := start(t, s)
	startWorkerOrFail(t, p)
	p.Close()

	got := log.String()
	if !strings.Contains(got, `[DEBUG] {"@message": 5`) || !strings.Contains(got, "[WARN]  good: n=1") {
		t.Fatalf("logged %s", got)
	}
	if n := len(p.Exit().Stderr); n < 2 {
		t.Fatalf("kept %d lines", n)
	}
}

func TestOutput_Retained(t *testing.T) {
	s, log := spec(t, "prints")
	p := start(t, s)
	startWorkerOrFail(t, p)
	p.Close()

	for _, want := range []string{"on standard output", "on standard error"} {
		if !slices.Contains(p.Exit().Stderr, want) || !strings.Contains(log.String(), want) {
			t.Errorf("%q is missing in %q or the log", want, p.Exit().Stderr)
		}
	}
}

func TestPlugin_FilteredEnvironment(t *testing.T) {
	parent := []string{"PATH=/bin", "AWS_SECRET=x", "LC_ALL=C", "GDASK_TOKEN=x", "GDASK_A__B=1", "GDASK_PLUGIN=comm", "CUDA=0", "FOO=parent", helperEnv + "=env"}
	s, _ := spec(t, "env")
	s.Env = process.Environment(parent, []string{"CUDA", "FOO", helperEnv}, map[string]string{"FOO": "bar"})

	p := start(t, s)
	var env []string
	if err := json.Unmarshal([]byte(startWorkerOrFail(t, p).Name), &env); err != nil {
		t.Fatal(err)
	}

	got := strings.Join(env, " ")
	for _, want := range []string{"PATH=/bin", "LC_ALL=C", "GDASK_A__B=1", "CUDA=0", "FOO=bar"} {
		if !strings.Contains(got, want) {
			t.Errorf("%s is missing from %s", want, got)
		}
	}

	for _, bad := range []string{"AWS_SECRET", "GDASK_TOKEN", "GDASK_PLUGIN=comm", "FOO=parent"} {
		if strings.Contains(got, bad) {
			t.Errorf("%s reached the plugin: %s", bad, got)
		}
	}
}

func TestPlugin_InheritsNoFiles(t *testing.T) {
	if runtime.GOOS != "linux" {
		return // needs /proc
	}

	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	for _, path := range []string{"", exe} {
		s, _ := spec(t, "fds")
		s.Path = path

		p := start(t, s)
		got := startWorkerOrFail(t, p).Name
		if !strings.Contains(got, "0=/dev/null") {
			t.Errorf("standard input is not empty: %s", got)
		}
		if strings.Contains(got, exe) || strings.Contains(got, "/exe") {
			t.Errorf("its own file is still open: %s", got)
		}

		comm, err := os.ReadFile("/proc/" + strconv.Itoa(p.Pid()) + "/comm")
		if err != nil || !strings.HasPrefix(filepath.Base(exe), strings.TrimSpace(string(comm))) {
			t.Errorf("the process is called %q: %v", comm, err)
		}
	}
}

func TestPlugin_SocketInRunDir(t *testing.T) {
	s, _ := spec(t, "plain")
	start(t, s)

	socks, err := filepath.Glob(filepath.Join(s.Dir.Path(), "p*", "plugin-dir*", "plugin*"))
	if err != nil || len(socks) != 1 {
		t.Fatalf("sockets: %v, %v", socks, err)
	}
	if st, err := os.Stat(s.Dir.Path()); err != nil || st.Mode().Perm() != 0o700 {
		t.Fatalf("run directory: %v, %v", st.Mode(), err)
	}
	if rest := len(socks[0]) - len(s.Dir.Path()); rest > process.SocketPathLength {
		t.Fatalf("%s has %d bytes below the run directory, foreseen are %d", socks[0], rest, process.SocketPathLength)
	}
}

func TestCall_OversizedMessage(t *testing.T) {
	s, _ := spec(t, "plain")
	p := start(t, s)
	c := pluginv1.NewPluginClient(p.Conn())
	if _, err := c.Configure(t.Context(), &pluginv1.ConfigureRequest{ConfigJson: make([]byte, 8<<20)}); err != nil {
		t.Errorf("8 MiB: %v", err)
	}
	if _, err := c.Configure(t.Context(), &pluginv1.ConfigureRequest{ConfigJson: make([]byte, 17<<20)}); err == nil {
		t.Error("17 MiB were accepted")
	}
}

func TestPlugin_GracefulSIGTERM(t *testing.T) {
	s, _ := spec(t, "plain")
	p := start(t, s)
	startWorkerOrFail(t, p)
	p.Signal(unix.SIGTERM)
	waitClosed(t, "the end after SIGTERM", p.Done())
	if e := p.Exit(); e.Code != 0 {
		t.Fatalf("ended with %+v", e)
	}
}

func TestPlugin_ShieldedFromInterrupt(t *testing.T) {
	s, _ := spec(t, "plain")
	p := start(t, s)
	pgid, err := unix.Getpgid(p.Pid())
	if err != nil || pgid != p.Pid() || pgid == unix.Getpgrp() {
		t.Fatalf("process group %d of process %d (%v), ours is %d", pgid, p.Pid(), err, unix.Getpgrp())
	}
}

func TestShutdown_ReportsWorkerExitsFirst(t *testing.T) {
	s, _ := spec(t, "plain")
	p := start(t, s)
	startWorkerOrFail(t, p)

	stream, err := workerv1.NewWorkerClient(p.Conn()).Watch(t.Context(), &workerv1.WatchRequest{})
	if err != nil {
		t.Fatal(err)
	}

	var states []string
	for len(states) < 2 {
		ev, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		states = append(states, ev.GetWorker().GetState().String())
	}

	if _, err := pluginv1.NewPluginClient(p.Conn()).Shutdown(t.Context(), &pluginv1.ShutdownRequest{GraceMs: 1000}); err != nil {
		t.Fatal(err)
	}

	ev, err := stream.Recv()
	if err != nil || ev.Worker.State != workerv1.WorkerState_WORKER_STATE_EXITED {
		t.Fatalf("after %v: %v, %v", states, ev, err)
	}
	waitClosed(t, "the end without a hang-up", p.Done())
}

func TestPlugin_CrashLeaksNothing(t *testing.T) {
	s, _ := spec(t, "plain")
	before := openFiles(t)

	for range 12 { // goleak in TestMain counts the goroutines
		p := start(t, s)
		_ = unix.Kill(p.Pid(), unix.SIGKILL)
		waitClosed(t, "the crash", p.Done())
		p.Close()
	}
	if after := openFiles(t); after > before+2 {
		t.Fatalf("%d open files before, %d after", before, after)
	}
	if entries, _ := os.ReadDir(s.Dir.Path()); len(entries) != 0 {
		t.Fatalf("left %v behind", entries)
	}
}

func openFiles(t *testing.T) int {
	t.Helper()
	directory, err := os.Open("/dev/fd")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = directory.Close() }()

	entries, err := directory.Readdirnames(0) // on macOS, os.ReadDir fails at the runtime's kqueue
	if err != nil {
		t.Fatal(err)
	}
	return len(entries)
}

func TestStart_Concurrent(t *testing.T) {
	s, _ := spec(t, "plain")
	got := make(chan error, 4)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	for range cap(got) {
		go func() {
			p, err := Start(ctx, s)
			if err == nil {
				p.Close()
			}
			got <- err
		}()
	}

	for range cap(got) {
		if err := <-got; err != nil {
			t.Error(err)
		}
	}
}
