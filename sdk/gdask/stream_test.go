package gdask_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/scaling"
)

func upTo(n int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range n {
			if !yield(i) {
				return
			}
		}
	}
}

// steps yields n steps that return their index, some of which do something else first.
func steps(n int, special map[int]step) iter.Seq[step] {
	return func(yield func(step) bool) {
		for i := range n {
			s := special[i]
			s.N = i
			if !yield(s) {
				return
			}
		}
	}
}

func collect[R any](t *testing.T, results iter.Seq2[R, error]) (all []R) {
	t.Helper()
	for r, err := range results {
		must(t, err)
		all = append(all, r)
	}
	return all
}

// failuresOf checks that a stream of n steps yields each, and returns the errors by index.
func failuresOf(t *testing.T, n int, results iter.Seq2[int, error]) map[int]error {
	t.Helper()

	failures := map[int]error{}
	var indexes []int
	for i, err := range results {
		if failure, ok := errors.AsType[*gdask.ItemError](err); ok {
			i = failure.Index
			failures[i] = err
			checkEqual(t, "the failed item", failure.Item.(step).N, i)
		} else {
			must(t, err)
		}
		indexes = append(indexes, i)
	}
	checkEqual(t, "indexes", indexes, sequence(n))
	return failures
}

func TestStream_YieldsEachItemOnce(t *testing.T) {
	onEachKind(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		checkEqual(t, "an empty stream", collect(t, act.Stream(ctx, c, steps(0, nil))), nil)
		checkEqual(t, "in order", collect(t, act.Stream(ctx, c, steps(20_000, nil))), sequence(20_000))

		reused := func(yield func([]int) bool) {
			for buffer := []int{0}; buffer[0] < 1000 && yield(buffer); {
				buffer[0]++
			}
		}
		checkEqual(t, "from a reused buffer", collect(t, firstNumber.Stream(ctx, c, reused)), sequence(1000))
	})
}

type chunkSample struct {
	Key  string
	Data []byte
}

var sampleChunk = gdask.Define("sample-chunk", func(ctx context.Context, size int) (chunkSample, error) {
	info, err := gdask.CurrentTask(ctx)
	return chunkSample{Key: info.Key, Data: make([]byte, size)}, err
})

func TestStream_ResizesChunks(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	sizes := slices.Concat(repeat(0, 5000), repeat(1<<20, 20), repeat(0, 5000))

	bytesByChunk := map[string]int{}
	var got []int
	for _, sample := range collect(t, sampleChunk.Stream(ctx, c, slices.Values(sizes))) {
		got = append(got, len(sample.Data))
		bytesByChunk[sample.Key] += len(sample.Data)
		checkEqual(t, "a chunk has at most one large result", bytesByChunk[sample.Key] <= 1<<20, true)
	}
	checkEqual(t, "sizes", got, sizes)
	checkEqual(t, "small items share chunks", len(bytesByChunk) < len(sizes)/4, true)
}

func TestStream_DoesNotHoldBackItems(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)

	// After a fast start, which makes chunks large, the source waits for each result.
	answered := make(chan struct{}, 1)
	source := func(yield func(step) bool) {
		for i := 0; i < 5020 && yield(step{N: i}); i++ {
			if i >= 5000 {
				<-answered
			}
		}
	}

	for i, err := range act.Stream(ctx, c, source) {
		must(t, err)
		if i >= 5000 {
			answered <- struct{}{}
		}
	}
}

func TestStreamUnordered_PassesASlowItem(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	slow := countedStep(t, "await")

	var got []int
	for i, err := range act.StreamUnordered(ctx, c, steps(1000, map[int]step{0: slow})) {
		must(t, err)
		got = append(got, i)
		if len(got) == 500 {
			must(t, os.WriteFile(slow.Runs+".go", nil, 0o600))
		}
	}

	slices.Sort(got)
	checkEqual(t, "results", got, sequence(1000))
}

func TestStream_ReadsABoundedDistanceAhead(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)

	var read atomic.Int64
	source := func(yield func(step) bool) {
		for yield(step{N: int(read.Add(1))}) {
			continue
		}
	}

	for i, err := range act.With(gdask.Options{BatchSize: 10}).Stream(ctx, c, source) {
		must(t, err)
		if ahead := int(read.Load()) - i; ahead > 200 {
			t.Fatalf("the source is %d items ahead of the loop", ahead)
		}
		if i == 3000 {
			break
		}
	}
}

