package values

import (
	"bytes"
	"context"
	"reflect"
	"sync"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// An Object is a value in the process that runs Dask tasks.
type Object interface {
	Form

	// Matches reports whether the object is still equal to the value that data encodes.
	Matches(ctx context.Context, data wire.Opaque) bool
}

// Movable is a Python value that arrived in encoded form, from a client, a peer or the disk.
// It stays in that form until a Dask task needs it, and then moves to the Python process.
// From then on the [Object] is the value: tasks share it and may modify it, and it is what
// peers and spill files receive.
type Movable struct {
	// OnCopy, if non-nil, is called by DropFrames, since the object then has its own copy
	// of the data. It must be set before the value is moved.
	OnCopy func()

	mu       sync.Mutex
	users    int
	object   Object // nil until the value has moved
	exported bool   // Export has returned encoded

	// After the move, encoded is kept only while the object uses its large frames in place,
	// because shared memory is charged to the process that allocated it. If the object uses
	// only some of them, they are in frames.
	encoded *Mapped
	frames  [][]byte
}

// NewMovable returns a value whose only reference belongs to the caller. It takes over the
// caller's reference to encoded.
func NewMovable(encoded *Mapped) *Movable { return &Movable{users: 1, encoded: encoded} }

var (
	// wholePlaceholder is the msgpack data of a value that consists of one group of frames.
	wholePlaceholder = msgp.AppendInt(msgp.AppendString(msgp.AppendMapHeader(nil, 1), "__Serialized__"), 0)

	goMark = msgp.AppendString(msgp.AppendString(nil, "serializer"), "gdask")

	// goArrayHeader begins the header of an array or table from Go. Python puts the serializer later.
	goArrayHeader = msgp.AppendString(msgp.AppendString(msgp.AppendMapHeader(nil, 5), "serializer"), "dask")
)

// IsMovable reports whether an encoded value should be stored as a [Movable]. Go values are
// excluded because they would lose their types, and Python's scalars because they cannot change.
func IsMovable(o wire.Opaque) bool {
	if len(o.Frames) == 0 || !bytes.Equal(o.Raw, wholePlaceholder) {
		return false
	}

	header := o.Frames[0]
	if bytes.Contains(header, goMark) || bytes.HasPrefix(header, goArrayHeader) {
		return false
	}

	// The only element of a list or dict has the same frames as a scalar.
	serializer, _ := wire.Opaque{Raw: header}.Field("serializer")
	isScalar := len(o.Frames) == 2 && serializer.Text() == "pickle" && isSmallScalarPickle(o.Frames[1])
	return !isScalar
}

// Retain implements Retained.
func (m *Movable) Retain() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.users++
}

// Release implements Retained.
func (m *Movable) Release() {
	m.mu.Lock()
	m.users--
	if m.users > 0 {
		m.mu.Unlock()
		return
	}

	encoded, object := m.encoded, m.object
	m.encoded = nil
	m.frames = nil
	m.object = nil
	m.mu.Unlock()

	if encoded != nil {
		encoded.Release()
	}
	if object != nil {
		object.Release()
	}
}

// Object returns the object, or nil if the value has not moved. It is valid for as long as
// the caller has a reference to m.
func (m *Movable) Object() Object {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.object
}

// Move makes the result of newObject the value, unless it has already moved. If it returns
// true, the caller must send the result of Original to the object's process.
func (m *Movable) Move(newObject func() Object) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.object != nil || m.encoded == nil {
		return false
	}
	m.object = newObject()
	return true
}

// Original lends the encoded value that arrived, with its large frames in shared memory if
// possible. It fails after DropFrames. See [Lender].
func (m *Movable) Original() (data wire.Opaque, release func(), err error) {
	m.mu.Lock()
	encoded := m.encoded
	m.mu.Unlock()

	if encoded == nil {
		return data, nil, errReleased
	}
	return encoded.LendShared()
}

// DropFrames frees the encoded value except for the frames with the given indexes, which
// the object uses in place.
func (m *Movable) DropFrames(used []int) {
	m.mu.Lock()
	encoded := m.encoded
	drops := encoded != nil && !m.exported
	if drops {
		m.encoded = nil
		m.frames = keepFrames(encoded, used)
	}
	m.mu.Unlock()

	if drops {
		encoded.Release()
	}
	if m.OnCopy != nil {
		m.OnCopy()
	}
}

func keepFrames(encoded *Mapped, indexes []int) (frames [][]byte) {
	if len(indexes) == 0 {
		return nil
	}

	o, _ := encoded.Encode() // leaves the memory to the garbage collector, which frees each frame separately
	for _, i := range indexes {
		if i >= 0 && i < len(o.Frames) {
			frames = append(frames, o.Frames[i])
		}
	}
	return frames
}

// IsUnchanged reports whether the value is known to equal the one that arrived.
func (m *Movable) IsUnchanged(ctx context.Context) bool {
	object := m.Object()
	if object == nil {
		return true
	}

	data, release, err := m.Original()
	if err != nil {
		return false
	}
	defer release()

	return object.Matches(ctx, data)
}

// A Form is a form that a [Movable] can have.
type Form interface {
	Hosted
	Lender
}

// Current returns the [Object] if the value has moved, and otherwise a *[Mapped]. The caller
// must release it.
func (m *Movable) Current() Form {
	m.mu.Lock()
	defer m.mu.Unlock()

	var current Form
	switch {
	case m.object != nil:
		current = m.object
	case m.encoded != nil:
		current = m.encoded
	default:
		current = &Mapped{} // all of its methods return errReleased
	}

	current.Retain()
	return current
}

// As implements Convertible.
func (m *Movable) As(t reflect.Type) (any, error) {
	v := m.Current()
	defer v.Release()
	return v.As(t)
}

// Encode implements Convertible.
func (m *Movable) Encode() (wire.Opaque, error) {
	v := m.Current()
	defer v.Release()
	return v.Encode()
}

// EncodeExact implements Hosted.
func (m *Movable) EncodeExact() (wire.Opaque, error) {
	v := m.Current()
	defer v.Release()
	return v.EncodeExact()
}

// Lend implements Lender.
func (m *Movable) Lend() (data wire.Opaque, release func(), err error) {
	v := m.Current()
	defer v.Release()
	return v.Lend()
}

// Export implements [Export]. It returns the bytes that arrived for as long as the value is
// unchanged, because a pickle of the object may differ from them, and so would its hash.
func (m *Movable) Export() (wire.Opaque, error) {
	m.mu.Lock()
	m.exported = true
	encoded := m.encoded
	m.mu.Unlock()

	if encoded != nil && m.IsUnchanged(context.Background()) { // the wait ends with the process
		return Export(encoded)
	}

	v := m.Current()
	defer v.Release()
	return Export(v)
}

// Lost implements Hosted.
func (m *Movable) Lost() error {
	if object := m.Object(); object != nil {
		return object.Lost()
	}
	return nil
}
