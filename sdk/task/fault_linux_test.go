//go:build amd64 || arm64

package task

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// call invokes f with arg.
func call(t *testing.T, f func([]byte) int, arg []byte) error {
	t.Helper()

	r := NewRegistry()
	function, err := r.Add("f", f)
	if err != nil {
		t.Fatal(err)
	}

	_, err = function.Invoke(t.Context(), []any{arg})
	return err
}

func TestFault_SharedMemoryWrite(t *testing.T) {
	shared, err := sharedmemory.Copy(make([]byte, 1<<20))
	if err != nil {
		t.Fatal(err)
	}

	for name, write := range map[string]func([]byte) int{
		"element": func(b []byte) int {
			b[7]++
			return 0
		},
		"copy": func(b []byte) int { return copy(b, "text") },
		"clear": func(b []byte) int {
			clear(b)
			return 0
		},
	} {
		var p *PanicError
		if err := call(t, write, shared); !errors.As(err, &p) || !p.SharedMemory ||
			!strings.Contains(p.Stack, "fault_linux_test.go") {
			t.Errorf("%s: %v", name, err)
		}
	}

	var p *PanicError
	var nowhere *int
	if err := call(t, func([]byte) int { return *nowhere }, shared); !errors.As(err, &p) || p.SharedMemory ||
		!strings.Contains(err.Error(), "nil pointer") {
		t.Errorf("a nil pointer: %v", err)
	}
}

// Accessing unmapped memory must crash the process.
func TestFault_OtherAddressCrashes(t *testing.T) {
	if os.Getenv("TASK_FAULT") != "" {
		gone, err := unix.Mmap(-1, 0, 1<<16, unix.PROT_NONE, unix.MAP_ANON|unix.MAP_PRIVATE)
		if err != nil {
			t.Fatal(err)
		}
		t.Fatal("the process goes on: ", call(t, func(b []byte) int { return int(b[5]) }, gone))
	}

	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "TASK_FAULT=1")

	out, err := child.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "unexpected fault address") ||
		!strings.Contains(string(out), "TestFault_OtherAddressCrashes.func1") {
		t.Errorf("%v: %s", err, out)
	}
}

// A disk error occurs while a function is reading a disk-backed value.
func TestFault_ReadError(t *testing.T) {
	path := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(path, make([]byte, 1<<20), 0o400); err != nil {
		t.Fatal(err)
	}

	file, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}

	mapped, err := sharedmemory.Map(file)
	if err == nil {
		err = errors.Join(os.Chmod(path, 0o600), os.Truncate(path, 1<<19))
	}
	if err != nil {
		t.Fatal(err)
	}

	var p *PanicError
	err = call(t, func(b []byte) int { return bytes.Count(b, []byte{0}) }, mapped)
	if !errors.As(err, &p) || p.ReadError == nil || p.SharedMemory ||
		!strings.Contains(err.Error(), "failed to read a function argument") {
		t.Error(err)
	}
}
