// Package sharedspec stores the parts that run specs share only once. [Interner] finds them by comparing
// bytes. Within a graph, Python finds them itself, in sdk/python/gdask_pickle/runspecs.py.
//
// A run spec is a header frame with a pickle, followed by the pickle's buffers. Instead of
// the pickle, the first field of the header may be
//
//	"gdask-shared": [number, carried, offset, rest]
//
// The pickle is then rest, with the first frame of a part inserted at offset. The part's
// other frames precede the task's own buffers. Parts are numbered from 0 in each graph. The
// first task that uses a part carries it in the frames after its header, and carried is
// their number; in later tasks it is 0.
//
// Parts may have frames in common, such as an array that tasks combine with different models.
// Only the first part carries such a frame. Later ones carry an empty frame, and list it in
// the second field of the header:
//
//	"gdask-repeated": [[position, number of the earlier part, position in that part], ...]
//
// [Link] makes each task refer to the frames of its part, so a part lives as long as any of
// its tasks. [Expand] returns the ordinary run spec, which is all that tasks and clients see.
package sharedspec

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/specparts"
)

// field is the encoded name of the header field, and the start of its list.
const field = "\xacgdask-shared\x94"

// repeatedField is the encoded name of the header field that may follow it.
const repeatedField = "\xaegdask-repeated"

// Is reports whether a run spec has a shared part.
func Is(spec wire.Opaque) bool {
	return len(spec.Frames) > 0 && len(spec.Frames[0]) > 0 && bytes.HasPrefix(spec.Frames[0][1:], []byte(field))
}

type reference struct {
	number, carried, offset int
	rest                    []byte
	otherFields             []byte
}

func parse(spec wire.Opaque) (r reference, err error) {
	b := spec.Frames[0][1+len(field):]
	for _, n := range []*int{&r.number, &r.carried, &r.offset} {
		if *n, b, err = msgp.ReadIntBytes(b); err != nil {
			return r, err
		}
	}

	if r.rest, r.otherFields, err = msgp.ReadBytesZC(b); err != nil {
		return r, err
	}
	if min(r.number, r.carried, r.offset) < 0 || r.offset > len(r.rest) || r.carried >= len(spec.Frames) {
		return r, errors.New("a number is out of range")
	}
	return r, nil
}

// fillRepeated replaces the empty frames that a new part carries with those of earlier parts.
func fillRepeated(fields []byte, part [][]byte, earlier [][][]byte) error {
	b, ok := bytes.CutPrefix(fields, []byte(repeatedField))
	if !ok {
		return nil
	}

	count, b, err := msgp.ReadArrayHeaderBytes(b)
	if err != nil {
		return err
	}

	for range count {
		if b, ok = bytes.CutPrefix(b, []byte("\x93")); !ok {
			return errors.New("a repeated frame is not a list of three numbers")
		}

		var position, number, source uint
		for _, n := range []*uint{&position, &number, &source} {
			if *n, b, err = msgp.ReadUintBytes(b); err != nil {
				return err
			}
		}

		if position >= uint(len(part)) || number >= uint(len(earlier)) || source >= uint(len(earlier[number])) {
			return fmt.Errorf("frame %d cannot repeat frame %d of part %d: one of them does not exist", position, source, number)
		}
		part[position] = earlier[number][source]
	}

	return nil
}

// Link adds the frames of the shared parts to the run specs of a graph, without copying them.
func Link(tasks []wire.TaskDef) error {
	var parts [][][]byte
	for i := range tasks {
		spec := &tasks[i].RunSpec
		if !Is(*spec) {
			continue
		}

		r, err := parse(*spec)
		switch {
		case err != nil:
			return fmt.Errorf("task %s has an invalid reference to a shared part: %w", tasks[i].Key, err)
		case r.carried > 0 && r.number == len(parts):
			part := spec.Frames[1 : 1+r.carried]
			if err := fillRepeated(r.otherFields, part, parts); err != nil {
				return fmt.Errorf("task %s carries an invalid shared part: %w", tasks[i].Key, err)
			}
			parts = append(parts, part)
		case r.carried == 0 && r.number < len(parts):
			spec.Frames = slices.Concat(spec.Frames[:1], parts[r.number], spec.Frames[1:])
		default:
			return fmt.Errorf("task %s uses shared part %d out of order: the graph has sent %d so far",
				tasks[i].Key, r.number, len(parts))
		}
	}

	return nil
}

// Expand returns the complete form of a run spec that [Link] or an [Interner] has seen. It has the bytes that
// the client would have sent without sharing, since workers hash them for fingerprints.
func Expand(spec wire.Opaque) wire.Opaque {
	if pieces, ok := spec.Ref.(specparts.Spec); ok {
		return pieces.Join()
	}

	r, ok := linked(spec)
	if !ok {
		return spec
	}

	part, buffers := spec.Frames[1], spec.Frames[2:]
	b := make([]byte, 0, len(part)+len(r.rest)+len(buffers)+64)
	b = r.appendStart(b, len(part))
	b = append(b, part...)
	b = r.appendEnd(b, len(buffers))
	return wire.Opaque{Raw: spec.Raw, Frames: append([][]byte{b}, buffers...)}
}

// Pieces is like Expand, but does not copy the shared part. The caller may append to the result.
func Pieces(spec wire.Opaque) specparts.Spec {
	if pieces, ok := spec.Ref.(specparts.Spec); ok {
		return slices.Clip(pieces)
	}

	pieces := specparts.Of(spec)
	r, ok := linked(spec)
	if !ok {
		return pieces
	}

	part := spec.Frames[1]
	return slices.Replace(pieces, 1, 3,
		specparts.Piece{Data: r.appendStart(nil, len(part))},
		specparts.Piece{Data: part, Continues: true, Shared: true},
		specparts.Piece{Data: r.appendEnd(nil, len(spec.Frames)-2), Continues: true},
	)
}

// linked returns the reference of a run spec that has a shared part.
func linked(spec wire.Opaque) (r reference, ok bool) {
	if !Is(spec) || len(spec.Frames) < 2 {
		return r, false
	}

	r, err := parse(spec)
	return r, err == nil // Link rejects the others
}

// appendStart appends what precedes the part in the complete header, which is a msgpack map with three fields.
func (r reference) appendStart(b []byte, partSize int) []byte {
	b = append(b, "\x83\xabpickled-obj"...)
	b = msgp.AppendBytesHeader(b, uint32(partSize+len(r.rest)))
	return append(b, r.rest[:r.offset]...)
}

// appendEnd appends what follows the part.
func (r reference) appendEnd(b []byte, buffers int) []byte {
	b = append(b, r.rest[r.offset:]...)

	b = append(b, "\xabcompression"...)
	b = msgp.AppendArrayHeader(b, uint32(buffers))
	for range buffers {
		b = msgp.AppendNil(b)
	}

	b = append(b, "\xaenum-sub-frames"...)
	return msgp.AppendUint(b, uint(buffers))
}