func TestStream_CancelsWhenTheLoopBreaks(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	blocked := countedStep(t, "block")
	for range act.StreamUnordered(ctx, c, steps(math.MaxInt, map[int]step{0: blocked})) {
		waitForFile(t, ctx, blocked.Runs)
		break
	}
	waitForFile(t, ctx, blocked.Runs+".cancelled")
}

func TestStream_EndsWithAnErrorIfInterrupted(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	errorsAfter := func(ctx context.Context, interrupt func()) (errs []error) {
		for _, err := range itoa.Stream(ctx, c, upTo(math.MaxInt)) {
			interrupt()
			if err != nil {
				errs = append(errs, err)
			}
		}
		return errs
	}

	checkEqual(t, "cancelled", errorsAfter(context.WithCancel(ctx)), []error{context.Canceled})
	checkEqual(t, "closed", errorsAfter(ctx, func() { must(t, c.Close()) }), []error{gdask.ErrClosed})
}

func TestStream_AppliesOptionsToEachItem(t *testing.T) {
	onEachKind(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		special := map[int]step{
			500: countedStep(t, "fail"),
			501: countedStep(t, ""),
			502: countedStep(t, "fail twice"),
			503: countedStep(t, "give up"),
			504: countedStep(t, "panic"),
		}
		failures := failuresOf(t, 1000, act.Stream(ctx, c.Annotate(gdask.Options{Retries: 2}), steps(1000, special)))

		checkEqual(t, "number of failures", len(failures), 3)
		checkEqual(t, "the cause is kept", errors.Is(failures[503], fs.ErrExist), true)
		checkEqual(t, "the panic is located", strings.Contains(fmt.Sprint(failures[504]), "define_test.go"), true)
		for i, want := range map[int]int{500: 3, 501: 1, 502: 3, 503: 1, 504: 3} {
			checkEqual(t, fmt.Sprint("runs of item ", i), runsOf(special[i]), want)
		}
	})
}

func TestStream_TimesOutOneItem(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	items := steps(1000, map[int]step{500: countedStep(t, "block")})
	failures := failuresOf(t, 1000, act.With(gdask.Options{Timeout: time.Second}).Stream(ctx, c, items))
	if len(failures) != 1 || !errors.Is(failures[500], context.DeadlineExceeded) {
		t.Errorf("failures: %v, want a timeout of item 500", failures)
	}
}

func TestStream_NamesTheItemThatCrashes(t *testing.T) {
	ctx := testContext(t, 90*time.Second)
	c := newClient(t, ctx, clusterKinds["other program"])
	failures := failuresOf(t, 300, act.Stream(ctx, c, steps(300, map[int]step{200: {Do: "exit"}})))
	if _, killed := errors.AsType[*gdask.KilledWorkerError](failures[200]); len(failures) != 1 || !killed {
		t.Errorf("failures: %v, want a KilledWorkerError for item 200", failures)
	}
}

func TestStream_ReportsThePanicOfItsSource(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	results := maps.Collect(itoa.Stream(ctx, c, func(func(int) bool) { panic("no more input") }))
	checkEqual(t, "the panic is reported", strings.Contains(fmt.Sprint(results), "no more input"), true)
}

func TestStream_RerunsAnInterruptedItem(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	items := steps(100, map[int]step{50: countedStep(t, "lose scheduler once")})
	checkEqual(t, "results", collect(t, act.Stream(ctx, c, items)), sequence(100))
}

// A chunk that stops early is split, and its rest must keep its place in the sequence.
func TestStream_IndexesTheItemsOfASplitChunk(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	special := map[int]step{}
	for i := 5000; i < 5006; i += 2 {
		special[i] = step{Do: "outlast a chunk"}
		special[i+1] = step{Do: "fail"}
	}

	failures := failuresOf(t, 6000, act.Stream(ctx, c, steps(6000, special)))
	checkEqual(t, "failed items", slices.Sorted(maps.Keys(failures)), []int{5001, 5003, 5005})
}

func TestStreamFrom_PassesErrorsInPlace(t *testing.T) {
	onEachKind(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		first := act.Stream(ctx, c, steps(3000, map[int]step{0: {Do: "fail"}, 1500: {Do: "fail"}, 1501: {Do: "fail"}, 2999: {Do: "fail"}}))
		wrapped := func(yield func(step, error) bool) {
			for n, err := range first {
				s := step{N: n}
				if n == 2000 {
					s.Do = "give up"
				}
				if !yield(s, err) {
					return
				}
			}
		}

		failures := failuresOf(t, 3000, act.StreamFrom(ctx, c, wrapped))
		checkEqual(t, "failed items", slices.Sorted(maps.Keys(failures)), []int{0, 1500, 1501, 2000, 2999})
	})
}

