package process

import (
	"bufio"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// startWithDaemon starts a process that spawns a daemon, and returns the daemon's PID.
func startWithDaemon(t *testing.T, endDaemons bool) (p *Process, daemon int) {
	t.Helper()
	c := command("daemon")
	c.EndDaemons = endDaemons
	return startAndReadPid(t, c)
}

// startAndReadPid starts a process and returns the PID that it prints.
func startAndReadPid(t *testing.T, c Command) (p *Process, daemon int) {
	t.Helper()

	first := make(chan string, 1)
	c.Stdout = func(in io.Reader) {
		r := bufio.NewReader(in)
		line, _ := r.ReadString('\n')
		first <- strings.TrimSpace(line)
		_, _ = io.Copy(io.Discard, r)
	}

	p = start(t, c)
	daemon, err := strconv.Atoi(<-first)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Kill(daemon, unix.SIGKILL) })
	return p, daemon
}

func TestDaemons_ExitWithParent(t *testing.T) {
	other, othersDaemon := startWithDaemon(t, true)
	_, survivor := startWithDaemon(t, false)

	for name, end := range map[string]func(*Process){
		"in order":             (*Process).CloseLifeline,
		"killed":               (*Process).Kill,
		"killed by the system": func(p *Process) { _ = unix.Kill(p.Pid(), unix.SIGKILL) },
		"frozen and then ended": func(p *Process) {
			p.Signal(unix.SIGSTOP)
			p.Kill()
		},
	} {
		p, daemon := startWithDaemon(t, true)
		if !alive(daemon) {
			t.Fatalf("%s: the daemon does not run", name)
		}
		end(p)
		exit(t, p)
		awaitGrandchild(t, daemon) // a killed process takes a moment to exit
	}

	if !alive(othersDaemon) || !alive(survivor) {
		t.Error("the daemon of another process has ended")
	}

	other.Kill()
	exit(t, other)
}

// A worker whose parent was killed must not leave the subprocesses of its program hosts behind.
func TestKillOwnGroup_IncludesDescendants(t *testing.T) {
	p, daemon := startAndReadPid(t, command("orphan"))
	p.CloseLifeline()
	exit(t, p)
	awaitGrandchild(t, daemon)
}

func BenchmarkKillDescendants(b *testing.B) {
	for b.Loop() {
		killDescendants(newDescendantID())
	}
}

func TestDaemons_SearchSkipsEmptyEnvironment(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "/bin/sleep", "100")
	cmd.Env = []string{} // nil would inherit our environment
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Wait() }()
	defer func() { _ = cmd.Process.Kill() }()

	for isStarting(cmd.Process.Pid) { // only briefly true
		<-time.After(time.Millisecond)
	}
	if _, empty := descendantID(cmd.Process.Pid); !empty {
		t.Error("the process has an environment")
	}
}

func TestExited_PrecedesSearchForDaemons(t *testing.T) {
	p, daemon := startWithDaemon(t, true)

	daemons.running.Lock() // as if another search were stuck
	p.Kill()
	<-p.Exited()
	searched := p.HasEnded()
	daemons.running.Unlock()

	if searched || p.Exit().Signal != "killed" {
		t.Errorf("exit = %v, reported after the search: %v", p.Exit(), searched)
	}

	exit(t, p)
	awaitGrandchild(t, daemon)
}
