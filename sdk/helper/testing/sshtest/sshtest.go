//go:build unix

// Package sshtest starts SSH servers on loopback for tests, much as package httptest does
// for HTTP. Each server represents a host that the test can power off. Everything is
// cleaned up after the test, and the user's own SSH configuration and cache are not
// touched.
package sshtest

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// startTimeout limits how long a server may take to start, and how long a host's
// processes may take to exit.
const startTimeout = time.Minute

// server is the OpenSSH server, which must be started by absolute path.
const server = "/usr/sbin/sshd"

// mark is the environment variable that identifies a host's processes.
const mark = "GDASK_SSHTEST_HOST"

// Hosts is a set of simulated SSH hosts. They share the user's home directory but have
// separate cache directories.
type Hosts struct {
	// Names are the ssh destinations. They must be used with Options.
	Names []string

	// Options are the ssh_config options needed to log in.
	Options map[string]any

	t         testing.TB
	directory string
	ports     []string
	servers   []*exec.Cmd // nil for hosts that are powered off
}

// Start starts n hosts that run for the duration of the test. If the OpenSSH server is
// not installed, the test is skipped, or fails if CI is set.
func Start(t testing.TB, n int) *Hosts {
	t.Helper()

	if _, err := procfs.Self.Environ(); err != nil {
		t.Skip("test requires Linux")
	}

	if _, err := os.Stat(server); err != nil {
		missing := "test requires " + server + "; install openssh-server"
		if os.Getenv("CI") != "" {
			t.Fatal(missing)
		}
		t.Skip(missing)
	}

	if os.Getuid() == 0 { // normally created when the sshd service starts
		if err := os.MkdirAll("/run/sshd", 0o755); err != nil {
			t.Fatal(err)
		}
	}

	h := &Hosts{t: t, directory: t.TempDir()}
	h.makeKey("key")

	h.Options = map[string]any{
		"IdentityFile":         h.path("key"),
		"IdentitiesOnly":       "yes",
		"IdentityAgent":        "none",
		"UserKnownHostsFile":   h.path("known_hosts"),
		"GlobalKnownHostsFile": "/dev/null",
	}

	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}

	h.ports = make([]string, n)
	h.servers = make([]*exec.Cmd, n)

	for i := range n {
		h.makeKey("host" + strconv.Itoa(i))

		for try := 1; ; try++ { // another process may take the port before the server binds it
			h.writeConfig(i)
			err := h.startServer(i)
			if err == nil {
				break
			}

			if try == maxAttempts {
				t.Fatal(err)
			}
		}
		h.Names = append(h.Names, "ssh://"+me.Username+"@127.0.0.1:"+h.ports[i])
	}

	return h
}

// maxAttempts is the number of attempts to start a server, each on a different port.
const maxAttempts = 5

func (h *Hosts) path(name string) string { return filepath.Join(h.directory, name) }

func (h *Hosts) makeKey(name string) {
	h.t.Helper()

	cmd := exec.CommandContext(h.t.Context(), "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", h.path(name))
	if out, err := cmd.CombinedOutput(); err != nil {
		h.t.Fatalf("ssh-keygen: %v: %s", err, out)
	}
}

// writeConfig writes a host's configuration, using a free port.
func (h *Hosts) writeConfig(i int) {
	h.t.Helper()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		h.t.Fatal(err)
	}

	port := strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
	name := "host" + strconv.Itoa(i)
	_ = l.Close()
	h.ports[i] = port

	key, err := os.ReadFile(h.path(name + ".pub"))
	if err != nil {
		h.t.Fatal(err)
	}

	known, err := os.OpenFile(h.path("known_hosts"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		h.t.Fatal(err)
	}
	_, err = fmt.Fprintf(known, "[127.0.0.1]:%s %s", port, key)

	config := fmt.Sprintf(`ListenAddress 127.0.0.1:%s
HostKey %s
PidFile none
AuthorizedKeysFile %s
StrictModes no
PasswordAuthentication no
KbdInteractiveAuthentication no
UsePAM no
MaxStartups 100
KexAlgorithms curve25519-sha256
SetEnv %s=%s XDG_CACHE_HOME=%s
`, port, h.path(name), h.path("key.pub"), mark, h.path(name), h.path("cache"+strconv.Itoa(i)))

	err = errors.Join(err, known.Close(), os.WriteFile(h.path(name+".conf"), []byte(config), 0o600))
	if err != nil {
		h.t.Fatal(err)
	}
}

