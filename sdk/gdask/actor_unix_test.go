//go:build unix

package gdask_test

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

// Losing an actor's worker fails its future, all calls to it, and its dependent tasks.
func TestActors_Lost(t *testing.T) {
	t.Parallel() // it mostly waits

	if testing.Short() {
		t.Skip("takes long")
	}

	for name, signal := range map[string]syscall.Signal{"killed": syscall.SIGKILL, "frozen": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 90*time.Second)
			o := clusterKinds["processes"]
			o.Scheduler.GDaskWorkerTTL = testprofile.Scale(10 * time.Second)

			c := newClient(t, ctx, o)
			f := newTally.Submit(c, 0)
			a, err := f.Result(ctx)
			if err != nil {
				t.Fatal(err)
			}

			other, err := f.Result(ctx)
			if err != nil {
				t.Fatal(err)
			}

			victim, err := gdask.Call[int](ctx, a, "Pid").Result(ctx)
			if err != nil {
				t.Fatal(err)
			}

			calls := []*gdask.ActorFuture[any]{gdask.Call[any](ctx, a, "Hang"), gdask.Call[any](ctx, other, "Hang"), gdask.Call[any](ctx, a, "Hang")}
			if err := syscall.Kill(victim, signal); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = syscall.Kill(victim, syscall.SIGKILL) }()

			var lost *gdask.ActorLostError
			for i, call := range calls {
				if _, err := call.Result(ctx); !errors.As(err, &lost) {
					t.Errorf("call %d: %v", i, err)
				}
			}

			testprofile.Eventually(t, "the failure of the future", func() bool { return f.Status() == gdask.Erred })
			if err := f.Exception(ctx); !errors.As(err, &lost) {
				t.Errorf("future: %v", err)
			}
			if _, err := addTo.Submit(c, f, 2).Result(ctx); !errors.As(err, &lost) {
				t.Errorf("dependent task: %v", err)
			}
			if _, err := gdask.Call[int](ctx, a, "Add", 1).Result(ctx); !errors.As(err, &lost) {
				t.Errorf("a call afterwards: %v", err)
			}
		})
	}
}
