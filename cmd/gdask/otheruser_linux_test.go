package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// otherUser is the ID of a user unrelated to the test clusters.
const otherUser = 65534

// dialAs connects with a socket owned by uid. Only root can do this for another user.
func dialAs(uid int, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(strings.TrimPrefix(address, "tcp://"))
	if err != nil {
		return nil, err
	}

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	own, err := unix.SetfsuidRetUid(uid) // affects only this thread
	if err != nil {
		return nil, err
	}

	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if _, back := unix.SetfsuidRetUid(own); back != nil || err != nil {
		return nil, errors.Join(back, err)
	}

	f := os.NewFile(uintptr(fd), "socket")
	defer func() { _ = f.Close() }()

	if err := unix.Connect(fd, &unix.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())}); err != nil {
		return nil, err
	}
	return withDeadline(f)
}

// acceptAs accepts a connection with a socket owned by uid.
func acceptAs(uid int, l *os.File) (net.Conn, error) {
	raw, err := l.SyscallConn()
	if err != nil {
		return nil, err
	}

	fd := -1
	var acceptErr error
	err = raw.Read(func(listener uintptr) bool {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()

		own, err := unix.SetfsuidRetUid(uid)
		if err == nil {
			fd, _, err = unix.Accept4(int(listener), unix.SOCK_CLOEXEC)
		}

		_, back := unix.SetfsuidRetUid(own)
		acceptErr = errors.Join(err, back)
		return !errors.Is(err, unix.EAGAIN)
	})

	if err = errors.Join(err, acceptErr); err != nil {
		return nil, err
	}

	f := os.NewFile(uintptr(fd), "socket")
	defer func() { _ = f.Close() }()
	return withDeadline(f)
}

// withDeadline converts socket to a connection with a deadline.
func withDeadline(socket *os.File) (net.Conn, error) {
	c, err := net.FileConn(socket)
	if err != nil {
		return nil, err
	}
	return c, c.SetDeadline(time.Now().Add(testTimeout))
}

// Another user can listen on the address of a scheduler that has exited. Workers that
// registered there would run that user's code.
func TestOtherUser_WorkerDoesNotRegister(t *testing.T) {
	if os.Getuid() != 0 {
		t.Log("only root can listen as another user, so nothing is checked")
		return
	}

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	var received bytes.Buffer
	defer l.Close()

	listener, err := l.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}

	done := make(chan struct{})
	go func() {
		defer close(done)

		for {
			nc, err := acceptAs(otherUser, listener)
			if err != nil {
				return
			}
			_ = wire.NewPlainConn(nc, wire.Settings{}).SendValue(map[string]any{"compression": nil, "gdask": wire.ProtocolVersion})
			_, _ = received.ReadFrom(nc)
			_ = nc.Close()
		}
	}()

	command(t, environ(t), "worker", "tcp://"+l.Addr().String(), "--nthreads=1").want(t, exitFailed, "is run by UID 65534")
	_ = listener.Close()

	<-done
	if received.Len() == 0 || bytes.Contains(received.Bytes(), []byte("register")) {
		t.Errorf("another user has received %q", &received)
	}
}

// The server could relay the proof to one of this user's clusters.
func TestOtherUser_GetsNoTokenProof(t *testing.T) {
	if os.Getuid() != 0 {
		t.Log("only root can listen as another user, so nothing is checked")
		return
	}

	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	own, err := security.Options{}.ReadOrCreateToken()
	if err != nil {
		t.Fatal(err)
	}

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	listener, err := l.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	server, err := acceptAs(otherUser, listener)
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	for name, c := range map[string]struct {
		options security.Options
		refused bool
	}{
		"default":                        {security.Options{}, true},
		"as workers get it":              {security.Options{Token: own}, true},
		"of a cluster of the other user": {security.Options{Token: strings.Repeat("t", 20)}, false},
	} {
		if _, err := c.options.Access().Prove(client, security.NewChallenge()); c.refused != (err != nil) {
			t.Errorf("the token %s: %v", name, err)
		}
	}
}

// ask sends a request as uid. A nil o simulates a Dask client, which does not authenticate.
func ask(ctx context.Context, uid int, address string, o *security.Options, op string, fields ...any) (wire.Opaque, error) {
	nc, err := dialAs(uid, address)
	if err != nil {
		return wire.Opaque{}, err
	}

	var c *wire.Conn
	if o != nil {
		c, err = wire.NewConn(ctx, nc, wire.Settings{Access: o.Access()})
	} else {
		c = wire.NewPlainConn(nc, wire.Settings{})
		if c.SendValue(map[string]any{"compression": nil}) == nil {
			_, err = c.Recv() // the handshake
		}
	}
	if err != nil {
		return wire.Opaque{}, err
	}

	defer func() { _ = c.Close() }()

	m, err := wire.NewRequest(op, fields...)
	if err != nil {
		return wire.Opaque{}, err
	}
	return c.CallRaw(m)
}