// StartHost restarts a host after StopHost.
func (h *Hosts) StartHost(i int) {
	h.t.Helper()
	if err := h.startServer(i); err != nil {
		h.t.Fatal(err)
	}
}

// serverScript execs the server after forking a watchdog, which kills the server if the
// test process exits without cleaning up.
const serverScript = `{ read -r line; kill -9 $$; } <&3 & exec "$0" "$@" 3<&-`

// startServer starts a host's server and waits until it accepts connections.
func (h *Hosts) startServer(i int) error {
	theirs, ours, err := os.Pipe()
	if err != nil {
		return err
	}

	output := &serverLog{listening: make(chan struct{})}
	cmd := exec.Command("/bin/sh", "-c", serverScript, server, "-D", "-e", "-f", h.path("host"+strconv.Itoa(i)+".conf"))
	cmd.Stderr = output
	cmd.Env = []string{}
	cmd.WaitDelay = time.Second
	cmd.ExtraFiles = []*os.File{theirs}

	if err := errors.Join(cmd.Start(), theirs.Close()); err != nil {
		return errors.Join(err, ours.Close())
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = cmd.Wait() // always killed
		_ = ours.Close()
	}()

	h.servers[i] = cmd
	h.t.Cleanup(func() {
		h.StopHost(i)
		<-done
	})

	// Connecting would prove nothing, since another program may have taken the port.
	select {
	case <-output.listening:
		return nil
	case <-done:
		h.servers[i] = nil
		return fmt.Errorf("server for host %d exited: %s", i, &output.text)
	case <-time.After(startTimeout):
		return fmt.Errorf("server for host %d did not start within %v", i, startTimeout)
	}
}

// serverLog collects a server's output, and closes listening once the server has bound its port.
type serverLog struct {
	text      bytes.Buffer
	listening chan struct{}
	listens   bool
}

// Write implements io.Writer.
func (l *serverLog) Write(b []byte) (int, error) {
	l.text.Write(b)

	if !l.listens && bytes.Contains(l.text.Bytes(), []byte("Server listening on")) {
		l.listens = true
		close(l.listening)
	}
	return len(b), nil
}

// StopHost kills everything running on a host, simulating a power failure.
func (h *Hosts) StopHost(i int) {
	h.t.Helper()

	if cmd := h.servers[i]; cmd != nil {
		_ = cmd.Process.Signal(syscall.SIGSTOP) // block new logins
		for _, pid := range procfs.Process(cmd.Process.Pid).Descendants() {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		_ = cmd.Process.Kill()
		h.servers[i] = nil
	}

	deadline := time.Now().Add(startTimeout)
	for {
		pids := h.pids(i)
		if len(pids) == 0 {
			return
		}

		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}

		<-time.After(10 * time.Millisecond)
		if time.Now().After(deadline) {
			h.t.Fatalf("processes on host %d did not exit: %v", i, pids)
		}
	}
}

// Freeze makes a host ignore new logins until StopHost is called.
func (h *Hosts) Freeze(i int) {
	h.t.Helper()
	if err := h.servers[i].Process.Signal(syscall.SIGSTOP); err != nil {
		h.t.Fatal(err)
	}
}

// Processes returns the command lines of all processes started on a host through SSH.
func (h *Hosts) Processes(i int) (lines []string) {
	for _, pid := range h.pids(i) {
		args, _ := procfs.Process(pid).Cmdline()
		if line := strings.TrimSpace(strings.Join(args, " ")); line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// pids returns a host's processes, including orphans but not the server's own.
func (h *Hosts) pids(i int) (pids []int) {
	variable := mark + "=" + h.path("host"+strconv.Itoa(i))
	for _, pid := range procfs.PIDs() {
		environ, _ := procfs.Process(pid).Environ() // fails if it has exited or is another user's
		if slices.Contains(environ, variable) {
			pids = append(pids, pid)
		}
	}
	return pids
}
