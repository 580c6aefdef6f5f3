package actor

import (
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// refMarker tags every encoded Ref.
const refMarker = "gdask-actor"

// A Ref is a handle to an actor. It stands in for the actor in arguments and results.
type Ref struct {
	Key     wire.Key // key of the task that created the actor
	Address string   // contact address of the actor's worker
	Type    string   // name of the object's type, for display
}

// MarshalBinary implements encoding.BinaryMarshaler.
func (r Ref) MarshalBinary() ([]byte, error) {
	b := msgp.AppendArrayHeader(nil, 4)
	b = msgp.AppendString(b, refMarker)
	b = msgp.AppendBytes(b, []byte(r.Key))
	b = msgp.AppendString(b, r.Address)
	return msgp.AppendString(b, r.Type), nil
}

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (r *Ref) UnmarshalBinary(b []byte) error {
	var marker string
	n, rest, err := msgp.ReadArrayHeaderBytes(b)
	if err == nil {
		marker, rest, err = msgp.ReadStringBytes(rest)
	}
	if err != nil || n != 4 || marker != refMarker {
		return fmt.Errorf("actor: value of %d bytes is not an actor handle; "+
			"check that the argument is an actor's future", len(b))
	}

	key, rest, err := msgp.ReadBytesZC(rest)
	if err == nil {
		r.Key = wire.Key(key)
		r.Address, rest, err = msgp.ReadStringBytes(rest)
	}
	if err == nil {
		r.Type, _, err = msgp.ReadStringBytes(rest)
	}
	if err != nil {
		return fmt.Errorf("actor: corrupt actor handle: %w", err)
	}
	return nil
}

// Opaque returns the handle as an encoded value.
func (r Ref) Opaque() wire.Opaque {
	b, _ := r.MarshalBinary() // never fails
	return wire.BytesOpaque(b)
}
