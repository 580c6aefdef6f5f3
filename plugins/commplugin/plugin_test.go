//go:build unix

package commplugin

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

// program simulates a program that uses the plugin.
type program struct {
	*Plugin
	transport *pluginsocket.Transport
}

func newProgram(t *testing.T, dir string, config map[string]any) *program {
	t.Helper()
	plugin := newPlugin(dir, config)
	p := &program{plugin, pluginsocket.NewTransport("mine", plugin.Connect)}
	t.Cleanup(func() { p.close(t) })
	return p
}

func (p *program) close(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()

	if err := p.Close(ctx); err != nil {
		t.Error(err)
	}
}

// pid returns the ID of the plugin process that currently serves the program.
func (p *program) pid(t *testing.T) int {
	t.Helper()

	if _, err := p.transport.Resolve(t.Context(), "127.0.0.1:1"); err != nil {
		t.Fatal(err)
	}

	info, err := pluginsocket.Check(t.Context(), p.Socket())
	if err != nil {
		t.Fatal(err)
	}
	return info.Pid
}

func killPlugin(t *testing.T, pid int) {
	t.Helper()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
}

func waitForExit(t *testing.T, pid int) {
	t.Helper()
	testprofile.Eventually(t, "the end of the plugin's process", func() bool {
		return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH)
	})
}

func TestProcess_SharedByPrograms(t *testing.T) {
	dir := userDir(t)
	first, second := newProgram(t, dir, nil), newProgram(t, dir, nil)
	pid := first.pid(t)
	if second.pid(t) != pid {
		t.Error("each program has a process of its own")
	}

	for path, want := range map[string]os.FileMode{first.Socket(): 0o600, filepath.Dir(first.Socket()): 0o700} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s has mode %v, %v; want %v", path, info.Mode(), err, want)
		}
	}

	first.close(t)
	if second.pid(t) != pid {
		t.Error("the process has ended with the program that had started it")
	}

	second.close(t)
	waitForExit(t, pid)
	if _, err := second.transport.Dial(t.Context(), "127.0.0.1:1"); !errors.Is(err, errClosed) {
		t.Errorf("got %v", err)
	}
}

func TestProcess_ReplacementIsNoCrash(t *testing.T) {
	dir := userDir(t)
	owner, user := newProgram(t, dir, nil), newProgram(t, dir, nil)
	user.settings.Policy.Mode = supervise.Never
	pid := owner.pid(t)
	user.pid(t)

	unlock, err := lockeddir.Lock(t.Context(), owner.Socket()+".lock")
	if err != nil {
		t.Fatal(err)
	}
	killPlugin(t, pid)
	testprofile.Eventually(t, "the user waits for the next process", func() bool {
		return user.start.supervisor.Snapshot().State == supervise.Starting
	})
	unlock()

	if user.pid(t) != owner.pid(t) {
		t.Error("each program has a process of its own")
	}
}

func TestProcess_ConcurrentStarts(t *testing.T) {
	dir := userDir(t)
	pids := make(chan int)
	const n = 8
	for range n {
		p := newProgram(t, dir, nil)
		go func() { pids <- p.pid(t) }()
	}

	first := <-pids
	for range n - 1 {
		if pid := <-pids; pid != first {
			t.Errorf("processes %d and %d", first, pid)
		}
	}
}

// TestProcess_StartDuringLastExit joins a process that is about to exit.
func TestProcess_StartDuringLastExit(t *testing.T) {
	dir := userDir(t)
	last := newProgram(t, dir, nil)
	last.pid(t)

	for range 30 {
		next := newProgram(t, dir, nil)
		left := make(chan struct{})
		go func() {
			last.close(t)
			close(left)
		}()

		next.pid(t)
		<-left
		last = next
	}
}

// connection holds both ends of an accepted connection.
type connection struct{ near, far net.Conn }

func connect(t *testing.T, transport comm.Transport, ln net.Listener) connection {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()

	accepted := make(chan net.Conn, 1)
	go func() {
		c, err := ln.Accept()
		if err != nil {
			t.Error(err)
		}
		accepted <- c
	}()

	var near net.Conn
	for { // retry like comm.Set, since the listener may not be back yet
		var err error
		if near, err = transport.Dial(ctx, ln.Addr().String()); err == nil {
			break
		} else if ctx.Err() != nil {
			t.Fatal(err)
		}
	}

	c := connection{near, <-accepted}
	t.Cleanup(func() { _, _ = c.near.Close(), c.far.Close() })

	c.check(t)
	return c
}

