package gdask

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/task"
)

// The warning about copies considers only those that are large and slow enough to matter.
const (
	minTimedCopy   = 100 * time.Microsecond
	minCopyExcess  = 100 * time.Millisecond // by which the copies must have outlasted the function
	minWarnedBytes = 64 << 10               // a busy machine can delay any copy
)

// userFunction is the function of a [Task], as its worker calls it.
type userFunction[A, R any] struct {
	name string
	fn   func(context.Context, A) (R, error)

	copyExcess atomic.Int64 // time spent copying minus time spent in the function, in nanoseconds
	warned     atomic.Bool
}

// invoke calls the function with its own argument, and with a context from receiveContext.
func (f *userFunction[A, R]) invoke(ctx context.Context, caller callerContext, arg A) (result R, err error) {
	if caller.isExpired() {
		return result, Permanent(context.DeadlineExceeded)
	}
	if caller.readOnly || caller.ownsArgument {
		return f.fn(ctx, arg)
	}

	// The argument may be a result that the worker stores for other tasks, or for a retry of this one.
	start := time.Now()
	own, err := task.Clone(arg)
	if err != nil {
		return result, err
	}

	copyTime := time.Since(start)
	if copyTime < minTimedCopy || f.warned.Load() {
		return f.fn(ctx, own)
	}

	result, err = f.fn(ctx, own)
	callTime := time.Since(start) - copyTime
	copyTime += copyTime / 2 // for the garbage collector
	if f.copyExcess.Add(int64(copyTime-callTime)) >= int64(minCopyExcess) && task.Sizeof(arg) >= minWarnedBytes {
		f.warnOfCopies(ctx)
	}
	return result, err
}

// invokeRow is like invoke, for one of very many calls in a task, whose arguments are too small to be timed.
func (f *userFunction[A, R]) invokeRow(ctx context.Context, caller callerContext, arg A) (result R, err error) {
	if err := ctx.Err(); err != nil {
		return result, err
	}

	if !caller.readOnly && !caller.ownsArgument {
		if arg, err = task.Clone(arg); err != nil {
			return result, err
		}
	}
	return f.fn(ctx, arg)
}

// warnOfCopies has no measurements in its text, so that a client can recognize the same warning from other workers.
func (f *userFunction[A, R]) warnOfCopies(ctx context.Context) {
	if f.warned.CompareAndSwap(false, true) {
		_ = Warn(ctx, fmt.Sprintf("%sfunction %q takes less time than making and freeing a copy of its argument for each call; "+
			"if it does not modify the argument, add .ReadOnly() to its definition", ownWarningPrefix, f.name))
	}
}
