package acceptedwork

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// This file connects a program's clusters, its clients and Main, which are in packages that cannot import each other.

// The reasons for not waiting.
var (
	ErrInterrupted = errors.New("interrupted")
	ErrFailed      = errors.New("the program failed")
)

// A Sender is a client that may have fire-and-forget tasks on their way to a scheduler.
type Sender interface {
	// AwaitConfirmation returns once the scheduler has them, or ctx is done.
	AwaitConfirmation(ctx context.Context)
}

var program struct {
	mu       sync.Mutex
	clusters []*owned
	senders  map[Sender]struct{}
	aborted  error // set by Abort
}

// owned is a cluster that this program has started and not closed.
type owned struct {
	cluster any
	ask     Asker
	cancel  context.CancelCauseFunc
	ctx     context.Context // cancelled by Abort and Disown

	disowned atomic.Bool
	mu       sync.Mutex // held while waiting
	err      error      // set once the work has been given up
}

// Own makes [Finish] wait for a cluster, which must be a pointer.
func Own(cluster any, ask Asker) {
	o := &owned{cluster: identity(cluster), ask: ask}
	o.ctx, o.cancel = context.WithCancelCause(context.Background())

	program.mu.Lock()
	defer program.mu.Unlock()

	program.clusters = append(program.clusters, o)
	if program.aborted != nil {
		o.cancel(program.aborted)
	}
}

// Disown undoes [Own], and silently ends any wait for the cluster.
func Disown(cluster any) {
	program.mu.Lock()
	defer program.mu.Unlock()

	if i := indexOf(cluster); i >= 0 {
		program.clusters[i].disowned.Store(true)
		program.clusters[i].cancel(nil)
		program.clusters = slices.Delete(program.clusters, i, i+1)
	}
}

// indexOf returns the position of a cluster, or -1. The caller must hold program.mu.
func indexOf(cluster any) int {
	id := identity(cluster)
	return slices.IndexFunc(program.clusters, func(o *owned) bool { return o.cluster == id })
}

// identity returns what a cluster has in common with its copies, which a method with a value receiver gets.
func identity(cluster any) any {
	if c, ok := cluster.(Cluster); ok {
		return c.Done()
	}
	return cluster
}

// AddSender makes [Finish] wait for a client's messages first, until [RemoveSender] is called.
func AddSender(s Sender) {
	program.mu.Lock()
	defer program.mu.Unlock()

	if program.senders == nil {
		program.senders = map[Sender]struct{}{}
	}
	program.senders[s] = struct{}{}
}

// RemoveSender undoes [AddSender].
func RemoveSender(s Sender) {
	program.mu.Lock()
	defer program.mu.Unlock()
	delete(program.senders, s)
}

// Abort ends all current and future waits.
func Abort(cause error) {
	program.mu.Lock()
	defer program.mu.Unlock()

	program.aborted = cause
	for _, o := range program.clusters {
		o.cancel(cause)
	}
}

// Finish calls [Wait] for a cluster that is about to close, unless it is not owned. It also prints the error, since
// a deferred Close would lose it.
func Finish(cluster any) error {
	program.mu.Lock()
	i := indexOf(cluster)
	if i < 0 {
		program.mu.Unlock()
		return nil
	}
	o := program.clusters[i]
	program.mu.Unlock()

	defer Disown(cluster)
	if isPanicking() {
		o.cancel(ErrFailed)
	}
	return o.finish()
}

// FinishAll is like [Finish] for the clusters that are still open when the program ends.
func FinishAll() (err error) {
	program.mu.Lock()
	clusters := slices.Clone(program.clusters)
	program.mu.Unlock()

	for _, o := range clusters {
		err = errors.Join(err, o.finish())
	}
	return err
}

func (o *owned) finish() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil || o.disowned.Load() {
		return o.err
	}

	awaitSenders(o.ctx)
	if err := Wait(o.ctx, o.ask, os.Stderr); err != nil && !o.disowned.Load() {
		o.err = err
		_, _ = fmt.Fprintln(os.Stderr, "gdask: "+textutil.EscapeError(err))
	}
	return o.err
}

// awaitSenders makes sure that the scheduler counts what open clients have just sent.
func awaitSenders(ctx context.Context) {
	timeout := replyTimeout
	if ctx.Err() != nil {
		ctx = context.WithoutCancel(ctx)
		timeout = countTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	program.mu.Lock()
	senders := slices.Collect(maps.Keys(program.senders))
	program.mu.Unlock()

	for _, s := range senders {
		s.AwaitConfirmation(ctx)
	}
}

// isPanicking reports whether the caller was deferred by a function that has panicked. Unlike recover, it lets the panic continue.
func isPanicking() bool {
	var callers [32]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for {
		frame, more := frames.Next()
		if frame.Function == "runtime.gopanic" {
			return true
		}
		if !more {
			return false
		}
	}
}
