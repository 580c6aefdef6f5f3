package specparts

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

const (
	keepOp = "gdask-keep-part"
	dropOp = "gdask-drop-part"

	// packedHeader starts the header frame of a packed run spec. A list follows, with an entry for each
	// piece: twice the number of its part, plus 1 if it continues the previous piece. The number 0
	// stands for the next frame.
	packedHeader = "\x82\xacgdask-pieces"
	frameCount   = "\xaenum-sub-frames"

	placeholder = "\x81\xae__Serialized__\x00" // refers to the first frame
)

// KeepMessage asks a worker to keep data under a number, which must be positive.
func KeepMessage(number int64, data []byte) wire.Msg {
	raw := msgp.AppendInt64([]byte("\x83\xa2op\xaf"+keepOp+"\xa6number"), number)
	raw = append(raw, "\xa4data"+placeholder...)

	header := []byte("\x81" + frameCount + "\x01")
	return &wire.UnknownMsg{Name: keepOp, Map: wire.Opaque{Raw: raw, Frames: [][]byte{header, data}}}
}

// DropMessage tells a worker that no later task refers to a part.
func DropMessage(number int64) wire.Msg {
	raw := msgp.AppendInt64([]byte("\x82\xa2op\xaf"+dropOp+"\xa6number"), number)
	return &wire.UnknownMsg{Name: dropOp, Map: wire.Opaque{Raw: raw}}
}

// Pack returns the run spec that is sent for s. numberOf returns the number under which the worker keeps
// a piece, or 0. If the task belongs to a batch, the last piece must be its item's environment.
func Pack(s Spec, numberOf func(Piece) int64) wire.Opaque {
	header := msgp.AppendArrayHeader([]byte(packedHeader), uint32(len(s)))
	frames := make([][]byte, 1, 1+len(s))

	for _, p := range s {
		entry := 2 * numberOf(p)
		if entry == 0 {
			frames = append(frames, p.Data)
		}
		if p.Continues {
			entry++
		}
		header = msgp.AppendInt64(header, entry)
	}

	frames[0] = msgp.AppendInt(append(header, frameCount...), len(frames)-1)
	return wire.Opaque{Raw: []byte(placeholder), Frames: frames}
}

// Store holds the parts that a worker keeps for one stream. It is not safe for concurrent use.
type Store map[int64][]byte

// Receive applies and removes the messages about parts, and replaces each packed run spec with a
// reference to a [Spec]. A task that cannot be unpacked is removed too, and passed to fail.
func (st Store) Receive(messages []wire.Msg, fail func(*wire.ComputeTask, error)) []wire.Msg {
	rest := messages[:0]
	for _, m := range messages {
		switch m := m.(type) {
		case *wire.ComputeTask:
			if err := st.unpack(m); err != nil {
				fail(m, err)
				continue
			}
		case *wire.UnknownMsg:
			if m.Name == keepOp || m.Name == dropOp {
				st.apply(m)
				continue
			}
		}
		rest = append(rest, m)
	}

	return rest
}

func (st Store) apply(m *wire.UnknownMsg) {
	field, _ := m.Map.Field("number")
	number, _, err := msgp.ReadInt64Bytes(field.Raw)
	if err != nil {
		return // the tasks that need the part report that it is missing
	}

	delete(st, number)
	if m.Name == keepOp && len(m.Map.Frames) == 2 {
		st[number] = m.Map.Frames[1]
	}
}

var errMalformed = errors.New("its list of pieces is malformed")

func (st Store) unpack(task *wire.ComputeTask) error {
	frames := task.RunSpec.Frames
	if len(frames) == 0 || !bytes.HasPrefix(frames[0], []byte(packedHeader)) {
		return nil
	}

	s, err := st.pieces(frames[0][len(packedHeader):], frames[1:])
	if err != nil {
		return err
	}

	if task.Item != nil && len(s) > 0 {
		if environment := s[len(s)-1].Data; len(environment) > 0 {
			task.Item.Environment = environment
		}
		s = s[:len(s)-1]
	}
	if len(s) == 0 {
		return errMalformed
	}

	task.RunSpec = wire.Opaque{Ref: s}
	return nil
}

func (st Store) pieces(list []byte, frames [][]byte) (Spec, error) {
	count, list, err := msgp.ReadArrayHeaderBytes(list)
	if err != nil || int(count) > len(list) {
		return nil, errMalformed
	}

	s := make(Spec, count)
	for i := range s {
		var entry int64
		entry, list, err = msgp.ReadInt64Bytes(list)
		number := entry / 2
		if err != nil || (number == 0 && len(frames) == 0) {
			return nil, errMalformed
		}

		s[i].Continues = entry%2 == 1
		if number == 0 {
			s[i].Data = frames[0]
			frames = frames[1:]
			continue
		}

		s[i].Data, s[i].Shared = st[number]
		if !s[i].Shared {
			return nil, fmt.Errorf("its shared part %d did not arrive; see the scheduler's log", number)
		}
	}

	return s, nil
}
