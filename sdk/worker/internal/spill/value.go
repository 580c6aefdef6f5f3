package spill

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// A Value represents a spilled value. Its file is kept as long as the Value is retained,
// even after Drop.
type Value struct {
	key     wire.Key
	file    *file
	typ     reflect.Type // type to decode into; nil if the value arrived encoded
	spiller *Spiller

	mapped atomic.Bool // see StaysOnDisk

	mu      sync.Mutex
	readers int
	retains uint64 // number of calls to Retain
	dropped bool
	loaded  any // nil until loaded, and when there are no readers; but see keepsObjectLocked

	loading sync.Mutex // held while reading the file
}

var opaqueType = reflect.TypeFor[wire.Opaque]()

// Retain keeps the file from being removed until a matching Release.
func (v *Value) Retain() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.readers++
	v.retains++
}

// Release undoes a Retain. The last Release also drops the cached value, so that a
// spilled value uses no memory.
func (v *Value) Release() {
	v.mu.Lock()
	v.readers--
	v.cleanUpAndUnlock()
}

// Drop removes the file, either immediately or after the last Release.
func (v *Value) Drop() {
	v.mu.Lock()
	v.dropped = true
	v.cleanUpAndUnlock()
}

// cleanUpAndUnlock frees what is no longer needed. The caller must hold v.mu.
func (v *Value) cleanUpAndUnlock() {
	if v.readers > 0 {
		v.mu.Unlock()
		return
	}

	keeps := v.keepsObjectLocked()
	if _, movable := v.loaded.(*values.Movable); movable {
		v.spiller.setInPlace(v, keeps)
	}
	if keeps {
		v.mu.Unlock()
		return
	}

	loaded := v.loaded
	remove := v.dropped
	v.loaded = nil
	v.mu.Unlock()

	if retained, ok := loaded.(values.Retained); ok {
		retained.Release()
	}
	if remove {
		v.removeFile()
	}
}

func (v *Value) removeFile() {
	// The janitor may have removed the file already.
	if err := v.file.remove(); err != nil && !errors.Is(err, os.ErrNotExist) {
		v.spiller.settings.Logger.Warn("failed to remove spill file", "error", err)
	}
}

// Check returns an error if the file is no longer readable.
func (v *Value) Check() error {
	f, err := os.Open(v.file.path)
	if err != nil {
		return err
	}

	checkErr := checkFile(f, v.file.size)
	closeErr := f.Close()
	return errors.Join(checkErr, closeErr)
}

// Lend implements [values.Lender].
func (v *Value) Lend() (data wire.Opaque, release func(), err error) {
	data, err = v.file.readAlone()
	return data, sharedmemory.Own(data.Frames...), err
}

// Load returns the value in its original in-memory form. Concurrent callers share a
// single read. The caller must have retained v.
func (v *Value) Load() (any, error) {
	v.loading.Lock()
	defer v.loading.Unlock()

	if loaded := v.cached(); loaded != nil {
		return loaded, nil
	}

	read := v.file.read
	if v.typ == nil {
		read = v.file.readAlone
	}

	data, err := read()
	if err != nil {
		return nil, err
	}

	loaded, err := v.decode(data)
	if err != nil {
		return nil, err
	}

	v.mu.Lock()
	v.loaded = loaded
	v.mu.Unlock()

	if _, movable := loaded.(*values.Movable); movable && !v.StaysOnDisk() {
		v.returnToMemory(false)
	}
	return loaded, nil
}

func (v *Value) cached() any {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.loaded
}

func (v *Value) decode(data wire.Opaque) (any, error) {
	switch v.typ {
	case nil:
		mapped := isMapped(data)
		v.mapped.Store(mapped)
		if values.IsMovable(data) {
			return v.newMovable(data), nil
		}
		if mapped {
			return values.NewMapped(data), nil
		}
		return values.NewEncoded(data), nil
	case opaqueType:
		v.mapped.Store(isMapped(data))
		return data, nil
	}

	start := time.Now()
	var decoded any
	var err error
	readErr := sharedmemory.CatchReadError(func() error {
		decoded, err = task.DecodeValue(data, v.typ)
		return nil
	})
	if readErr != nil {
		return nil, readErr
	}

	v.spiller.store.meter.add(deserialize, v.file.size, time.Since(start))
	if err != nil {
		v.spiller.keepInMemory(v.typ)
		return nil, fmt.Errorf("worker: failed to decode spilled value: %w", err)
	}

	slice := reflect.ValueOf(decoded)
	v.mapped.Store(slice.Kind() == reflect.Slice && sharedmemory.Contains(slice.Pointer()))
	return values.Store(decoded, task.Sizeof(decoded)), nil
}

// isMapped reports whether all large frames of data are mapped from its file rather than
// decompressed.
func isMapped(data wire.Opaque) bool {
	mapped := false
	for _, f := range data.Frames {
		if len(f) < wire.MinShared {
			continue
		}
		mapped = sharedmemory.Contains(uintptr(unsafe.Pointer(unsafe.SliceData(f))))
		if !mapped {
			return false
		}
	}
	return mapped
}

// StaysOnDisk reports whether the loaded value is backed by its file. The kernel can
// evict those pages, so tasks can use the value without it consuming memory.
func (v *Value) StaysOnDisk() bool { return v.mapped.Load() }

// Lost logs that the file is unreadable and returns the event that makes the scheduler
// recompute the value.
func (v *Value) Lost(key wire.Key, err error) state.Lost {
	v.spiller.settings.Logger.Error("failed to read spilled value; discarding it", "key", key.Short(), "error", err)
	return state.Lost{Key: key, From: v}
}
