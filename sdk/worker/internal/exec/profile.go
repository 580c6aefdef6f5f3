package exec

import (
	"context"
	"maps"
	"runtime/pprof"
	"strconv"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/taskprofile"
)

// labelGoroutine labels the calling goroutine and its descendants so that package
// taskprofile can find them. It returns the goroutine ID and a context carrying the
// labels.
func labelGoroutine() (uint64, context.Context) {
	id := goroutineID()
	labels := pprof.Labels(taskprofile.Label, strconv.FormatUint(id, 10))
	ctx := pprof.WithLabels(context.Background(), labels)
	pprof.SetGoroutineLabels(ctx)
	return id, ctx
}

// ProfileActor attributes the calling goroutine to actor in profiles until the returned
// function is called.
func (e *Executor) ProfileActor(actor wire.Key) (end func()) {
	id, _ := labelGoroutine()

	e.mu.Lock()
	defer e.mu.Unlock()

	if e.actors == nil {
		e.actors = map[uint64]wire.Key{}
	}
	e.actors[id] = actor

	return func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.actors, id)
	}
}

// RunningTasks returns the keys of the tasks and actors running in this process, by
// goroutine ID.
func (e *Executor) RunningTasks() map[uint64]wire.Key {
	e.mu.Lock()
	defer e.mu.Unlock()

	running := make(map[uint64]wire.Key, len(e.running)+len(e.actors))
	maps.Copy(running, e.actors)

	for r, id := range e.running {
		if r.remote == nil {
			running[id] = r.key
		}
	}
	return running
}
