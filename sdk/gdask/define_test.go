package gdask_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel/propagation"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// onEachKind runs a test with workers in this process, in their own processes, and of another program's class.
func onEachKind(t *testing.T, test func(t *testing.T, ctx context.Context, c *gdask.Client)) {
	t.Helper()
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 90*time.Second)
			test(t, ctx, newClient(t, ctx, o))
		})
	}
}

func checkEqual[V any](t *testing.T, what string, got, want V) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %.300s, want %.300s", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}

func resultOf[R any](t *testing.T, ctx context.Context, f *gdask.Future[R]) R {
	t.Helper()
	r, err := f.Result(ctx)
	must(t, err)
	return r
}

// A step tells the task act what to do. Each run appends a byte to the file Runs, if it is set.
type step struct {
	Do   string
	Runs string
	N    int
}

var errUnregistered = errors.New("not registered")

func runsOf(s step) int {
	content, _ := os.ReadFile(s.Runs)
	return len(content)
}

func countedStep(t *testing.T, do string) step {
	t.Helper()
	return step{Do: do, Runs: filepath.Join(t.TempDir(), "runs")}
}

var act = gdask.Define("act", func(ctx context.Context, s step) (int, error) {
	if s.Runs != "" {
		if err := os.WriteFile(s.Runs, make([]byte, runsOf(s)+1), 0o600); err != nil {
			return 0, err
		}
	}

	switch s.Do {
	case "fail":
		return 0, errors.Join(fs.ErrExist, errUnregistered)
	case "fail twice":
		if runsOf(s) <= 2 {
			return 0, errUnregistered
		}
	case "lose scheduler once":
		if runsOf(s) == 1 {
			return 0, knownerrors.ErrSchedulerLost
		}
	case "give up":
		return 0, fmt.Errorf("wrapped: %w", gdask.Permanent(fs.ErrExist))
	case "panic":
		panic("on purpose")
	case "exit":
		os.Exit(3)
	case "block":
		<-ctx.Done()
		return 0, os.WriteFile(s.Runs+".cancelled", nil, 0o600)
	case "secede":
		if err := gdask.Secede(ctx); err != nil {
			return 0, err
		}
	case "secede and await":
		return s.N, errors.Join(gdask.Secede(ctx), fileAppears(ctx, s.Runs+".go"))
	case "outlast a chunk":
		<-time.After(120 * time.Millisecond) // the task's work
	case "await":
		return s.N, fileAppears(ctx, s.Runs+".go")
	}
	return s.N, nil
})

var (
	itoa      = gdask.Define("itoa", func(_ context.Context, n int) (string, error) { return fmt.Sprint(n), nil })
	joinTexts = gdask.Define("join-texts", func(_ context.Context, texts []string) (string, error) {
		return strings.Join(texts, " "), nil
	})
	repeatText = gdask.Define("repeat-text", func(_ context.Context, p gdask.Pair[string, int]) (string, error) {
		return strings.Repeat(p.First, p.Second), nil
	})
)

func TestTask_Chains(t *testing.T) {
	onEachKind(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		numbers := act.Map(ctx, c, []step{{N: 2}, {N: 3}})
		two := itoa.After(ctx, c, numbers[0])
		checkEqual(t, "AfterAll", resultOf(t, ctx, gdask.AfterAll(ctx, c, joinTexts, itoa.AfterEach(ctx, c, numbers))), "2 3")
		checkEqual(t, "AfterBoth", resultOf(t, ctx, gdask.AfterBoth(ctx, c, repeatText, two, numbers[1])), "222")
		checkEqual(t, "AfterWith", resultOf(t, ctx, gdask.AfterWith(ctx, c, repeatText.Pure(), two, 2)), "22")
		checkEqual(t, "futures of an empty Map", len(itoa.Map(ctx, c, nil)), 0)

		for _, n := range []int{0, 1, 8, 9, 100} {
			got := resultOf(t, ctx, gdask.Reduce(ctx, c, joinTexts, itoa.Map(ctx, c, sequence(n))))
			checkEqual(t, "Reduce", "["+got+"]", fmt.Sprint(sequence(n)))
		}

		keyed := gdask.Reduce(ctx, c, joinTexts.With(gdask.Options{Key: "one"}), nil)
		checkEqual(t, "Reduce with a key fails", keyed.Exception(ctx) != nil, true)
	})
}