func TestStreamUnorderedFrom_YieldsAnErrorAfterEarlierItems(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	source := func(yield func(step, error) bool) {
		_ = yield(step{Do: "outlast a chunk"}, nil) && yield(step{}, nil) && yield(step{}, fs.ErrClosed)
	}

	var errs []error
	for _, err := range act.StreamUnorderedFrom(ctx, c, source) {
		errs = append(errs, err)
	}
	checkEqual(t, "errors", errs, []error{nil, nil, fs.ErrClosed})
}

func TestStream_ContinuesDuringRetryDelays(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	special := map[int]step{}
	for i := range 500 {
		special[i] = step{Do: "fail"}
	}

	const last = 9000 // too far away to share a chunk with a failing item
	for _, batchSize := range []int{0, 10} {
		delayed := act.With(gdask.Options{Retries: 1, RetryDelay: time.Hour, BatchSize: batchSize})
		for n, err := range delayed.StreamUnordered(ctx, c, steps(last+1, special)) {
			must(t, err)
			if n == last {
				break
			}
		}
	}
}

func TestStream_DoesNotCountSecededItemsAgainstThreads(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	waiting := countedStep(t, "secede and await")
	special := map[int]step{0: {Do: "secede"}}
	for i := 1; i < 50; i++ {
		special[i] = waiting
	}

	// The last item has a result only if it starts while all others wait.
	results := 0
	for n, err := range act.With(gdask.Options{BatchSize: 1}).StreamUnordered(ctx, c, steps(51, special)) {
		must(t, err)
		results++
		if n == 50 {
			must(t, os.WriteFile(waiting.Runs+".go", nil, 0o600))
		}
	}
	checkEqual(t, "results", results, 51)
}

var rejectItem = gdask.Define("reject-item", func(context.Context, []byte) (int, error) { return 0, fs.ErrClosed })

func TestStream_ReadsAheadByBytes(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// Every item waits for a retry, so only memory stops the source.
	const megabytes = 32
	var read atomic.Int64
	source := func(yield func([]byte) bool) {
		for item := make([]byte, 1<<20); yield(item); {
			if read.Add(1) == megabytes-4 {
				time.AfterFunc(time.Second, cancel)
			}
		}
	}

	for _, err := range rejectItem.With(gdask.Options{Retries: 1, RetryDelay: time.Hour}).Stream(ctx, c, source) {
		checkEqual(t, "the error", err, context.Canceled)
	}
	if n := read.Load(); n > megabytes+4 {
		t.Errorf("the stream read %d MiB", n)
	}
}

var processOfItem = gdask.Define("process-of-item", func(context.Context, int) (int, error) {
	<-time.After(5 * time.Millisecond) // the task's work
	return os.Getpid(), nil
})

func TestStream_GrowsAnAdaptiveCluster(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	adapt := &scaling.Adaptive{Minimum: 1, Maximum: 3, Interval: 100 * time.Millisecond}
	c := newClient(t, ctx, cluster.LocalOptions{Workers: 1, Threads: 1, Adapt: adapt})

	processes := map[int]bool{}
	for pid, err := range processOfItem.Stream(ctx, c, upTo(math.MaxInt)) {
		must(t, err)
		processes[pid] = true
		if len(processes) == 3 {
			break
		}
	}
}

var largeResult = gdask.Define("large-result", func(ctx context.Context, s step) ([]byte, error) {
	_, err := act.Call(ctx, s)
	return make([]byte, 1<<20), err
})

func TestStream_CountsTheResultsBehindASlowItem(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	const megabytes = 32
	first := countedStep(t, "await")
	var read atomic.Int64
	source := func(yield func(step) bool) {
		for s := first; yield(s); s = (step{}) {
			if read.Add(1) == megabytes-4 {
				time.AfterFunc(time.Second, cancel)
			}
		}
	}

	for _, err := range largeResult.Stream(ctx, c, source) {
		checkEqual(t, "the error", err, context.Canceled)
	}
	if n := read.Load(); n > megabytes+8 {
		t.Errorf("the stream has %d MiB of results", n)
	}
}
