//go:build unix

package sysusage

import (
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Memory returns the memory of a live process, and an error for any other.
func TestMemory_CountsTouchedPages(t *testing.T) {
	before, err := Memory(os.Getpid())
	if err != nil || before <= 0 {
		t.Fatalf("%d bytes, %v", before, err)
	}

	const more = 64 << 20
	block, err := unix.Mmap(-1, 0, more, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(block) }()

	for i := 0; i < more; i += 4096 {
		block[i] = 1
	}

	after, err := Memory(os.Getpid())
	if err != nil || after < before+more/2 { // the GC may release some in the meantime
		t.Errorf("%d bytes, then %d with %d more: %v", before, after, more, err)
	}
	if n, err := Memory(1 << 30); err == nil {
		t.Errorf("a process that does not exist has %d bytes", n)
	}
}

// getrusage reports the same time in microseconds, so a wrong unit shows.
func TestCPUTime_MatchesGetrusage(t *testing.T) {
	used := func() time.Duration {
		var r unix.Rusage
		if err := unix.Getrusage(unix.RUSAGE_SELF, &r); err != nil {
			t.Fatal(err)
		}
		return time.Duration(r.Utime.Nano() + r.Stime.Nano())
	}

	before := used()
	for before < 200*time.Millisecond { // well above the resolution of /proc
		before = used()
	}

	got, err := CPUTime(os.Getpid())
	if after := used(); err != nil || got < before/2 || got > 2*after {
		t.Errorf("got %v, %v, want between %v and %v", got, err, before, after)
	}
	if got, err := CPUTime(1 << 30); err == nil {
		t.Errorf("a process that does not exist has used %v", got)
	}
}

func TestMeasure_NoExternalPrograms(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if n, err := HostMemory(); err != nil || n < 64<<20 {
		t.Errorf("the host has %d bytes: %v", n, err)
	}
	if _, _, err := HostNetwork(); err != nil {
		t.Error(err)
	}
	if n := OpenFiles(); n < 3 {
		t.Errorf("%d files are open", n)
	}

	own, err := unix.Getpgid(0)
	if members := ProcessGroups()[own]; err != nil || !slices.Contains(members, os.Getpid()) {
		t.Errorf("process group %d has the members %v: %v", own, members, err)
	}
}
