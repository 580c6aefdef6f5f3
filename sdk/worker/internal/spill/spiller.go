// Package spill writes values to disk when a worker runs low on memory, and reads them
// back.
//
// The worker's state machine (package state) chooses which values to spill. A [Spiller]
// writes them and replaces each with a [Value].
//
// Large spilled values are used in place: their files are memory-mapped and passed to
// other processes like shared memory. Such a value stays on disk while tasks use it,
// since the kernel can evict its pages. If the disk fails while a function is reading it,
// the value is recomputed.
//
// The Python process writes its large values itself; see hosted.go. Its tasks may modify
// the values that they read back; see inplace.go.
package spill

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// Settings configures a Spiller.
type Settings struct {
	Dir         string // directory for spill files; created on first write
	MaxBytes    int64  // limit on the total file size; 0 means unlimited
	Compression Compression
	MaxInMemory int64             // limit in bytes on values in memory; 0 means unlimited
	Post        func(state.Event) // reports each outcome to the state machine
	Logger      hclog.Logger
}

// A Spiller writes values and removes files sequentially on a dedicated goroutine, so
// that tasks and heartbeats never wait for the disk.
type Spiller struct {
	settings Settings
	store    *store
	wake     chan struct{}
	problem  atomic.Pointer[string] // error from the most recent write, or nil

	mu          sync.Mutex
	pending     []state.Spill
	unneeded    []*Value
	logged      map[string]bool       // unspillable types that have already been logged
	undecodable map[reflect.Type]bool // types that could be written but not read back
	inPlace     map[*Value]bool       // values with a Python object that uses their file; see inplace.go
}

// New returns a new Spiller. The caller must call Run to start it.
func New(s Settings) *Spiller {
	return &Spiller{
		settings:    s,
		store:       newStore(s.Dir, s.MaxBytes, s.Compression),
		wake:        make(chan struct{}, 1),
		logged:      make(map[string]bool),
		undecodable: make(map[reflect.Type]bool),
		inPlace:     make(map[*Value]bool),
	}
}

// Disk returns the disk storage for incoming values that would take the process above
// room bytes. They count toward the same limit as spilled values.
func (s *Spiller) Disk(room int64) *sharedmemory.Disk {
	return &sharedmemory.Disk{
		Room:    room,
		Reserve: func(bytes int64) (string, error) { return s.store.dir, s.store.reserve(0, bytes) },
		Free:    s.store.free,
	}
}

// Stats returns cumulative read and write statistics.
func (s *Spiller) Stats() []ActivityStats { return s.store.meter.stats() }

// Problem returns the reason spilling is currently failing, such as a full disk, or "" if
// it is not.
func (s *Spiller) Problem() string {
	if text := s.problem.Load(); text != nil {
		return *text
	}
	return ""
}

// ClearProblem clears Problem. It is called when nothing needs to be spilled anymore.
func (s *Spiller) ClearProblem() { s.problem.Store(nil) }

