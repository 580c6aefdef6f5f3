package wire

import (
	"bytes"
	"slices"

	"github.com/tinylib/msgp/msgp"
)

// MarshalMsg implements msgp.Marshaler.
func (z KeyAddresses) MarshalMsg(b []byte) ([]byte, error) {
	b = msgp.AppendMapHeader(b, uint32(len(z)))
	for i := range z {
		b = append(b, z[i].Key...)
		b = appendStrings(b, z[i].Addresses)
	}
	return b, nil
}

// UnmarshalMsg implements msgp.Unmarshaler. Nil is read as empty.
func (z *KeyAddresses) UnmarshalMsg(b []byte) ([]byte, error) {
	out := slices.Grow((*z)[:0], entries(b))

	// Consecutive entries usually have the same addresses, which are then decoded only once.
	var encoded []byte
	var addresses []string
	rest, err := eachEntry(b, func(k Key, v []byte) (rest []byte, err error) {
		if len(v) > 0 && v[0] == 0x90 { // an empty list; see ComputeTask
			out = append(out, KeyAddress{Key: k})
			return v[1:], nil
		}

		if len(encoded) > 0 && bytes.HasPrefix(v, encoded) {
			rest = v[len(encoded):]
		} else {
			addresses, rest, err = readStrings(v)
			if err == nil {
				encoded = v[:len(v)-len(rest)]
			}
		}

		out = append(out, KeyAddress{Key: k, Addresses: addresses})
		return rest, err
	})

	*z = out
	return rest, err
}

// Msgsize implements msgp.Sizer.
func (z KeyAddresses) Msgsize() int {
	n := 5
	for i := range z {
		n += len(z[i].Key) + 5
		for _, a := range z[i].Addresses {
			n += len(a) + 5
		}
	}
	return n
}

// MarshalMsg implements msgp.Marshaler.
func (z KeySizes) MarshalMsg(b []byte) ([]byte, error) {
	b = msgp.AppendMapHeader(b, uint32(len(z)))
	for i := range z {
		b = append(b, z[i].Key...)
		b = msgp.AppendInt64(b, z[i].Nbytes)
	}
	return b, nil
}

// UnmarshalMsg implements msgp.Unmarshaler. Nil is read as empty.
func (z *KeySizes) UnmarshalMsg(b []byte) ([]byte, error) {
	out := slices.Grow((*z)[:0], entries(b))
	rest, err := eachEntry(b, func(k Key, v []byte) ([]byte, error) {
		f, v, err := readNumber(v)
		out = append(out, KeySize{Key: k, Nbytes: int64(f)})
		return v, err
	})

	*z = out
	return rest, err
}

// Msgsize implements msgp.Sizer.
func (z KeySizes) Msgsize() int {
	n := 5
	for i := range z {
		n += len(z[i].Key) + 9
	}
	return n
}

// MarshalMsg implements msgp.Marshaler. It writes a plain array.
func (z KeySet) MarshalMsg(b []byte) ([]byte, error) {
	b = msgp.AppendArrayHeader(b, uint32(len(z)))
	for _, k := range z {
		b = append(b, k...)
	}
	return b, nil
}

// UnmarshalMsg implements msgp.Unmarshaler. It accepts arrays, sets and nil.
func (z *KeySet) UnmarshalMsg(b []byte) ([]byte, error) {
	n, rest, err := readListHeader(b)
	if err != nil {
		return b, err
	}

	out := make(KeySet, 0, min(int(n), len(rest)))
	for range n {
		var k Key
		if k, rest, err = ParseKey(rest); err != nil {
			return b, err
		}
		out = append(out, k)
	}

	*z = out
	return rest, nil
}

// Msgsize implements msgp.Sizer.
func (z KeySet) Msgsize() int {
	n := 5
	for _, k := range z {
		n += len(k)
	}
	return n
}

