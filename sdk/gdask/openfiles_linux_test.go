package gdask_test

import (
	"context"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

// openedFiles holds the file descriptors that test functions have left open.
var openedFiles struct {
	sync.Mutex
	files []int
}

var (
	// openAllFiles exhausts the process's file descriptors and returns its PID.
	openAllFiles = gdask.Func[int]("openAllFiles", func(limit int) (int, error) {
		openedFiles.Lock()
		defer openedFiles.Unlock()

		err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: uint64(limit), Max: uint64(limit)})
		for err == nil {
			var file int
			if file, err = syscall.Open("/dev/null", syscall.O_RDONLY|syscall.O_CLOEXEC, 0); err == nil {
				openedFiles.files = append(openedFiles.files, file)
			}
		}

		if err == syscall.EMFILE {
			err = nil
		}
		return syscall.Getpid(), err
	})

	// keepAllFilesOpen keeps taking any descriptors that are freed, until the process exits.
	keepAllFilesOpen = gdask.Func[int]("keepAllFilesOpen", func() int {
		go func() {
			for range time.Tick(time.Millisecond) {
				_, _ = syscall.Open("/dev/null", syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
			}
		}()
		return syscall.Getpid()
	})
	countBytes = gdask.Func[int]("countBytes", func(b []byte) int { return len(b) })
	makeBytes  = gdask.Func[[]byte]("makeBytes", func(n int) []byte { return make([]byte, n) })

	// processAfter sleeps for the given time and returns the PID.
	processAfter = gdask.Func[int]("processAfter", func(ctx context.Context, milliseconds int) int {
		select {
		case <-time.After(time.Duration(milliseconds) * time.Millisecond):
		case <-ctx.Done():
		}
		return syscall.Getpid()
	})
)

// Such a worker cannot accept connections, so its peers would wait forever for its results.
func TestFileLimit_ReplacesWorker(t *testing.T) {
	t.Parallel() // it mostly waits

	if testing.Short() {
		t.Skip("takes long")
	}

	ctx := testContext(t, 60*time.Second)
	c := newClient(t, ctx, oneWorkerProcess())
	opened := openAllFiles.Submit(c, 100)
	before, err := opened.Result(ctx)
	must(t, err)
	opened.Release() // otherwise the next process would exhaust its descriptors too

	keeping := keepAllFilesOpen.Submit(c)
	_, err = keeping.Result(ctx)
	must(t, err)
	keeping.Release()

	kept := makeBytes.Submit(c, 100_000)
	if b, err := kept.Result(ctx); len(b) != 100_000 || err != nil {
		t.Errorf("got %d bytes, %v", len(b), err)
	}

	for after, n := before, 100; after == before; n++ { // until ctx expires
		after, err = processAfter.Submit(c, n).Result(ctx)
		must(t, err)
	}
}

// A function that opens too many files must not kill the program host, along with its
// results and running functions.
func TestFileLimit_ProgramContinues(t *testing.T) {
	const size = 4 << 20
	ctx := testContext(t, 60*time.Second)
	o := clusterKinds["other program"]
	o.Workers = 1

	c := newClient(t, ctx, o)
	kept := makeBytes.Submit(c, size)
	pid, err := openAllFiles.Submit(c, 100).Result(ctx)
	must(t, err)
	sent, err := gdask.Scatter(ctx, c, [][]byte{make([]byte, size)}, gdask.ScatterOptions{})
	must(t, err)

	for range 2 {
		if n, err := countBytes.With(gdask.Options{Impure: true}).Submit(c, sent[0]).Result(ctx); n != size || err != nil {
			t.Errorf("a function gets %d bytes, %v; want %d", n, err, size)
		}
	}

	busy := processAfter.Submit(c, 300) // occupies the only connection, so sending the result needs a new one
	if b, err := kept.Result(ctx); len(b) != size || err != nil {
		t.Errorf("the client gets %d bytes, %v; want %d", len(b), err, size)
	}
	if last, err := busy.Result(ctx); last != pid || err != nil {
		t.Errorf("the last function ran in process %d, %v; the one that has opened files in %d", last, err, pid)
	}
}
