//go:build unix

package security_test

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/security"
)

func TestAccess_TrustsOnlyAcceptedSockets(t *testing.T) {
	ln, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	client, err := net.Dial("unix", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	served, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer served.Close()

	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fds[1])

	f := os.NewFile(uintptr(fds[0]), "pair")
	defer f.Close()

	pair, err := net.FileConn(f)
	if err != nil {
		t.Fatal(err)
	}
	defer pair.Close()

	if !security.IsSameUser(served) {
		t.Error("the peer of a served socket is not this user")
	}
	if security.IsSameUser(pair) {
		t.Error("whoever uses a pair of sockets counts as this user")
	}
}