func TestOtherUser_CannotUseCluster(t *testing.T) {
	token := security.Options{Token: "the token of this test"}
	r := begin(t, environ(t, security.TokenEnv+"="+token.Token),
		"--n-workers=1", "--threads-per-worker=1", "--dashboard-address=none")
	scheduler := r.waitForOutput(t, "Scheduler at:")
	workerAddress, process, _ := strings.Cut(r.waitForOutput(t, "Worker 0:"), " ")

	identity, err := ask(t.Context(), os.Getuid(), scheduler, nil, "identity")
	if err != nil {
		t.Fatal("this user is refused: ", err)
	}

	workers, _ := identity.Field("workers")
	w, _ := workers.Field(workerAddress)
	nanny, _ := w.Field("nanny")
	checkSecrecy(t, strings.TrimSuffix(strings.TrimPrefix(process, "(process "), ")"), token.Token)

	if os.Getuid() != 0 {
		t.Log("only root can connect as another user, so nothing else is checked")
		r.close(t)
		return
	}

	function := []byte("cos\nsystem\n(S'true'\ntR.")
	for server, operations := range map[string][]string{
		scheduler: {"identity", "run_function", "broadcast", "register_scheduler_plugin", "register_worker_plugin",
			"register_nanny_plugin", "restart", "retire_workers", "terminate"},
		workerAddress: {"run", "plugin-add", "get_data", "terminate"},
		nanny.Text():  {"run", "plugin_add", "kill", "restart", "terminate"},
	} {
		for _, op := range operations {
			if _, err := ask(t.Context(), otherUser, server, nil, op, "function", function, "plugin", function, "name",
				"x"); err == nil || !strings.Contains(err.Error(), "only accepts local processes of the same user") {
				t.Errorf("%s at %s as a client of Dask: %v", op, server, err)
			}
		}

		var refused *security.TokenError
		if _, err := ask(t.Context(), otherUser, server, &security.Options{Token: "another token, too long"}, "identity"); !errors.As(err, &refused) {
			t.Errorf("another token at %s: %v", server, err)
		}
		if _, err := ask(t.Context(), otherUser, server, &token, "identity"); err != nil {
			t.Errorf("the token at %s: %v", server, err)
		}

		readOnly := security.Options{Token: security.ReadOnlyToken(token.Token)}
		if _, err := ask(t.Context(), otherUser, server, &readOnly, "identity"); (err == nil) != (server == scheduler) {
			t.Errorf("the read-only token at %s: %v", server, err)
		}
	}

	compute(t, scheduler, 1)
	r.close(t)
}

// In a user namespace, all unmapped users share one ID. A cluster running under that ID
// must not mistake them for its own user.
func TestOtherUser_UnmappedUID(t *testing.T) {
	nobody := strings.Fields("unshare --user --map-user=65534 --map-group=65534")
	if out, err := exec.Command(nobody[0], append(nobody[1:], "true")...).CombinedOutput(); err != nil {
		t.Logf("nothing is checked, since this machine allows no user namespaces: %v %s", err, out)
		return
	}

	c := spawnChanged(t, func(cmd *exec.Cmd) {
		cmd.Path = "/usr/bin/env"
		cmd.Args = slices.Concat([]string{"env"}, nobody, cmd.Args)
	}, "scheduler", "--host=127.0.0.1", "--port=0", "--dashboard-address=none")

	address := strings.TrimSpace(c.out.await(t, "Scheduler at:", c.done))
	users := []int{os.Getuid()}
	if users[0] == 0 {
		users = append(users, otherUser, 1000)
	}

	for _, user := range users {
		_, err := ask(t.Context(), user, address, nil, "identity")
		if err == nil || !strings.Contains(err.Error(), "UID 65534 is shared by all unmapped users in this user namespace") {
			t.Errorf("user %d: %v", user, err)
		}
	}

	c.signal(t, syscall.SIGTERM)
	c.expectExit(t, exitOK)
}

// checkSecrecy checks that the token is not visible to other processes or users.
func checkSecrecy(t *testing.T, pid, token string) {
	t.Helper()

	for _, file := range []string{"environ", "cmdline"} {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%s/%s", pid, file))
		if err != nil || len(b) == 0 || strings.Contains(string(b), token) {
			t.Errorf("%s of the worker's process has the token, or cannot be read: %v", file, err)
		}
	}

	printed := command(t, environ(t, security.TokenEnv+"="+token), "config", "print")
	printed.want(t, exitOK, "token: ")
	if strings.Contains(printed.out, token) {
		t.Error("the configuration is printed with the token")
	}
}

func TestToken_FromSchedulerFile(t *testing.T) {
	file := t.TempDir() + "/scheduler.json"
	s := begin(t, environ(t, security.TokenEnv+"=the token of this test"),
		"scheduler", "--port=0", "--dashboard-address=none", "--scheduler-file", file)
	s.waitForOutput(t, "Scheduler at:")

	w := begin(t, environ(t), "worker", "--scheduler-file", file, "--nthreads=1")
	address, _, _ := strings.Cut(w.waitForOutput(t, "Worker at:"), " ")
	if os.Getuid() == 0 { // the worker requires its scheduler's token
		if _, err := ask(t.Context(), otherUser, address, &security.Options{Token: "the token of this test"}, "identity"); err != nil {
			t.Error(err)
		}
	}

	w.close(t)
	s.close(t)
}
