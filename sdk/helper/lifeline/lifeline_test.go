//go:build unix

package lifeline

import (
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// pair returns the parent's end and the file descriptor of the plugin's end.
func pair(t *testing.T) (parent *os.File, fd int) {
	t.Helper()

	parent, plugin, err := New()
	if err != nil {
		t.Fatal(err)
	}
	defer plugin.Close()

	if fd, err = syscall.Dup(int(plugin.Fd())); err != nil { // Open takes ownership of fd
		t.Fatal(err)
	}
	return parent, fd
}

func TestWait_ParentExit(t *testing.T) {
	parent, fd := pair(t)
	f, err := Open(strconv.Itoa(fd))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	if _, err := parent.WriteString("noise"); err != nil {
		t.Fatal(err)
	}

	parent.Close()
	if !Wait(f) {
		t.Fatal("end of file was not taken for the end of the parent")
	}
}

func TestWait_Close(t *testing.T) {
	parent, fd := pair(t)
	defer parent.Close()

	f, err := Open(strconv.Itoa(fd))
	if err != nil {
		t.Fatal(err)
	}

	gone := make(chan bool)
	go func() { gone <- Wait(f) }()
	f.Close()

	if <-gone {
		t.Fatal("closing our own end was taken for the end of the parent")
	}
}

func TestOpen(t *testing.T) {
	if f, err := Open(""); f != nil || err != nil {
		t.Fatalf("no variable: %v, %v", f, err)
	}

	for _, v := range []string{"x", "1", "99999"} {
		if _, err := Open(v); err == nil || !strings.Contains(err.Error(), v) {
			t.Errorf("Open(%q) = %v", v, err)
		}
	}
}
