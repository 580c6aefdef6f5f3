package service

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"sync"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/wait"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
)

// maxExited is the number of exited workers retained for Watch.
const maxExited = 256

// workerEntry tracks one worker in the process. Its fields are guarded by the table's
// lock, except that worker is set once, before find can return the entry, and may then be
// read without the lock.
type workerEntry struct {
	id                   string
	cancelStart          context.CancelCauseFunc
	name                 string
	addr                 string
	state                workerv1.WorkerState
	err                  string
	schedulerLost        bool
	worker               Running
	joinedDuringShutdown bool // joined during shutdown; Start will stop it
}

// workerTable tracks the workers in the process.
type workerTable struct {
	mu       sync.Mutex
	entries  []*workerEntry // in start order
	lastID   int
	closed   bool          // whether new workers are rejected
	watchers int           // number of active Watch calls
	changed  wait.Notifier // notified when the other fields or the entries change
}

var errClosing = errors.New("start: the plugin is shutting down")

// add adds an entry for a worker that is starting.
func (t *workerTable) add(name string, cancelStart context.CancelCauseFunc) (*workerEntry, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.closed {
		return nil, errClosing
	}

	t.lastID++
	e := &workerEntry{
		id:          strconv.Itoa(t.lastID),
		cancelStart: cancelStart,
		name:        name,
		state:       workerv1.WorkerState_WORKER_STATE_STARTING,
	}
	t.entries = append(t.entries, e)
	t.changed.Notify()
	return e, nil
}

// failUnfinished marks a worker as exited if its start neither succeeded nor failed,
// which happens after a panic.
func (t *workerTable) failUnfinished(e *workerEntry) {
	t.mu.Lock()
	starting := e.state == workerv1.WorkerState_WORKER_STATE_STARTING
	t.mu.Unlock()

	if starting {
		t.setExited(e, errors.New("start: the worker class panicked"))
	}
}

// setJoined marks a worker as running and tracks it until it exits. It returns errClosing
// if the plugin is shutting down.
func (t *workerTable) setJoined(e *workerEntry, run Running) error {
	// Calls into the class, so do not hold the lock.
	name := run.Name()
	address := run.Address()

	t.mu.Lock()
	defer t.mu.Unlock()

	e.worker = run
	e.name = name
	e.addr = address
	e.state = workerv1.WorkerState_WORKER_STATE_RUNNING
	go t.follow(e, run) // returns when the worker exits
	t.changed.Notify()

	if t.closed {
		e.joinedDuringShutdown = true
		return errClosing
	}
	return nil
}

// statusWatcher is implemented by workers that report their status, using Dask's status names.
type statusWatcher interface {
	Watch(ctx context.Context) iter.Seq[string]
}

// follow keeps a worker's state up to date until it exits.
func (t *workerTable) follow(e *workerEntry, run Running) {
	if s, ok := run.(statusWatcher); ok {
		for status := range s.Watch(context.Background()) { // stops when the worker exits
			t.setState(e, stateOf(status))
		}
	}
	<-run.Done()
	t.setExited(e, run.Err())
}

// markExitedIfDone marks a worker as exited if it is done. The follow goroutine does the same, but
// possibly not before gdask's next List call.
func (t *workerTable) markExitedIfDone(e *workerEntry) {
	select {
	case <-e.worker.Done():
		t.setExited(e, e.worker.Err())
	default:
	}
}

func stateOf(status string) workerv1.WorkerState {
	switch status {
	case "paused":
		return workerv1.WorkerState_WORKER_STATE_PAUSED
	case "closing_gracefully", "closing", "closed":
		return workerv1.WorkerState_WORKER_STATE_DRAINING
	}
	return workerv1.WorkerState_WORKER_STATE_RUNNING
}

// setState updates the state of a worker that has not exited.
func (t *workerTable) setState(e *workerEntry, s workerv1.WorkerState) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if e.state != workerv1.WorkerState_WORKER_STATE_EXITED && e.state != s {
		e.state = s
		t.changed.Notify()
	}
}

