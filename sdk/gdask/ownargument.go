package gdask

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/helper/sysusage"
	"github.com/gdask/gdask/sdk/task"
)

// The warning about copies considers only those that slow down the job noticeably.
const (
	minTimedCopy  = 100 * time.Microsecond // for a task's argument
	minCopyExcess = 200 * time.Millisecond // by which the copies must have outlasted the function
	copyShare     = 4                      // that excess must be the process's CPU time divided by this, or more

	maxCopyTimePerByte = 20 * time.Nanosecond // a busy machine can delay any copy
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
	f.recordCopies(ctx, 1, arg, copyTime, time.Since(start)-copyTime)
	return result, err
}

// recordCopies accounts for n calls like one that was timed. It warns once if the copies are a real share of this process's work.
func (f *userFunction[A, R]) recordCopies(ctx context.Context, n int, arg A, copyTime, callTime time.Duration) {
	if copyTime >= minTimedCopy {
		copyTime = min(copyTime, time.Duration(task.Sizeof(arg))*maxCopyTimePerByte)
	}
	copyTime += copyTime / 2 // for the garbage collector

	added := int64(n) * int64(copyTime-callTime)
	excess := time.Duration(f.copyExcess.Add(added))
	if added <= 0 || excess < minCopyExcess {
		return
	}
	if total, err := sysusage.CPUTime(os.Getpid()); err != nil || excess < total/copyShare {
		return
	}

	// The text has no measurements, so that a client can recognize the same warning from other workers.
	if f.warned.CompareAndSwap(false, true) {
		_ = Warn(ctx, fmt.Sprintf("%sfunction %q takes less time than making and freeing a copy of its argument for each call; "+
			"if it does not modify the argument, add .ReadOnly() to its definition", ownWarningPrefix, f.name))
	}
}

// needsClone reports whether assigning a value of type t does less than [task.Clone].
func needsClone(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Slice, reflect.Map, reflect.Pointer, reflect.Interface:
		return true
	case reflect.Array:
		return needsClone(t.Elem())
	case reflect.Struct:
		if t == reflect.TypeFor[time.Time]() {
			return false
		}
		for f := range t.Fields() {
			isSent := f.IsExported() && !strings.HasPrefix(f.Tag.Get("msgpack"), "-") // Clone clears the others
			if !isSent || needsClone(f.Type) {
				return true
			}
		}
	}
	return false
}