func TestTask_RunsEachCallUnlessPure(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	for want, task := range map[int]*gdask.Task[step, int]{2: act, 1: act.Pure()} {
		s := countedStep(t, "")
		first := task.Submit(ctx, c, s)
		resultOf(t, ctx, first)
		must(t, errorOf(task.Do(ctx, c, s)))
		checkEqual(t, "runs", runsOf(s), want)
		first.Release()
	}
}

func TestTask_Retries(t *testing.T) {
	onEachKind(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		const delay = 50 * time.Millisecond
		patient := act.With(gdask.Options{Retries: 3}).With(gdask.Options{RetryDelay: delay})

		start := time.Now()
		must(t, errorOf(patient.Do(ctx, c, countedStep(t, "fail twice"))))
		checkEqual(t, "the retries waited", time.Since(start) >= 3*delay, true)

		hopeless := countedStep(t, "give up")
		checkEqual(t, "the cause is kept", errors.Is(errorOf(patient.Do(ctx, c, hopeless)), fs.ErrExist), true)
		checkEqual(t, "runs after a permanent error", runsOf(hopeless), 1)
	})
}

type seenContext struct {
	Deadline int64
	Headers  propagation.MapCarrier
}

var inspectContext = gdask.Define("inspect-context", func(ctx context.Context, _ int) (seenContext, error) {
	seen := seenContext{Headers: propagation.MapCarrier{}}
	propagation.TraceContext{}.Inject(ctx, seen.Headers)
	if deadline, ok := ctx.Deadline(); ok {
		seen.Deadline = deadline.UnixNano()
	}
	return seen, nil
})

func TestTask_GetsDeadlineAndTrace(t *testing.T) {
	onEachKind(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		headers := propagation.MapCarrier{
			"traceparent": "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01",
			"tracestate":  "vendor=x",
		}
		ctx = propagation.TraceContext{}.Extract(ctx, headers)
		deadline, _ := ctx.Deadline()
		want := seenContext{Deadline: deadline.UnixNano(), Headers: headers}

		checkEqual(t, "Submit", resultOf(t, ctx, inspectContext.Submit(ctx, c, 0)), want)
		checkEqual(t, "Stream", collect(t, inspectContext.Stream(ctx, c, upTo(1))), []seenContext{want})

		called, err := inspectContext.Call(ctx, 0)
		must(t, err)
		checkEqual(t, "Call", called, want)

		want.Deadline = 0
		checkEqual(t, "a pure call", resultOf(t, ctx, inspectContext.Pure().Submit(ctx, c, 0)), want)
	})
}

func TestTask_EndsWithItsContext(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	request, cancel := context.WithCancel(ctx)
	defer cancel()

	finished := itoa.Submit(request, c, 1)
	resultOf(t, ctx, finished)

	shared := countedStep(t, "await")
	mine, theirs := act.Pure().Submit(request, c, shared), act.Pure().Submit(ctx, c, shared)
	defer mine.Release()

	s := countedStep(t, "block")
	blocked := act.Submit(request, c, s)
	waitForFile(t, ctx, s.Runs)
	cancel()

	waitForFile(t, ctx, s.Runs+".cancelled")
	checkEqual(t, "the running call", blocked.Exception(ctx), context.Canceled)
	checkEqual(t, "a later call fails", errors.Is(itoa.Submit(request, c, 2).Exception(ctx), context.Canceled), true)
	checkEqual(t, "the finished call", resultOf(t, ctx, finished), "1")

	must(t, os.WriteFile(shared.Runs+".go", nil, 0o600))
	must(t, theirs.Exception(ctx))
}

func TestTaskCall_HasTheErrorsOfACluster(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	describe := func(_ int, err error) string {
		failure, ok := errors.AsType[*gdask.TaskError](err)
		if !ok {
			t.Fatalf("got %v, want a TaskError", err)
		}
		return fmt.Sprint(failure.Message, failure.Stack != "", errors.Is(err, fs.ErrExist), errors.Is(err, errUnregistered))
	}

	for _, do := range []string{"fail", "give up", "panic"} {
		checkEqual(t, do, describe(act.Call(ctx, step{Do: do})), describe(act.Do(ctx, c, step{Do: do})))
	}
}

func descending(n int) []int {
	numbers := sequence(n)
	slices.Reverse(numbers)
	return numbers
}

