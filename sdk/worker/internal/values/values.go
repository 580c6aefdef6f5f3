// Package values converts task results between the two forms in which a worker stores
// them: Go values, and encoded values received from a peer or client.
package values

import (
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// A Convertible is a stored value that must be converted for tasks and peers. All other
// values are passed to tasks unchanged.
type Convertible interface {
	// As converts the value to the parameter type t.
	As(t reflect.Type) (any, error)

	// Encode encodes the value for a peer.
	Encode() (wire.Opaque, error)
}

// A Retained is a reference-counted value stored on disk or in a program host. It is kept
// until the last call to Release.
type Retained interface {
	Retain() // adds a reference
	Release()
}

// A Hosted is a value stored in a program host.
type Hosted interface {
	Convertible
	Retained

	// EncodeExact is like Encode but fails if the value would not survive a round trip.
	EncodeExact() (wire.Opaque, error)

	// Lost returns the reason the value was lost, or nil if its program host still holds it.
	Lost() error
}

// A Lender is a stored value whose exact encoded form is in memory that can be unmapped as
// soon as it has been sent or written.
type Lender interface {
	// Lend returns the encoded value. Unless there is an error, the caller must call
	// giveBack once, and nothing may use data afterwards.
	Lend() (data wire.Opaque, release func(), err error)
}

// A FileWriter is a [Hosted] value whose program host can write it without making a copy.
type FileWriter interface {
	// WriteFile writes the value to an existing file or pipe, and returns how long writing
	// took. The content is an uncompressed spill file with zeros instead of the magic
	// bytes and checksum. The error wraps [errors.ErrUnsupported] if nothing was written
	// and the value should be fetched instead.
	WriteFile(path string) (time.Duration, error)
}

// Encoded is a value received from a peer or client. It is decoded on first use, because
// only the task knows its type, and is sent on to peers as the original bytes.
type Encoded struct {
	mu      sync.Mutex
	data    wire.Opaque
	shared  bool // data's large frames were moved to shared memory, if possible
	decoded any
	typ     reflect.Type // type of decoded; nil until first use
	taken   bool         // Take has decoded it
}

// NewEncoded returns a value that decodes data on demand.
func NewEncoded(data wire.Opaque) *Encoded { return &Encoded{data: data} }

// Encode implements Convertible.
func (e *Encoded) Encode() (wire.Opaque, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.data, nil
}

// EncodeShared returns the encoded value for a process that can read shared memory.
func (e *Encoded) EncodeShared() (wire.Opaque, error) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if !e.shared {
		e.shared = true
		var ok bool
		e.data, ok = e.data.Share()
		if ok {
			e.decoded = nil // it may pin the old frames, which are no longer needed
			e.typ = nil
		}
	}
	return e.data, nil
}

// Take decodes a copy that the caller may modify, if this is the value's first use. Otherwise it returns
// false: copying the result of As is faster than decoding again, and decoded frames are not copies.
func (e *Encoded) Take(t reflect.Type) (v any, ok bool, err error) {
	e.mu.Lock()
	data := e.data
	ok = !e.taken && e.typ == nil && len(data.Frames) == 0
	e.taken = true
	e.mu.Unlock()

	if ok {
		v, err = task.DecodeValue(data, t)
	}
	return v, ok, err
}

// As implements Convertible. Only the first decoded type is cached, since tasks rarely
// disagree on it.
func (e *Encoded) As(t reflect.Type) (any, error) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if t == nil {
		t = reflect.TypeFor[any]()
	}

	if e.typ == t {
		return e.decoded, nil
	}
	if v, ok := viewBytes(e.data, t); ok {
		return v, nil
	}

	v, err := task.DecodeValue(e.data, t)
	if err != nil {
		return nil, err
	}

	if e.typ == nil {
		e.decoded = v
		e.typ = t
	}
	return v, nil
}

// minViewed is the minimum size in bytes of a []byte that tasks receive without a copy.
// Smaller slices may share memory with identical values from other messages.
const minViewed = 1 << 10

// viewBytes returns the []byte encoded in o without copying it.
func viewBytes(o wire.Opaque, t reflect.Type) (any, bool) {
	if t != reflect.TypeFor[[]byte]() || len(o.Raw) < minViewed || len(o.Frames) > 0 {
		return nil, false
	}
	b, rest, err := msgp.ReadBytesZC(o.Raw)
	return slices.Clip(b), err == nil && len(rest) == 0
}

// As converts a stored value to type t.
func As(v any, t reflect.Type) (any, error) {
	if c, ok := v.(Convertible); ok {
		return c.As(t)
	}
	return v, nil
}

// Encode encodes a stored value for another process or for spilling.
func Encode(v any) (wire.Opaque, error) {
	if c, ok := v.(Convertible); ok {
		return c.Encode()
	}
	return task.EncodeLarge(v)
}

// Export encodes a stored value with its types, as another worker would receive it. It
// returns an error instead of a substitute for a value that Python cannot serialize.
func Export(v any) (o wire.Opaque, err error) {
	if e, ok := v.(interface{ Export() (wire.Opaque, error) }); ok {
		return e.Export()
	}

	o, err = Encode(v)
	if err == nil && o.Ref != nil {
		o, err = Encode(o.Ref)
	}
	if err != nil {
		return o, err
	}
	return o, CheckReceived(o)
}

// EncodeByReference wraps a stored value for an in-process peer, which receives Go values
// directly.
func EncodeByReference(v any) (wire.Opaque, error) {
	switch v := v.(type) {
	case nil:
		return wire.Opaque{}, nil
	case *Large:
		value, err := v.As(nil)
		return wire.Opaque{Ref: value}, err
	case Convertible:
		return v.Encode()
	}
	return wire.Opaque{Ref: v}, nil
}

// EncodeShared encodes a stored value for a peer that can read shared memory. A large
// value is copied there once and reused for later peers.
func EncodeShared(v any) (wire.Opaque, error) {
	if s, ok := v.(interface{ EncodeShared() (wire.Opaque, error) }); ok {
		return s.EncodeShared()
	}
	return Encode(v)
}

// NewItem wraps a value received from a peer or client for the state machine.
func NewItem(key wire.Key, data wire.Opaque) state.Item {
	if data.Ref != nil {
		nbytes := task.Sizeof(data.Ref)
		return state.Item{Key: key, Data: Store(data.Ref, nbytes), Nbytes: nbytes, Type: TypeName(data.Ref)}
	}
	return state.Item{Key: key, Data: NewEncoded(data), Nbytes: data.Nbytes()}
}

// ActorSize returns the size of an actor's object without reading it, since its goroutines may be running.
func ActorSize(object any) int64 {
	if s, ok := object.(task.Sizer); ok {
		return s.SizeBytes()
	}
	if v := reflect.Indirect(reflect.ValueOf(object)); v.IsValid() {
		return int64(v.Type().Size())
	}
	return 0
}

// TypeName returns the name of v's type as displayed by the scheduler.
func TypeName(v any) string {
	if v == nil {
		return "nil"
	}
	return reflect.TypeOf(v).String()
}
