package values

import (
	"reflect"
	"sync"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// Large holds a large Go value. The value is encoded into shared memory the first time
// another process on the host needs it. From then on only the encoded form is kept,
// unless the value would not survive a round trip.
type Large struct {
	sharing sync.Mutex   // held while encoding; does not block readers
	typ     reflect.Type // type to decode into

	mu     sync.Mutex
	value  any         // nil after sharing, until a task needs the value again
	shared wire.Opaque // encoded form; zero until another process needs it
}

// Store returns the form in which a worker stores v, whose size is nbytes.
func Store(v any, nbytes int64) any {
	if nbytes < wire.MinShared || v == nil {
		return v
	}

	switch v.(type) {
	case Convertible, Retained, wire.Opaque:
		return v
	}
	return &Large{value: v, typ: task.RoundTripType(v)}
}

// Type returns the type that the encoded value decodes into.
func (l *Large) Type() reflect.Type { return l.typ }

// As implements Convertible. As with other Go values, tasks receive the value unconverted.
func (l *Large) As(reflect.Type) (any, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.value != nil {
		return l.value, nil
	}

	v, err := task.DecodeValue(l.shared, l.typ)
	if err == nil {
		l.value = v
	}
	return v, err
}

// Encode implements Convertible.
func (l *Large) Encode() (wire.Opaque, error) {
	value, shared := l.get()
	if !shared.IsZero() {
		return shared, nil
	}
	return task.EncodeLarge(value)
}

func (l *Large) get() (value any, shared wire.Opaque) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.value, l.shared
}

// EncodeShared encodes the value for a process that can read shared memory.
func (l *Large) EncodeShared() (wire.Opaque, error) {
	l.sharing.Lock()
	defer l.sharing.Unlock()

	value, shared := l.get()
	if !shared.IsZero() {
		return shared, nil
	}

	o, err := task.EncodeLarge(value)
	if err != nil {
		return o, err
	}

	o, ok := o.Share()
	if !ok {
		return o, nil
	}

	exact := task.CheckRoundTrip(value) == nil

	l.mu.Lock()
	defer l.mu.Unlock()

	l.shared = o
	if exact {
		l.value = nil
	}

	return o, nil
}

// CheckExact returns an error if a stored value would not survive an encoding round trip.
func CheckExact(v any) error {
	if l, ok := v.(*Large); ok {
		v, _ = l.get() // nil if only the encoded form remains
	}
	if _, ok := v.(Convertible); ok {
		return nil
	}
	return task.CheckRoundTrip(v)
}