// setExited marks a worker as exited and prunes the oldest exited workers.
func (t *workerTable) setExited(e *workerEntry, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	e.state = workerv1.WorkerState_WORKER_STATE_EXITED
	e.joinedDuringShutdown = false

	if err != nil {
		e.err = err.Error()
		e.schedulerLost = errors.Is(err, knownerrors.ErrSchedulerLost)
	}

	excess := -maxExited
	for _, entry := range t.entries {
		if entry.state == workerv1.WorkerState_WORKER_STATE_EXITED {
			excess++
		}
	}

	kept := t.entries[:0]
	for _, entry := range t.entries {
		if excess > 0 && entry.state == workerv1.WorkerState_WORKER_STATE_EXITED {
			excess--
			continue
		}
		kept = append(kept, entry)
	}

	clear(t.entries[len(kept):])
	t.entries = kept
	t.changed.Notify()
}

// find returns the worker with the given ID if it has joined and not exited, or nil.
func (t *workerTable) find(id string) *workerEntry {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, e := range t.entries {
		if e.id == id && e.worker != nil && e.state != workerv1.WorkerState_WORKER_STATE_EXITED {
			return e
		}
	}
	return nil
}

// snapshot returns the state of all workers and a channel that is closed on the next change.
func (t *workerTable) snapshot() (infos []*workerv1.WorkerInfo, changed <-chan struct{}, closed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, e := range t.entries {
		infos = append(infos, &workerv1.WorkerInfo{
			Id:            e.id,
			Name:          e.name,
			Address:       e.addr,
			State:         e.state,
			Error:         e.err,
			SchedulerLost: e.schedulerLost,
		})
	}
	return infos, t.changed.Next(), t.closed && t.runningLocked() == 0
}

// runningLocked counts the workers that have not exited.
func (t *workerTable) runningLocked() (n int) {
	for _, e := range t.entries {
		if e.state != workerv1.WorkerState_WORKER_STATE_EXITED {
			n++
		}
	}
	return n
}

// addWatcher registers a Watch call until remove is called.
func (t *workerTable) addWatcher() (remove func()) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.watchers++
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.watchers--
		t.changed.Notify()
	}
}

// stopAll rejects new workers, cancels pending starts, and stops the workers that have
// joined. It returns once they have all exited and every Watch call has reported it, or
// when ctx is done, since gdask may have stopped reading.
func (t *workerTable) stopAll(ctx context.Context, reason string) error {
	t.mu.Lock()
	t.closed = true
	t.changed.Notify()
	for _, e := range t.entries {
		if e.state == workerv1.WorkerState_WORKER_STATE_STARTING {
			e.cancelStart(errClosing)
		}
	}

	runs := t.joinedLocked()
	t.mu.Unlock()

	errs := make([]error, len(runs)+1)
	var wg sync.WaitGroup
	for i, run := range runs {
		wg.Go(func() { errs[i] = run.Stop(ctx, reason) })
	}

	errs[len(runs)] = t.waitUntilZero(ctx, t.joiningLocked, "still joining")
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}

	if err := t.waitUntilZero(ctx, t.runningLocked, "still running after being stopped"); err != nil {
		return err
	}

	// A timeout is not an error here, since the workers have exited.
	_ = t.waitUntilZero(ctx, func() int { return t.watchers }, "watched")
	return nil
}

// joinedLocked returns the workers that have joined and not exited.
func (t *workerTable) joinedLocked() (runs []Running) {
	for _, e := range t.entries {
		if e.worker != nil && e.state != workerv1.WorkerState_WORKER_STATE_EXITED {
			runs = append(runs, e.worker)
		}
	}
	return runs
}

// joiningLocked counts the workers that are starting, or that joined too late and have
// yet to be stopped by Start.
func (t *workerTable) joiningLocked() (n int) {
	for _, e := range t.entries {
		if e.state == workerv1.WorkerState_WORKER_STATE_STARTING || e.joinedDuringShutdown {
			n++
		}
	}
	return n
}

// waitUntilZero waits until countLocked returns 0. The what argument describes the counted
// workers in the error.
func (t *workerTable) waitUntilZero(ctx context.Context, countLocked func() int, what string) error {
	for {
		t.mu.Lock()
		n := countLocked()
		changed := t.changed.Next()
		t.mu.Unlock()

		if n == 0 {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("stop: %d workers are %s: %w", n, what, context.Cause(ctx))
		}
	}
}