// check sends a byte in each direction.
func (c connection) check(t *testing.T) {
	t.Helper()

	for _, way := range [][2]net.Conn{{c.near, c.far}, {c.far, c.near}} {
		b := make([]byte, 1)
		if _, err := way[0].Write([]byte{7}); err != nil {
			t.Error(err)
		}

		_ = way[1].SetReadDeadline(time.Now().Add(limit))
		if _, err := way[1].Read(b); err != nil || b[0] != 7 {
			t.Errorf("read %v, %v", b, err)
		}
	}
}

// TestProcess_ConnectionsSurviveExit also checks that listeners are restored by the next process.
func TestProcess_ConnectionsSurviveExit(t *testing.T) {
	for name, end := range map[string]func(t *testing.T, pid int){"killed": killPlugin, "frozen": freeze} {
		t.Run(name, func(t *testing.T) {
			dir := userDir(t)
			owner, other := newProgram(t, dir, nil), newProgram(t, dir, nil)
			pid := owner.pid(t)
			ln, err := other.transport.Listen(t.Context(), "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()

			before := connect(t, other.transport, ln)
			if _, ok := before.near.(*net.TCPConn); !ok {
				t.Errorf("the connection is a %T", before.near)
			}

			end(t, pid)
			connect(t, other.transport, ln)

			before.check(t)
			if next := owner.pid(t); next == pid || next != other.pid(t) {
				t.Errorf("the next process is %d for one program and %d for the other; the last one was %d",
					next, other.pid(t), pid)
			}
		})
	}
}

func TestProcess_KeptByRelayedConnections(t *testing.T) {
	p := newProgram(t, userDir(t), map[string]any{"relay": true})
	pid := p.pid(t)
	ln, err := p.transport.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	c := connect(t, p.transport, ln)
	if c.near.RemoteAddr().String() != ln.Addr().String() || c.near.LocalAddr().String() != c.far.RemoteAddr().String() {
		t.Errorf("a connection from %v to %v is one from %v to %v",
			c.far.RemoteAddr(), ln.Addr(), c.near.LocalAddr(), c.near.RemoteAddr())
	}
	if uid, err := peeruid.OfTCP(c.far); err != nil || (peeruid.IdentifiesTCP() && uid != os.Getuid()) {
		t.Errorf("the peer is user %d, %v", uid, err)
	}

	_ = ln.Close()
	p.close(t)
	c.check(t)

	_, _ = c.near.Close(), c.far.Close()
	waitForExit(t, pid)
}

func TestProcess_Takeover(t *testing.T) {
	dir := userDir(t)
	owner, pid := otherProgram(t, dir)
	p := newProgram(t, dir, nil)
	if p.pid(t) != pid {
		t.Fatal("the program has not joined the process")
	}

	kill(owner)
	if p.pid(t) != pid {
		t.Error("the process has ended with its program")
	}

	killPlugin(t, pid)
	testprofile.Eventually(t, "the start of another process", func() bool {
		info, err := pluginsocket.Check(t.Context(), p.Socket())
		return err == nil && info.Pid != pid
	})
}

func TestProcess_KeepsExistingSettings(t *testing.T) {
	dir := userDir(t)
	configured, other := newProgram(t, dir, nil), newProgram(t, dir, nil)
	other.settings.Socket += "2" // where its own process would listen
	other.settings.Find = func(context.Context) string { return configured.Socket() }

	pid := configured.pid(t)
	if other.pid(t) != pid {
		t.Fatal("the program has not joined the process")
	}

	killPlugin(t, pid)
	waitForExit(t, pid)
	if configured.pid(t) != other.pid(t) {
		t.Error("after the death of the process, each program has started its own")
	}
}

func TestProcess_KillLeaksNothing(t *testing.T) {
	dir := userDir(t)
	owner, pid := otherProgram(t, dir)
	other, same := otherProgram(t, dir)
	if same != pid {
		t.Error("each program has a process of its own")
	}

	kill(owner)
	kill(other)
	waitForExit(t, pid)
}

func TestConfig_InvalidFailsFast(t *testing.T) {
	p := newProgram(t, userDir(t), map[string]any{"rely": true})
	_, err := p.transport.Dial(t.Context(), "127.0.0.1:1")
	if _, fatal := errors.AsType[*comm.FatalError](err); !fatal {
		t.Errorf("got %v", err)
	}
}
