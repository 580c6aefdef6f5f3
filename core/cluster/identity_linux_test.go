package cluster

import (
	"errors"
	"net"
	"strconv"
	"syscall"
	"testing"
)

// The scheduler listens long after its port is chosen. Until then, the system must count the port as used.
func TestTryPort_ReservesThePort(t *testing.T) {
	port, err := tryPort("tcp://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	err = syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port})
	_ = syscall.Close(socket)
	if !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("binding without SO_REUSEADDR: %v", err)
	}

	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:"+strconv.Itoa(port))
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
}