// Add queues values to spill and spilled values to delete, without blocking. Values in
// program hosts are retained until they have been written.
func (s *Spiller) Add(orders []state.Spill, unneeded []any) {
	for i := range orders {
		if v, ok := orders[i].Data.(values.Hosted); ok {
			v.Retain()
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.pending = append(s.pending, orders...)
	for _, u := range unneeded {
		if v, ok := u.(*Value); ok {
			s.unneeded = append(s.unneeded, v)
		}
	}

	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Run processes the queue until ctx is done. It then removes the remaining files, as does
// the janitor if this process is killed first.
func (s *Spiller) Run(ctx context.Context) {
	s.store.janitor.enable()
	defer s.store.janitor.close()

	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}

		for ctx.Err() == nil {
			if didWork := s.runNext(); !didWork {
				break
			}
		}
	}
}

// runNext removes unneeded files or, if there are none, writes one value. It returns
// false if there was nothing to do.
func (s *Spiller) runNext() bool {
	s.mu.Lock()
	unneeded := s.unneeded
	s.unneeded = nil
	var next *state.Spill
	if len(unneeded) == 0 && len(s.pending) > 0 {
		first := s.pending[0]
		next = &first
		s.pending[0] = state.Spill{}
		s.pending = s.pending[1:]
		if len(s.pending) == 0 {
			s.pending = nil
		}
	}
	s.mu.Unlock()

	for _, v := range unneeded {
		v.Drop()
	}

	if next != nil {
		s.spill(next)
	}
	return next != nil || len(unneeded) > 0
}

// spill writes a value and reports the outcome to the state machine.
func (s *Spiller) spill(order *state.Spill) {
	hosted, _ := order.Data.(values.Hosted)
	if hosted != nil {
		defer hosted.Release()
	}

	v, err := s.write(order.Data, order.Type, order.Nbytes)
	_, permanent := errors.AsType[*task.CodecError](err)
	switch {
	case err != nil && hosted != nil && hosted.Lost() != nil:
		s.settings.Post([]state.Lost{{Key: order.Key, From: order.Data}})
		s.settings.Post(&state.SpillFailed{Spill: *order, Permanent: true})
	case err == nil:
		v.key = order.Key
		s.problem.Store(nil)
		s.settings.Post(&state.Spilled{Spill: *order, Data: v, DiskBytes: v.file.size})
	case permanent:
		s.logOnce(order, err)
		s.settings.Post(&state.SpillFailed{Spill: *order, Permanent: true})
	default:
		// Log only the first failure, since retries continue for as long as the disk is full.
		text := err.Error()
		if previous := s.problem.Swap(&text); previous == nil {
			s.settings.Logger.Error("failed to spill value; keeping it in memory and retrying later",
				"key", order.Key.Short(), "bytes", order.Nbytes, "error", err)
		}
		s.settings.Post(&state.SpillFailed{Spill: *order})
	}
}

// logOnce logs a warning once for each type that cannot be spilled.
func (s *Spiller) logOnce(order *state.Spill, err error) {
	s.mu.Lock()
	logged := s.logged[order.Type]
	s.logged[order.Type] = true
	s.mu.Unlock()

	if !logged {
		s.settings.Logger.Warn("cannot spill values of this type; keeping them in memory",
			"type", order.Type, "key", order.Key.Short(), "error", err)
	}
}

// write writes v to disk, using typ as its type name in errors. The error is a
// *task.CodecError if the failure is permanent.
func (s *Spiller) write(v any, typ string, nbytes int64) (*Value, error) {
	if movable, ok := v.(*values.Movable); ok {
		current := movable.Current()
		defer current.Release()
		v = current
	}

	spilled := &Value{spiller: s}
	var data wire.Opaque
	var err error
	if hosted, ok := v.(values.FileWriter); ok && nbytes >= wire.MinShared {
		spilled.file, err = s.store.writeHosted(hosted)
		if !errors.Is(err, errors.ErrUnsupported) {
			return spilled, err
		}
	}

	switch v := v.(type) {
	case *values.Encoded:
		data, err = v.Encode()
	case values.Hosted:
		var release func()
		data, release, err = borrow(v)
		if err == nil {
			defer release()
		} else if v.Lost() == nil {
			err = &task.CodecError{Type: typ, Why: err.Error()}
		}
	case wire.Opaque:
		data = v
		spilled.typ = opaqueType
	case *values.Large:
		spilled.typ = v.Type()
		data, err = s.encode(v, spilled.typ, typ)
	default:
		spilled.typ = task.RoundTripType(v)
		data, err = s.encode(v, spilled.typ, typ)
	}
	if err != nil {
		return nil, err
	}

	spilled.file, err = s.store.write(data)
	return spilled, err
}

// borrow returns the exact encoded form of v. See [values.Lender].
func borrow(v values.Hosted) (data wire.Opaque, release func(), err error) {
	if lender, ok := v.(values.Lender); ok {
		return lender.Lend()
	}
	data, err = v.EncodeExact()
	return data, func() {}, err
}

// encode encodes v so that it can later be decoded into t, using typ as its type name in errors.
func (s *Spiller) encode(v any, t reflect.Type, typ string) (wire.Opaque, error) {
	if err := values.CheckExact(v); err != nil {
		return wire.Opaque{}, err
	}
	if s.isUndecodable(t) {
		return wire.Opaque{}, &task.CodecError{Type: typ, Why: "an earlier value of this type failed to decode"}
	}

	start := time.Now()
	data, err := values.Encode(v)
	if err != nil {
		return data, &task.CodecError{Type: typ, Why: err.Error()}
	}

	s.store.meter.add(serialize, int64(len(data.Raw)), time.Since(start))
	return data, nil
}

// SpillLarge spills a task's result if it alone exceeds MaxInMemory, and stores the
// spilled value in d. If the disk is full, the result stays in memory. SpillLarge returns
// an error if the result cannot be encoded.
func (s *Spiller) SpillLarge(d *state.Done) error {
	limit := s.settings.MaxInMemory
	if limit <= 0 || d.Nbytes <= limit {
		return nil
	}

	v, err := s.write(d.Data, d.Type, d.Nbytes)
	if err == nil {
		v.key = d.Key
		d.Data = v
		d.DiskBytes = v.file.size
		d.Hosted = false
		return nil
	}

	if _, permanent := errors.AsType[*task.CodecError](err); !permanent {
		s.settings.Logger.Error("failed to spill large result; keeping it in memory",
			"key", d.Key.Short(), "bytes", d.Nbytes, "error", err)
		return nil
	}

	if _, err := values.Encode(d.Data); err != nil {
		return fmt.Errorf("worker: result of %d bytes exceeds the in-memory limit of %d bytes "+
			"(distributed.worker.memory.target) and cannot be spilled: %w; raise the memory limit or split the result",
			d.Nbytes, limit, err)
	}
	return nil
}

// keepInMemory disables spilling for type t after one of its values failed to decode.
func (s *Spiller) keepInMemory(t reflect.Type) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.undecodable[t] = true
}

func (s *Spiller) isUndecodable(t reflect.Type) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.undecodable[t]
}
