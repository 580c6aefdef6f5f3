package peercred

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

func TestPeerCred_BothSides(t *testing.T) {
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

	server, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	_, info, err := Credentials{}.ServerHandshake(server)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := (Credentials{}).ClientHandshake(context.Background(), "", client); err != nil {
		t.Fatal(err)
	}

	if uid := info.(Info).UID; runtime.GOOS == "linux" && uid != os.Getuid() {
		t.Fatalf("peer has uid %d, want %d", uid, os.Getuid())
	}
}

func TestPeerCred_AcceptsOnlySelfAndRoot(t *testing.T) {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()

	for _, tt := range []struct {
		peer, own int
		accepted  bool
	}{
		{peer: 1000, own: 1000, accepted: true},
		{peer: 0, own: 1000, accepted: true},
		{peer: -1, own: 1000, accepted: true}, // unknown peer; the socket's directory is private
		{peer: 1001, own: 1000},
		{peer: 1000, own: 0},
	} {
		c, _, err := check(a, func(net.Conn) (int, error) { return tt.peer, nil }, func(uid int) bool {
			return uid <= 0 || uid == tt.own
		})
		if accepted := err == nil && c != nil; accepted != tt.accepted {
			t.Errorf("user %d at the socket of user %d: accepted is %v (%v), want %v",
				tt.peer, tt.own, accepted, err, tt.accepted)
		}
	}
}

func TestPeerCred_RejectsOtherSockets(t *testing.T) {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()

	if _, _, err := (Credentials{}).ServerHandshake(a); err == nil {
		t.Fatal("a server accepted a pipe")
	}
	if _, _, err := (Credentials{}).ClientHandshake(t.Context(), "", a); err == nil {
		t.Fatal("a client accepted a pipe")
	}
}
