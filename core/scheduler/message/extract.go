package message

import (
	"bytes"
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// maxNesting limits the depth of a value, since each level uses stack space.
const maxNesting = 512

// extractor copies a msgpack value and collects the frames it references, so that part of
// a message can be kept or sent without the rest.
type extractor struct {
	from   [][]byte
	frames [][]byte
	out    []byte
}

// Extract returns o, a value from a larger message, with only the frames that it references.
func Extract(o wire.Opaque) (wire.Opaque, error) {
	if len(o.Frames) == 0 || len(o.Raw) == 0 {
		return o, nil
	}

	c := &extractor{from: o.Frames, out: make([]byte, 0, len(o.Raw))}
	if _, err := c.value(o.Raw, 0); err != nil {
		return o, err
	}
	return wire.Opaque{Raw: c.out, Frames: c.frames}, nil
}

func (c *extractor) value(b []byte, depth int) ([]byte, error) {
	if depth > maxNesting {
		return b, fmt.Errorf("msgpack value nested deeper than %d levels", maxNesting)
	}

	switch msgp.NextType(b) {
	case msgp.ArrayType:
		n, rest, err := msgp.ReadArrayHeaderBytes(b)
		if err != nil {
			return b, err
		}
		c.out = append(c.out, b[:len(b)-len(rest)]...)
		return c.values(rest, int(n), depth)
	case msgp.MapType:
		return c.mapping(b, depth)
	}

	v, rest, err := NextValue(b)
	c.out = append(c.out, v...)
	return rest, err
}

func (c *extractor) values(b []byte, n, depth int) (_ []byte, err error) {
	for range n {
		if b, err = c.value(b, depth+1); err != nil {
			return b, err
		}
	}
	return b, nil
}

func (c *extractor) mapping(b []byte, depth int) ([]byte, error) {
	n, rest, err := msgp.ReadMapHeaderBytes(b)
	if err != nil {
		return b, err
	}

	c.out = append(c.out, b[:len(b)-len(rest)]...)

	if n == 1 && msgp.NextType(rest) == msgp.StrType {
		name, after, err := msgp.ReadStringZC(rest)
		if err != nil {
			return b, err
		}
		if s := string(name); s == "__Serialized__" || s == "__Pickled__" {
			c.out = append(c.out, rest[:len(rest)-len(after)]...)
			return c.placeholder(after)
		}
	}

	return c.values(rest, 2*int(n), depth)
}

// placeholder copies the frames referenced by a placeholder. The index of the first frame
// is at the start of b.
func (c *extractor) placeholder(b []byte) ([]byte, error) {
	i, rest, err := msgp.ReadInt64Bytes(b)
	if err != nil {
		return b, fmt.Errorf("missing frame index in placeholder: %w", err)
	}
	if i < 0 || i >= int64(len(c.from)) {
		return b, fmt.Errorf("placeholder frame index %d out of range: message has %d frames", i, len(c.from))
	}

	header, err := SplitMap(wire.Opaque{Raw: c.from[i]})
	if err != nil {
		return b, fmt.Errorf("header frame %d: %w", i, err)
	}

	subs, _, err := msgp.ReadInt64Bytes(header["num-sub-frames"].Raw)
	if err != nil {
		return b, fmt.Errorf("header frame %d: num-sub-frames: %w", i, err)
	}

	remaining := int64(len(c.from)) - i - 1
	if subs < 0 || subs > remaining {
		return b, fmt.Errorf("header frame %d declares %d frames, but only %d remain", i, subs, remaining)
	}

	c.out = msgp.AppendInt(c.out, len(c.frames))
	c.frames = append(c.frames, c.from[i:i+1+subs]...)
	return rest, nil
}

// Clone returns a deep copy of o. Values that outlive their message must be cloned;
// otherwise a few bytes keep the whole message in memory.
func Clone(o wire.Opaque) wire.Opaque {
	o = Encode(o)
	if extracted, err := Extract(o); err == nil {
		o = extracted
	}

	var frames [][]byte
	for _, f := range o.Frames {
		frames = append(frames, bytes.Clone(f))
	}
	return wire.Opaque{Raw: bytes.Clone(o.Raw), Frames: frames}
}

// Encode returns o as msgpack, encoding it first if it holds a Go value passed by
// reference within this process.
func Encode(o wire.Opaque) wire.Opaque {
	if o.Ref == nil || len(o.Raw) > 0 {
		return o
	}
	if b, err := msgp.AppendIntf(nil, o.Ref); err == nil {
		return wire.Opaque{Raw: b}
	}
	return wire.Opaque{Raw: msgp.AppendNil(nil)}
}
