//go:build unix

package gdask_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	pause "github.com/gdask/gdask/sdk/helper/wait"
)

// holdMemory uses the given number of mebibytes for a while. It starts slowly, so the
// worker cannot foresee that. The memory is mapped, which hides it from the race detector.
var holdMemory = gdask.Func[int]("holdmemory", func(ctx context.Context, id, mebibytes int, duration time.Duration) (int, error) {
	if err := pause.Sleep(ctx, 500*time.Millisecond); err != nil {
		return 0, err
	}

	memory, err := syscall.Mmap(-1, 0, mebibytes<<20, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return 0, err
	}

	for i := 0; i < len(memory); i += os.Getpagesize() {
		memory[i] = 1
	}
	return id, errors.Join(pause.Sleep(ctx, duration), syscall.Munmap(memory))
})

func TestOOM_FailsOnlyOversizedTasks(t *testing.T) {
	if testing.Short() {
		t.Skip("skipping in short mode: it fills gigabytes of memory")
	}

	ctx := testContext(t, 3*time.Minute)
	o := smallMemoryLimit()
	o.Threads = 3
	o.MemoryLimit = "640MiB"
	o.Scheduler.State.AllowedFailures = 0
	c := newClient(t, ctx, o)
	var fs []*gdask.Future[int]
	for i := range 3 {
		fs = append(fs, holdMemory.Submit(c, i, 384, 500*time.Millisecond))
	}
	got, err := gdask.Gather(ctx, fs)
	checkSequence(t, got, err)

	_, err = holdMemory.Submit(c, 0, 960, time.Hour).Result(ctx)
	if _, ok := errors.AsType[*gdask.KilledWorkerError](err); !ok {
		t.Fatalf("got %v, want a KilledWorkerError", err)
	}
	for _, want := range []string{"The task needs at least", "the memory limit is 640.00 MiB", "try a chunk size of 64 MiB"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q is missing from the error: %v", want, err)
		}
	}
}