var (
	countDown   = gdask.Define("count-down", func(_ context.Context, n int) ([]int, error) { return descending(n), nil })
	firstNumber = gdask.Define("first-number", func(_ context.Context, xs []int) (int, error) { return xs[0], nil })
	addressOf   = gdask.Define("address-of", func(_ context.Context, xs []int) (string, error) { return fmt.Sprintf("%p", xs), nil })
	sortInPlace = gdask.Define("sort-in-place", func(_ context.Context, xs []int) ([]int, error) {
		var wg sync.WaitGroup
		wg.Go(func() { slices.Sort(xs) }) // a fault here would crash the process
		wg.Wait()
		return xs, nil
	})
)

// lengthsOfEachEncoding are those of an []int that is inline, in a frame, and in shared memory.
var lengthsOfEachEncoding = []int{10, 10_000, 100_000}

func TestTask_OwnsItsArgument(t *testing.T) {
	onEachKind(t, func(t *testing.T, ctx context.Context, c *gdask.Client) {
		for _, n := range lengthsOfEachEncoding {
			input := countDown.Submit(ctx, c, n)
			for _, worker := range []string{"0", "1", "0"} {
				on := c.Annotate(gdask.Options{Workers: []string{worker}})
				checkEqual(t, "sorted", resultOf(t, ctx, sortInPlace.After(ctx, on, input)), sequence(n))
				checkEqual(t, "the worker's copy", resultOf(t, ctx, firstNumber.After(ctx, on, input)), n-1)
			}

			literal := descending(n)
			must(t, errorOf(sortInPlace.Do(ctx, c, literal)))
			must(t, errorOf(sortInPlace.Call(ctx, literal)))
			checkEqual(t, "the caller's copy", literal, descending(n))
		}
	})
}

func TestTask_ReadOnlyIsNotCopied(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c := newClient(t, ctx, clusterKinds["threads"])
	table := countDown.Submit(ctx, c, 10)
	address := resultOf(t, ctx, addressOf.ReadOnly().After(ctx, c, table))
	checkEqual(t, "address", address, fmt.Sprintf("%p", resultOf(t, ctx, table)))
}

func TestResult_BelongsToTheProgram(t *testing.T) {
	ctx := testContext(t, time.Minute)
	for _, kind := range []string{"processes", "other program"} {
		c := newClient(t, ctx, clusterKinds[kind])
		for _, n := range lengthsOfEachEncoding {
			future := countDown.Submit(ctx, c, n)
			twice, err := gdask.Gather(ctx, []*gdask.Future[[]int]{future, future})
			must(t, err)

			slices.Sort(twice[0])
			checkEqual(t, "the other copy", twice[1], descending(n))
			checkEqual(t, "the cluster's copy", resultOf(t, ctx, future), descending(n))

			sent := firstNumber.Submit(ctx, c, twice[0])
			twice[0][0] = -1
			checkEqual(t, "the modified copy as an argument", resultOf(t, ctx, sent), 0)

			must(t, c.SetMetadata(ctx, twice[1], "numbers"))
			variable := gdask.NewVariable[[]int](c, "numbers")
			must(t, variable.Set(ctx, twice[1]))
			clear(twice[1])
			for range 2 {
				value, err := variable.Get(ctx)
				must(t, err)
				checkEqual(t, "a variable", value, descending(n))
				clear(value)

				value, err = gdask.Metadata[[]int](ctx, c, "numbers")
				must(t, err)
				checkEqual(t, "metadata", value, descending(n))
				clear(value)
			}
		}
	}
}

var sortShared = gdask.Func[int]("sort-shared", func(xs []int) int {
	var wg sync.WaitGroup
	wg.Go(func() { slices.Sort(xs) })
	wg.Wait()
	return xs[0]
})

func TestFunc_ExplainsAWriteToALargeInput(t *testing.T) {
	ctx := testContext(t, time.Minute)
	stderr := newLineBuffer()
	o := oneWorkerProcess()
	o.Plugins.Output = io.Discard
	c, err := gdask.NewClient(ctx, withProfile(o), gdask.ClientOptions{Stderr: stderr})
	must(t, err)
	defer c.Close()

	must(t, errorOf(sortShared.Do(ctx, c, countDown.Submit(ctx, c, 100_000))))
	stderr.wait(t, ctx, `function "sort-shared" modified a large argument`)

	if sharedmemory.CanShare() {
		_, err := sortShared.Do(ctx, c, descending(100_000))
		if err == nil || !strings.Contains(err.Error(), "wrote to read-only memory") {
			t.Errorf("got %v, want an explanation of the crash", err)
		}
	}
}
