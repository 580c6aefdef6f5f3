//go:build amd64 || arm64

package sharedmemory

import (
	"errors"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// offEnv makes a test subprocess exercise the package with shared memory disabled.
const offEnv = "TEST_SHARED_MEMORY_IS_OFF"

func TestSharedMemory_Disabled(t *testing.T) {
	if by := os.Getenv(offEnv); by != "" {
		if by == "function" {
			Disable()
		}
		useWithoutSharing(t)
		return
	}

	for by, variable := range map[string]string{"variable": Env + "=false", "function": Env + "=true"} {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), offEnv+"="+by, variable)
		if out, err := child.CombinedOutput(); err != nil {
			t.Errorf("by %s: %v: %s", by, err, out)
		}
	}
}

// useWithoutSharing checks that no function maps a file.
func useWithoutSharing(t *testing.T) {
	t.Helper()

	const size = 1 << 20
	UseDisk(&Disk{Room: 1, Reserve: func(int64) (string, error) { return t.TempDir(), nil }, Free: func(int64) {}})
	if _, err := Allocate(size); !errors.Is(err, ErrUnsupported) {
		t.Error("Allocate: ", err)
	}
	if _, err := Copy(make([]byte, size)); !errors.Is(err, ErrUnsupported) {
		t.Error("Copy: ", err)
	}

	b, err := AllocateSpillable(size)
	if err != nil || len(b) != size {
		t.Errorf("AllocateSpillable returned %d bytes, %v", len(b), err)
	}

	file, err := unix.MemfdCreate(fileName, unix.MFD_ALLOW_SEALING)
	if err != nil {
		t.Fatal(err)
	}

	_, sealed := unix.FcntlInt(uintptr(file), unix.F_ADD_SEALS, unix.F_SEAL_SHRINK)
	if err := errors.Join(unix.Ftruncate(file, size), sealed); err != nil {
		t.Fatal(err)
	}

	c, err := Map(file)
	if err != nil || len(c) != size {
		t.Errorf("Map returned %d bytes, %v", len(c), err)
	}

	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil || strings.Contains(string(maps), fileName) || strings.Contains(string(maps), "received-") {
		t.Errorf("files are mapped: %v\n%s", err, maps)
	}
	if os.Getenv(Env) != "false" {
		t.Error("processes that this one starts would share memory")
	}
	runtime.KeepAlive([][]byte{b, c})
}

func TestSharedMemory_KernelWithoutSeals(t *testing.T) {
	const unknownSeal = 1 << 30
	if canSeal(seals | unknownSeal) {
		t.Error("a seal that no kernel has was accepted")
	}
	if !canSeal(seals) {
		t.Error("this kernel does not have the seals; the other tests need Linux 5.1")
	}
}

func TestSegments_WholePages(t *testing.T) {
	for _, page := range []int{4 << 10, 16 << 10, 64 << 10} {
		for n := 1; n < 64<<20; n += 1 + n/7 {
			if size := roundUpToPages(n, page); size < n || size%page != 0 || size > max(smallest, n+max(page, n/4)) {
				t.Errorf("%d bytes take %d with pages of %d", n, size, page)
			}
		}
	}
}

// With large pages, a segment starts partway into the Go allocation.
func TestRelease_HugePages(t *testing.T) {
	const page = 64 << 10
	freed := make(chan int)
	for range 20 {
		b := alignedMemory(smallest, page)
		if len(b) != smallest || addressOf(b)%page != 0 {
			t.Fatalf("%d bytes at %#x", len(b), addressOf(b))
		}
		onUnreachable(b, func(b []byte) { freed <- len(b) })
	}

	for range 20 {
		runtime.GC()
		if n := <-freed; n != smallest {
			t.Errorf("%d bytes were freed, want %d", n, smallest)
		}
	}
}