// MarshalMsg implements msgp.Marshaler.
func (z DataMap) MarshalMsg(b []byte) ([]byte, error) {
	b = msgp.AppendMapHeader(b, uint32(len(z)))

	var err error
	for i := range z {
		b = append(b, z[i].Key...)
		if b, err = z[i].Value.MarshalMsg(b); err != nil {
			return b, err
		}
	}
	return b, nil
}

// UnmarshalMsg implements msgp.Unmarshaler. Nil is read as empty.
func (z *DataMap) UnmarshalMsg(b []byte) ([]byte, error) {
	out := slices.Grow((*z)[:0], entries(b))
	rest, err := eachEntry(b, func(k Key, v []byte) ([]byte, error) {
		var o Opaque
		v, err := o.UnmarshalMsg(v)
		out = append(out, DataItem{Key: k, Value: o})
		return v, err
	})

	*z = out
	return rest, err
}

// Msgsize implements msgp.Sizer.
func (z DataMap) Msgsize() int {
	n := 5
	for i := range z {
		n += len(z[i].Key) + z[i].Value.Msgsize()
	}
	return n
}

// EachOpaque calls f for each value.
func (z DataMap) EachOpaque(f func(*Opaque)) {
	for i := range z {
		f(&z[i].Value)
	}
}

// MarshalMsg implements msgp.Marshaler. A nil map is encoded as nil.
func (z Resources) MarshalMsg(b []byte) ([]byte, error) {
	if z == nil {
		return msgp.AppendNil(b), nil
	}

	b = msgp.AppendMapHeader(b, uint32(len(z)))
	for k, v := range z {
		b = msgp.AppendString(b, k)
		b = appendNumber(b, v)
	}
	return b, nil
}

// UnmarshalMsg implements msgp.Unmarshaler.
func (z *Resources) UnmarshalMsg(b []byte) ([]byte, error) {
	if msgp.IsNil(b) {
		*z = nil
		return msgp.ReadNilBytes(b)
	}

	n, rest, err := msgp.ReadMapHeaderBytes(b)
	if err != nil {
		return b, err
	}

	out := make(Resources, min(int(n), len(rest)))
	for range n {
		var k string
		var v float64
		if k, rest, err = readText(rest); err != nil {
			return b, err
		}
		if v, rest, err = readNumber(rest); err != nil {
			return b, err
		}
		out[k] = v
	}

	*z = out
	return rest, nil
}

// Msgsize implements msgp.Sizer.
func (z Resources) Msgsize() int {
	n := 5
	for k := range z {
		n += len(k) + 14
	}
	return n
}

// MarshalMsg implements msgp.Marshaler.
func (z Number) MarshalMsg(b []byte) ([]byte, error) { return appendNumber(b, float64(z)), nil }

// UnmarshalMsg implements msgp.Unmarshaler.
func (z *Number) UnmarshalMsg(b []byte) ([]byte, error) {
	f, rest, err := readNumber(b)
	*z = Number(f)
	return rest, err
}

// Msgsize implements msgp.Sizer.
func (z Number) Msgsize() int { return 9 }

// MarshalMsg implements msgp.Marshaler.
func (z Priority) MarshalMsg(b []byte) ([]byte, error) {
	b = msgp.AppendArrayHeader(b, uint32(len(z)))
	for _, f := range z {
		b = appendNumber(b, f)
	}
	return b, nil
}

// UnmarshalMsg implements msgp.Unmarshaler. Nil is read as empty.
func (z *Priority) UnmarshalMsg(b []byte) ([]byte, error) {
	n, rest, err := readListHeader(b)
	if err != nil {
		return b, err
	}

	out := make(Priority, 0, min(int(n), len(rest)))
	for range n {
		var f float64
		if f, rest, err = readNumber(rest); err != nil {
			return b, err
		}
		out = append(out, f)
	}

	*z = out
	return rest, nil
}

// Msgsize implements msgp.Sizer.
func (z Priority) Msgsize() int { return 5 + 9*len(z) }
