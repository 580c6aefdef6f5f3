package sysusage

import (
	"os"
	"runtime"
	"runtime/debug"
	"testing"
)

// Go frees pages with MADV_FREE_REUSABLE, which does not lower the resident set size.
func TestMemory_ExcludesFreed(t *testing.T) {
	const size = 256 << 20
	block := make([]byte, size)
	for i := 0; i < size; i += 4096 {
		block[i] = 1
	}

	held, err := Memory(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}

	runtime.KeepAlive(block)
	debug.FreeOSMemory()
	if freed, err := Memory(os.Getpid()); err != nil || freed > held-size/2 {
		t.Errorf("%d bytes, then %d after freeing %d: %v", held, freed, size, err)
	}
}

func TestRunnableTime_Counted(t *testing.T) {
	if a, err := ActivityOf(os.Getpid()); err != nil || a.Runnable <= 0 || a.Runnable < a.CPU/2 {
		t.Errorf("%+v, %v", a, err)
	}
}
