package calls

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/state"
)

// A custom Execute is called concurrently for short tasks, and their functions are still
// sent together.
func TestExecute_Grouped(t *testing.T) {
	const n = 20
	var calls sync.WaitGroup
	calls.Add(n)

	f := newFixture(t, Settings{}, func(ctx context.Context, r *exec.Run) (any, error) {
		calls.Done()
		calls.Wait() // would deadlock if the calls were sequential

		switch r.Key() {
		case wire.StrKey("k1"):
			return "own result", nil
		case wire.StrKey("k2"):
			return nil, errors.New("refused")
		}
		return r.Invoke(ctx)
	})
	f.submitShort(keys(n)...)

	hosted, own, failed := 0, 0, 0
	for _, e := range f.collect(t, n) {
		switch d, _ := e.(*state.Done); {
		case d == nil:
			t.Errorf("%+v", e)
		case d.Failure != nil:
			failed++
		case d.Data == "own result":
			own++
		case d.Hosted && d.Start == 1:
			hosted++
		}
	}

	if hosted != n-2 || own != 1 || failed != 1 {
		t.Errorf("%d in the program host, %d own, %d failed", hosted, own, failed)
	}
}

func TestExecute_SequentialOnRequest(t *testing.T) {
	var mu sync.Mutex
	f := newFixture(t, Settings{OneCallPerSlot: true}, func(ctx context.Context, r *exec.Run) (any, error) {
		if !mu.TryLock() {
			t.Error("two calls at a time")
		}
		defer mu.Unlock()
		return r.Invoke(ctx)
	})
	f.submit(keys(20)...)
	f.collect(t, 20)
}

// Execute may use function results freely. Those it does not return are freed.
func TestExecute_FreesUnusedResults(t *testing.T) {
	var first, second *exec.Result
	f := newFixture(t, Settings{}, func(ctx context.Context, r *exec.Run) (any, error) {
		a, _ := r.Invoke(ctx)
		b, err := r.Invoke(ctx)
		first, _ = a.(*exec.Result)
		second, _ = b.(*exec.Result)
		return b, err
	})
	f.submit("k")

	d, ok := f.next(t)[0].(*state.Done)
	if !ok || d.Data != second.Data || !first.Data.(*fakeValue).freed() || second.Data.(*fakeValue).freed() {
		t.Errorf("%+v", d)
	}
}

func TestExecute_ContextCancelsFunction(t *testing.T) {
	started := make(chan struct{})
	cancelled := make(chan struct{})

	f := newFixture(t, Settings{}, func(ctx context.Context, r *exec.Run) (any, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		go func() {
			<-started
			cancel()
		}()

		_, err := r.Invoke(ctx)
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
		return r.Invoke(r.Context()) // a retry may succeed
	})

	f.programHost.onCancel = cancelled

	f.programHost.do = func(runs []programhost.Run, report func([]programhost.Result)) error {
		result := success(&runs[0])
		if len(f.programHost.messages) == 1 {
			close(started)
			<-cancelled
			result = programhost.Result{
				Run:     runs[0].ID,
				Outcome: programhost.Failed,
				Failure: &programhost.Failure{Text: "stopped"},
			}
		}

		report([]programhost.Result{result})
		return nil
	}

	f.submit("k")
	if d, ok := f.next(t)[0].(*state.Done); !ok || d.Failure != nil {
		t.Errorf("%+v", d)
	}
}

func TestExecute_ContextCancelsHostWait(t *testing.T) {
	waiting := make(chan struct{})
	borrow := func(ctx context.Context, _ string, _ *parent.Value) (Connection, error) {
		close(waiting)
		<-ctx.Done()
		return nil, ctx.Err()
	}

	f := newFixture(t, Settings{Borrow: borrow}, func(ctx context.Context, r *exec.Run) (any, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		go func() {
			<-waiting
			cancel()
		}()
		return r.Invoke(ctx)
	})

	f.submit("k")
	if d, ok := f.next(t)[0].(*state.Done); !ok || d.Failure == nil {
		t.Errorf("%+v", d)
	}
}

// Each function in a group receives the values assigned by its own Execute, including on
// repeated calls.
func TestExecute_PassesAssignedValues(t *testing.T) {
	f := newFixture(t, Settings{}, func(ctx context.Context, r *exec.Run) (any, error) {
		if _, err := r.Invoke(exec.WithAssigned(ctx, map[string]string{"gpu": r.Key().String()})); err != nil {
			return nil, err
		}
		return r.Invoke(ctx)
	})
	f.submitShort(keys(5)...)
	f.collect(t, 5)

	calls, assigned := 0, 0
	for _, message := range f.programHost.messages {
		for _, r := range message {
			calls++
			if len(r.Assigned) == 0 {
				continue
			}

			assigned++
			if r.Assigned["gpu"] != r.Key.String() {
				t.Errorf("%s got %v", r.Key, r.Assigned)
			}
		}
	}

	if calls != 10 || assigned != 5 {
		t.Errorf("%d calls, of which %d got something", calls, assigned)
	}
}
