//go:build amd64 || arm64

package sharedmemory

import (
	"bytes"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestOwn_LastOwnerFrees(t *testing.T) {
	releaseAll(t)
	defer debug.SetGCPercent(debug.SetGCPercent(-1))

	want := pattern(1 << 20)
	original, err := Copy(want)
	if err != nil {
		t.Fatal(err)
	}

	for range 3 { // the same pages are used again
		mapped := share(t, original)
		first, second := Own(mapped, want), Own(mapped[1000:])
		first()

		if !Contains(addressOf(mapped)) || !bytes.Equal(mapped, want) {
			t.Fatal("freed while it has an owner")
		}

		second()
		if Contains(addressOf(mapped)) {
			t.Fatal("still mapped without an owner")
		}
	}

	runtime.KeepAlive(original)
	collect(t, "nothing is counted", func() bool { // a finalizer that frees it again would panic or miscount
		FreeOSMemory()
		return segmentsInUse() == 0 && externalBytes.Load() == 0
	})
}

func TestLimit_ExcludesMappedFiles(t *testing.T) {
	releaseAll(t)
	FreeOSMemory() // a finalizer may have cached pages since
	defer func() {
		process.mu.Lock()
		defer process.mu.Unlock()
		process.limit = 0
		allowance.Store(0)
		debug.SetMemoryLimit(math.MaxInt64)
	}()

	const limit, size = 64 << 20, 8 << 20
	SetMemoryLimit(limit)

	mapped, err := mapPath(t, writeFile(t, pattern(size)))
	if got := debug.SetMemoryLimit(-1); err != nil || got < limit+size {
		t.Errorf("the runtime's limit is %d, %v", got, err)
	}
	if HasRoom(limit/4*5 + size) {
		t.Error("there is more room than the limit allows")
	}
	runtime.KeepAlive(mapped)
}

func TestLedger_MatchesMappings(t *testing.T) {
	releaseAll(t)
	own, err := Copy(pattern(1 << 20))
	if err != nil {
		t.Fatal(err)
	}

	mapped := share(t, own)
	path := findLedger(os.Getpid())
	collect(t, "the ledger agrees", func() bool { // finalizers may still be closing earlier segments
		got, ok := readLedger(os.Getpid(), path)
		want, hasLedger := listMappings(os.Getpid())
		return ok && hasLedger && got == want && got.own >= 1<<20
	})

	if _, ok := readLedger(os.Getpid()+1, path); ok {
		t.Error("a forked child would be measured with the ledger of its parent")
	}
	runtime.KeepAlive([][]byte{own, mapped})
}

func TestReleaseUnused_KeepsRecentAndRead(t *testing.T) {
	releaseAll(t)
	ReleaseUnused(0) // a finalizer may have cached memory since
	before := segments()

	unread, err := Allocate(1 << 20)
	if err != nil {
		t.Fatal(err)
	}
	read, err := Allocate(2 << 20)
	if err != nil {
		t.Fatal(err)
	}
	reader, _, err := Open(read)
	if err != nil {
		t.Fatal(err)
	}

	free := Own(unread, read)
	free()

	// Otherwise they would expire by themselves if this test stalled.
	setFreeSince := func(when time.Time) {
		process.mu.Lock()
		defer process.mu.Unlock()
		for _, s := range slices.Concat(process.free[1<<20], process.free[2<<20]) {
			s.freeSince = when
		}
	}
	setFreeSince(time.Now().Add(time.Hour))

	expect := func(when string, age time.Duration, want int) {
		t.Helper()
		ReleaseUnused(age)
		if got := segments() - before; got != want {
			t.Errorf("%s: %d segments are left, want %d", when, got, want)
		}
	}

	expect("both are recent", 0, 2)
	expect("one has a reader", -2*time.Hour, 1)
	if err := unix.Close(reader); err != nil {
		t.Fatal(err)
	}
	expect("the reader has left", -2*time.Hour, 0)
}
