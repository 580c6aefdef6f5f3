package values

import (
	"errors"
	"reflect"
	"slices"
	"sync"
	"unsafe"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/wire"
)

// Mapped is an encoded value in shared memory or a mapped file. It is reference counted
// like a [Hosted] value, and unmapped after the last Release. Otherwise its memory would
// stay allocated until the next garbage collection, in a process that rarely needs one.
//
// That is only safe while every user has a reference. As and the Encode methods return
// memory that the caller may keep, so they leave it to the garbage collector. Code that
// only passes the value on uses Lend.
type Mapped struct {
	mu     sync.Mutex
	users  int
	value  *Encoded // nil after the last Release
	unmap  func()   // nil if memory has been given to a caller without a reference
	caches []Cache
}

// A Cache keeps a value in another process, which prevents its memory from being freed.
type Cache interface {
	// Forget is called after the last Release of v.
	Forget(v *Mapped)
}

var errReleased = errors.New("worker: value was used after it had been released")

// NewMapped returns a value whose only reference belongs to the caller. Nothing else in
// this process may use the frames of data.
func NewMapped(data wire.Opaque) *Mapped {
	return &Mapped{users: 1, value: NewEncoded(data), unmap: sharedmemory.Own(data.Frames...)}
}

// NewUnowned is like NewMapped, for frames that other code may also use. They are left to
// the garbage collector.
func NewUnowned(data wire.Opaque) *Mapped { return &Mapped{users: 1, value: NewEncoded(data)} }

// HasSharedFrames reports whether any frame of data is in shared memory or a mapped file.
func HasSharedFrames(data wire.Opaque) bool {
	return slices.ContainsFunc(data.Frames, func(f []byte) bool {
		return len(f) >= wire.MinShared && sharedmemory.Contains(uintptr(unsafe.Pointer(unsafe.SliceData(f))))
	})
}

// Retain implements Retained.
func (m *Mapped) Retain() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.users++
}

// Release implements Retained.
func (m *Mapped) Release() {
	m.mu.Lock()
	m.users--
	if m.users > 0 {
		m.mu.Unlock()
		return
	}

	unmap := m.unmap
	caches := m.caches
	m.value = nil
	m.unmap = nil
	m.caches = nil
	m.mu.Unlock()

	if unmap != nil {
		unmap()
	}

	for _, c := range caches {
		c.Forget(m)
	}
}

// CachedIn records that c may hold the value. The caller must have a reference.
func (m *Mapped) CachedIn(c Cache) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !slices.Contains(m.caches, c) {
		m.caches = append(m.caches, c)
	}
}

// Lend implements Lender.
func (m *Mapped) Lend() (data wire.Opaque, release func(), err error) {
	return m.lend((*Encoded).Encode)
}

// LendShared is like Lend, but first moves large frames to shared memory, so that they are
// copied once for all local processes.
func (m *Mapped) LendShared() (data wire.Opaque, release func(), err error) {
	return m.lend((*Encoded).EncodeShared)
}

func (m *Mapped) lend(encode func(*Encoded) (wire.Opaque, error)) (data wire.Opaque, release func(), err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.value == nil {
		return data, nil, errReleased
	}

	m.users++
	data, err = encode(m.value)
	return data, m.Release, err
}

// expose returns the value for a caller that may keep its memory.
func (m *Mapped) expose() (*Encoded, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.value == nil {
		return nil, errReleased
	}
	m.unmap = nil
	return m.value, nil
}

// As implements Convertible.
func (m *Mapped) As(t reflect.Type) (any, error) {
	e, err := m.expose()
	if err != nil {
		return nil, err
	}
	return e.As(t)
}

// Encode implements Convertible.
func (m *Mapped) Encode() (wire.Opaque, error) {
	e, err := m.expose()
	if err != nil {
		return wire.Opaque{}, err
	}
	return e.Encode()
}

// EncodeExact implements Hosted.
func (m *Mapped) EncodeExact() (wire.Opaque, error) { return m.Encode() }

// Lost implements Hosted. The value outlives the process that sent it.
func (m *Mapped) Lost() error { return nil }
