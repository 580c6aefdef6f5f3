//go:build unix

package pluginsocket

import (
	"errors"
	"net"
	"testing"
)

// TestMessage_LostDescriptor leaves no room for the first descriptor,
// simulating a process with too many open files.
func TestMessage_LostDescriptor(t *testing.T) {
	from, fd, err := socketPair()
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()

	to, err := connectionOf(fd)
	if err != nil {
		t.Fatal(err)
	}

	in := newReader(to.(*net.UnixConn))
	defer in.close()

	sent, err := duplicate(from)
	if err != nil {
		t.Fatal(err)
	}
	defer closeDescriptor(sent)

	for range 2 {
		if err := send(from, &Answer{Address: "x"}, sent); err != nil {
			t.Fatal(err)
		}
	}

	room := in.control
	in.control = room[:1]

	var a Answer
	var lost *lostError
	if fd, err := in.receive(&a); !errors.As(err, &lost) || fd >= 0 {
		t.Errorf("got descriptor %d, %v", fd, err)
	}

	in.control = room
	fd, err = in.receive(&a)
	if err != nil || fd < 0 || a.Address != "x" {
		t.Fatalf("got descriptor %d with %+v, %v", fd, a, err)
	}
	closeDescriptor(fd)
}
