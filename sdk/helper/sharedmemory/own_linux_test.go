//go:build amd64 || arm64

package sharedmemory

import (
	"bytes"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"testing"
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
