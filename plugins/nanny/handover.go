package nanny

import (
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// Reasons for Control.Kill when a worker asks for a new process because tasks have leaked memory.
const (
	MemoryReason = "worker-memory"

	// MemoryWithDataReason means that the worker holds scattered data, which cannot be
	// recomputed. It prefers continuing in its current process to losing it.
	MemoryWithDataReason = "worker-memory-with-data"
)

// A HandOverStep tells the scheduler what to do about a worker that is being replaced.
type HandOverStep string

// Values of HandOverStep.
const (
	Move   HandOverStep = "move"   // move its results to its successor or to running workers
	Rescue HandOverStep = "rescue" // it will exit regardless, so try paused workers too
	Cancel HandOverStep = "cancel" // it stays after all
)

// ErrResultsRemain is returned by HandOver if the worker still has the only copy of a result.
var ErrResultsRemain = errors.New("results remain on the worker")

// HandOver has the scheduler carry out a step of replacing the worker at the given
// address. If the scheduler is unreachable, it retries until ctx is done.
func (n *Nanny) HandOver(ctx context.Context, worker string, step HandOverStep) error {
	return n.handOver(ctx, worker, step, "")
}

// MoveForSwitch is like HandOver with Move, for a worker whose successor serves another Python environment. A scheduler
// that has crashed since it asked for the switch would otherwise take it for a memory leak, and not spare running tasks.
func (n *Nanny) MoveForSwitch(ctx context.Context, worker, binding string) error {
	return n.handOver(ctx, worker, Move, binding)
}

func (n *Nanny) handOver(ctx context.Context, worker string, step HandOverStep, binding string) error {
	for {
		resp, err := n.requestHandOver(ctx, worker, step, binding)
		if err == nil {
			if step == Cancel {
				return nil
			}
			return handOverOutcome(resp)
		}

		_, refused := errors.AsType[*wire.RemoteError](err)
		if refused || wire.IsFinal(err) || errors.Is(err, errors.ErrUnsupported) {
			return err
		}
		if waitErr := wait.Sleep(ctx, retryDelay); waitErr != nil {
			return err
		}
	}
}

func (n *Nanny) requestHandOver(ctx context.Context, worker string, step HandOverStep, binding string) (wire.Opaque, error) {
	c, err := n.connect(ctx)
	if err != nil {
		return wire.Opaque{}, err
	}
	defer func() { _ = c.Close() }()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()

	if !c.Peer().GDask {
		return wire.Opaque{}, fmt.Errorf("a Dask scheduler cannot hand results to a successor: %w", errors.ErrUnsupported)
	}

	m, err := wire.NewRequest("retire_workers", "address", worker, "replacement", string(step), "binding", binding)
	if err != nil {
		return wire.Opaque{}, err
	}
	return c.CallRaw(m)
}

func handOverOutcome(resp wire.Opaque) error {
	outcome, _ := resp.Field("outcome")
	reason, _ := resp.Field("reason")
	switch outcome.Text() {
	case "OK":
		return nil
	case "no-recipients", "timeout":
		return fmt.Errorf("%w: %s", ErrResultsRemain, reason.Text())
	}
	return fmt.Errorf("scheduler did not move the results: %s", reason.Text())
}
