package doctest_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

type SyntaxError struct{ Line int }

func (e *SyntaxError) Error() string { return fmt.Sprintf("line %d is not valid", e.Line) }

func init() { gdask.RegisterErrorType[*SyntaxError]("syntax") }

var (
	exactHalf = gdask.Define("failures.half", func(_ context.Context, n int) (int, error) {
		if n%2 != 0 {
			return 0, fmt.Errorf("half of %d: the number is odd", n)
		}
		return n / 2, nil
	})

	// thirdAttempt fails on its first two calls. It counts calls by appending to a file.
	thirdAttempt = gdask.Func[string]("failures.third", func(file string) (string, error) {
		f, err := os.OpenFile(file, os.O_APPEND|os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			return "", err
		}
		defer f.Close()

		if _, err := f.WriteString("."); err != nil {
			return "", err
		}
		if calls, err := f.Stat(); err != nil || calls.Size() < 3 {
			return "", errors.Join(errors.New("not now"), err)
		}
		return "in the third attempt", nil
	})
	neverReturns = gdask.Func[string]("failures.never", func() string { select {} })
	failToParse  = gdask.Func[int]("failures.parse", func() (int, error) { return 0, &SyntaxError{Line: 3} })
	exit         = gdask.Func[int]("failures.exit", func() int {
		os.Exit(3)
		return 0
	})
	processID = gdask.Func[int]("failures.process", os.Getpid)
)

// This example runs the snippets from failures.md in order, in a single function.
func Example_failures() {
	if err := runFailures(context.Background()); err != nil {
		fmt.Println(err)
	}
	// Output:
	// [1 2] <nil>
	// 4 <nil>
	// false
	// half-of-7 half of 7: the number is odd
}

func runFailures(ctx context.Context) error {
	client, err := gdask.NewClient(ctx, cluster.LocalOptions{Workers: 2})
	if err != nil {
		return err
	}
	defer client.Close()
	half := exactHalf
	seven := half.With(gdask.Options{Key: "half-of-7"}).Submit(ctx, client, 7)

	halves := half.Map(ctx, client, []int{2, 3, 4})
	fmt.Println(gdask.Gather(ctx, halves, gdask.SkipErrors)) // [1 2] <nil>

	patient := half.With(gdask.Options{Retries: 3, RetryDelay: time.Second})
	fmt.Println(patient.Do(ctx, client, 8)) // 4 <nil>

	quick := half.With(gdask.Options{Timeout: time.Minute})
	_, err = quick.Do(ctx, client, 10)
	fmt.Println(errors.Is(err, context.DeadlineExceeded)) // true if the task timed out

	fmt.Println(seven.RecreateError(ctx)) // half-of-7 half of 7: the number is odd

	return nil
}

func TestFailures_Retries(t *testing.T) {
	t.Chdir(t.TempDir())
	client := connectTo(t, cluster.LocalOptions{})
	patient := thirdAttempt.With(gdask.Options{Retries: 3})
	if got, err := patient.Submit(client, "calls").Result(t.Context()); got != "in the third attempt" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestFailures_IgnoredTimeout(t *testing.T) {
	ctx := t.Context()
	client := connectTo(t, cluster.LocalOptions{})
	quick := neverReturns.With(gdask.Options{Timeout: 200 * time.Millisecond})
	if _, err := quick.Submit(client).Result(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the error is %v", err)
	}
}

func TestFailures_WorkerDeaths(t *testing.T) {
	client := connectTo(t, cluster.LocalOptions{})
	_, err := exit.Submit(client).Result(t.Context())
	var killed *gdask.KilledWorkerError
	if errors.As(err, &killed) {
		for _, death := range killed.Attempts {
			fmt.Println(death.Name, death.ExitCode, death.Signal, death.OutOfMemory)
		}
	}

	if killed == nil || len(killed.Attempts) != 4 || killed.Attempts[3].ExitCode != 3 {
		t.Errorf("the error is %v", err)
	}
}

func TestFailures_RecomputeLostResults(t *testing.T) {
	ctx := t.Context()
	client := connectTo(t, cluster.LocalOptions{})
	future := processID.Submit(client)
	pid, err := future.Result(ctx)
	if err != nil {
		t.Fatal(err)
	}

	worker, err := os.FindProcess(pid)
	if err != nil {
		t.Fatal(err)
	}
	if err := worker.Kill(); err != nil {
		t.Fatal(err)
	}

	next := squareOf.With(gdask.Options{Impure: true}).Submit(client, future)
	if got, err := next.Result(ctx); err != nil || got == pid*pid {
		t.Errorf("the task got the result %d of the worker that has died, %v", pid, err)
	}
}

func TestFailures_RemoteErrorTypes(t *testing.T) {
	client := connectTo(t, cluster.LocalOptions{})
	_, err := failToParse.Submit(client).Result(t.Context())
	var syntax *SyntaxError
	if !errors.As(err, &syntax) || syntax.Line != 3 {
		t.Errorf("the error is %v", err)
	}
}
