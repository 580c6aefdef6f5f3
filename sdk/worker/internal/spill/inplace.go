package spill

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// A Python value that is read back becomes an object that Dask tasks share and may modify.
// Usually it then returns to memory, and its file is removed. An object that uses the file's
// pages in place needs almost no memory, so its value stays on disk and keeps the object for
// later tasks. When memory is low, the object is dropped if it still matches the file, which
// saves writing it again. Otherwise it returns to memory.

// newMovable returns the loaded form of a Python value. Nothing else uses the memory of data.
func (v *Value) newMovable(data wire.Opaque) *values.Movable {
	movable := values.NewMovable(values.NewMapped(data))
	movable.OnCopy = func() {
		if wasMapped := v.mapped.Swap(false); wasMapped {
			v.returnToMemory(false)
		}
	}
	return movable
}

// Object returns the Python object that was read from the file, or nil if there is none. It
// supersedes the file, and is valid while the caller has retained v.
func (v *Value) Object() values.Object {
	if movable, ok := v.cached().(*values.Movable); ok {
		return movable.Object()
	}
	return nil
}

// keepsObjectLocked reports whether the loaded value must outlive its readers.
func (v *Value) keepsObjectLocked() bool {
	movable, ok := v.loaded.(*values.Movable)
	return ok && !v.dropped && v.StaysOnDisk() && movable.Object() != nil
}

// returnToMemory offers the loaded Python value to the state machine instead of the file.
func (v *Value) returnToMemory(modified bool) {
	v.mu.Lock()
	movable, ok := v.loaded.(*values.Movable)
	if ok {
		movable.Retain()
		v.readers++ // tasks that start before the machine has the event must get the same object
	}
	v.mu.Unlock()

	if ok {
		event := &state.Unspilled{Key: v.key, From: v, Data: movable, Hosted: true, Modified: modified}
		v.spiller.settings.Post([]state.Event{event, v.Release})
	}
}

func (s *Spiller) setInPlace(v *Value, inPlace bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if inPlace {
		s.inPlace[v] = true
	} else {
		delete(s.inPlace, v)
	}
}

// maxComparisons is the number of objects that are compared with their files concurrently.
// Each comparison mostly waits for the GIL.
const maxComparisons = 16

// ReleaseObjects drops the unused Python objects of values on disk, and returns those that
// were modified to memory. It stops when ctx is done.
func (s *Spiller) ReleaseObjects(ctx context.Context) {
	s.mu.Lock()
	inPlace := slices.Collect(maps.Keys(s.inPlace))
	s.mu.Unlock()

	for group := range slices.Chunk(inPlace, maxComparisons) {
		var wg sync.WaitGroup
		for _, v := range group {
			wg.Go(func() { v.releaseObject(ctx) })
		}
		wg.Wait()
	}
}

func (v *Value) releaseObject(ctx context.Context) {
	v.mu.Lock()
	movable, ok := v.loaded.(*values.Movable)
	if !ok || v.readers > 0 || ctx.Err() != nil {
		v.mu.Unlock()
		return
	}
	v.readers++
	retains := v.retains
	v.mu.Unlock()

	defer v.Release()

	if !movable.IsUnchanged(ctx) {
		if ctx.Err() == nil {
			v.returnToMemory(true)
		}
		return
	}

	v.mu.Lock()
	defer v.mu.Unlock()

	if v.retains == retains { // otherwise a task may have modified it since the comparison
		v.loaded = nil
		v.spiller.setInPlace(v, false)
		movable.Release()
	}
}
