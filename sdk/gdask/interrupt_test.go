package gdask_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

// blockUntilCancelled creates a file when it starts, and another when it is cancelled.
func blockUntilCancelled(ctx context.Context, path string) (int, error) {
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return 0, err
	}
	<-ctx.Done()
	return 0, errors.Join(ctx.Err(), os.WriteFile(path+".cancelled", nil, 0o600))
}

var (
	crawl      = gdask.Define("crawl-v2", blockUntilCancelled)
	crawlSplit = gdask.Define("crawl-v2.split", blockUntilCancelled)

	scanAll   = gdask.Func[int]("scan", blockUntilCancelled)
	scanChunk = gdask.Define("scan.chunk", blockUntilCancelled)

	// byBlocking's function has no context, so it waits for a file.
	byBlocking = gdask.DefineKey("by-blocking", func(path string) string {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()

		_ = os.WriteFile(path, nil, 0o600)
		_ = fileAppears(ctx, path+".end")
		return path
	})
	onePath = gdask.Func[[]string]("one-path", func(path string) []string { return []string{path} })
)

// interruptTest is a cluster with a thread for each blocked call.
type interruptTest struct {
	*testing.T
	ctx context.Context
	c   *gdask.Client
	dir string
}

func newInterruptTest(t *testing.T) interruptTest {
	dir := t.TempDir()
	ctx := testContext(t, 90*time.Second)
	return interruptTest{t, ctx, newClient(t, ctx, cluster.LocalOptions{WorkerClass: worker.Threadpool, Workers: 1, Threads: 8}), dir}
}

func (t interruptTest) path(name string) string { return filepath.Join(t.dir, name) }

// stream starts a stream of one item. The result waits for the stream's first error.
func (t interruptTest) stream(task *gdask.Task[string, int], name string) (wait func() error) {
	ctx, cancel := context.WithCancel(t.ctx)
	done := make(chan struct{})
	t.Cleanup(func() {
		cancel()
		<-done
	})

	var err error
	go func() {
		defer close(done)
		for _, err = range task.Stream(ctx, t.c, slices.Values([]string{t.path(name)})) {
			break
		}
	}()

	return func() error {
		<-done
		return err
	}
}

func (t interruptTest) await(names ...string) {
	t.Helper()
	for _, name := range names {
		waitForFile(t.T, t.ctx, t.path(name))
	}
}

func (t interruptTest) interrupt(name string, want int) {
	t.Helper()
	if keys, err := t.c.Admin().Interrupt(t.ctx, name); err != nil || len(keys) != want {
		t.Fatalf("%s matched %q, %v; want %d tasks", name, keys, err, want)
	}
}

func TestInterrupt_NameIncludesEachKindOfCall(test *testing.T) {
	t := newInterruptTest(test)
	futures := crawl.Map(t.ctx, t.c, []string{t.path("map")})
	futures = append(futures,
		crawl.Submit(t.ctx, t.c, t.path("submit")),
		crawl.Pure().Submit(t.ctx, t.c, t.path("pure")),
		crawlSplit.Submit(t.ctx, t.c, t.path("other")),
	)
	defer gdask.Release(futures...)

	waitForStream := t.stream(crawl, "stream")
	t.stream(crawlSplit, "other stream")
	t.await("map", "submit", "pure", "other", "stream", "other stream")

	t.interrupt("crawl-v2", 4)
	t.await("map.cancelled", "submit.cancelled", "pure.cancelled", "stream.cancelled")
	if err := waitForStream(); !errors.As(err, new(*gdask.CancelledError)) {
		t.Errorf("the stream ended with %v, want a CancelledError", err)
	}
}

func TestInterrupt_SparesFunctionNamedLikeChunks(test *testing.T) {
	t := newInterruptTest(test)
	own := scanAll.Submit(t.c, t.path("own"))
	other := scanChunk.Submit(t.ctx, t.c, t.path("other"))
	defer gdask.Release(own, other)

	t.stream(scanChunk, "other stream")
	t.await("own", "other", "other stream")

	t.interrupt("scan", 1)
	t.await("own.cancelled")

	_, err := t.c.Admin().Interrupt(t.ctx, "scan.chunk")
	must(t.T, err)
	t.await("other.cancelled", "other stream.cancelled")
}

// The tasks that call the key's function are dependencies of those with its name.
func TestInterrupt_NameIncludesShuffle(test *testing.T) {
	t := newInterruptTest(test)
	defer func() { must(t.T, os.WriteFile(t.path("row.end"), nil, 0o600)) }()

	parts := []*gdask.Future[[]string]{onePath.Submit(t.c, t.path("row"))}
	partitions := gdask.Shuffle(t.ctx, t.c, byBlocking, parts, 2)
	defer gdask.Release(partitions...)
	t.await("row")

	t.interrupt("by-blocking", 2)
	if keys, err := t.c.Admin().Processing(t.ctx); err != nil || len(slices.Concat(slices.Collect(maps.Values(keys))...)) > 0 {
		t.Errorf("still processing: %v, %v", keys, err)
	}
}
