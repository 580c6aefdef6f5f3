package task

import (
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/tinylib/msgp/msgp"
)

// Table is an Apache Arrow table, stored as an IPC stream. Python receives it as a
// pyarrow.Table, or None for a nil Table.
type Table []byte

// TableMessage is one message in a [Table]: the schema, a dictionary or a record batch.
type TableMessage struct {
	Metadata []byte // an Arrow Message, encoded with FlatBuffers
	Body     []byte // the column buffers
}

var tableType = reflect.TypeFor[Table]()

const (
	arrowTable = "pyarrow.lib.Table"
	tableFrame = "table" // frame type for a Table in the output of fromPython

	continuation = 0xffffffff // marks the start of each stream message
)

// Messages splits the stream into messages. They alias t, so an Arrow library can use
// them without copying.
func (t Table) Messages() ([]TableMessage, error) {
	var messages []TableMessage
	b := []byte(t)
	for {
		if len(b) == 0 { // valid in Arrow, but rows may be missing
			return nil, fmt.Errorf("the Arrow IPC stream of %d bytes has no end-of-stream marker", len(t))
		}
		if len(b) < 8 || binary.LittleEndian.Uint32(b) != continuation {
			return nil, fmt.Errorf("the Arrow IPC stream has no message marker at byte %d of %d", len(t)-len(b), len(t))
		}

		size := uint64(binary.LittleEndian.Uint32(b[4:]))
		rest := b[8:]
		if size == 0 && len(rest) == 0 {
			break
		}

		available := uint64(len(rest))
		bodySize, ok := bodyLength(rest[:min(size, available)])
		if !ok || size > available || bodySize > available-size {
			return nil, fmt.Errorf("the Arrow IPC message at byte %d of %d is corrupt or truncated",
				len(t)-len(b), len(t))
		}

		messages = append(messages, TableMessage{Metadata: rest[:size:size], Body: rest[size:][:bodySize:bodySize]})
		b = rest[size+bodySize:]
	}

	if len(messages) == 0 {
		return nil, errors.New("the Arrow IPC stream has no schema")
	}

	return messages, nil
}

// bodyLength reads the bodyLength field of a Message. A FlatBuffers table starts with the
// offset to its vtable, which holds the vtable's size, the table's size and the offset of
// each field. Fields that are 0 may be omitted.
func bodyLength(metadata []byte) (n uint64, ok bool) {
	const entry = 4 + 2*3 // vtable offset of the fourth field

	// After a read that is out of bounds, ok stays false and all reads return 0.
	ok = true
	read := func(offset int64, size int) uint64 {
		if offset < 0 || offset+int64(size) > int64(len(metadata)) {
			ok = false
		}

		var number [8]byte
		if ok {
			copy(number[:size], metadata[offset:])
		}
		return binary.LittleEndian.Uint64(number[:])
	}

	table := int64(read(0, 4))
	vtable := table - int64(int32(read(table, 4)))
	if read(vtable, 2) > entry {
		if offset := int64(read(vtable+entry, 2)); offset != 0 {
			n = read(table+offset, 8)
		}
	}
	return n, ok
}

// tableProblem describes why Python could not open a table, or returns "". Validating the
// message contents is left to Arrow.
func tableProblem(t Table) string {
	if t == nil {
		return ""
	}
	if _, err := t.Messages(); err != nil {
		return err.Error() + "; write it with a stream writer, such as arrow-go's ipc.NewWriter, and close the writer"
	}
	return ""
}

func encodeTable(e *encoder, v reflect.Value) error {
	if reason := tableProblem(v.Bytes()); reason != "" {
		return errors.New(reason)
	}
	if v.IsNil() || !e.usesFrames() {
		return encodeBytes(e, v)
	}

	e.daskFrame(arrowTable, msgp.AppendMapHeader(nil, 0), v.Bytes())
	return nil
}

// decodeTable decodes an inline table.
func decodeTable(d *decoder, v reflect.Value) error {
	if found := msgp.NextType(d.b); found != msgp.BinType {
		return errNoTable(found.String())
	}

	b, err := d.content()
	if err != nil {
		return err
	}
	return setTable(header{typ: "bytes"}, slices.Clone(b), v)
}

// setTable sets v from a frame when either of them is a table.
func setTable(h header, data []byte, v reflect.Value) error {
	switch {
	case !tableType.AssignableTo(v.Type()):
		return fmt.Errorf("value is an Arrow table, expected %s; receive it as a gdask.Table, or return to_pylist() or "+
			"to_numpy() from the Python task", v.Type())
	case h.typ != tableFrame && h.typ != "bytes":
		return errNoTable(h.typ)
	}

	if _, err := Table(data).Messages(); err != nil {
		return err
	}

	v.SetBytes(slices.Clip(data))
	return nil
}

func errNoTable(typ string) error {
	return fmt.Errorf("value has type %s, expected an Arrow table; "+
		"return a pyarrow.Table from the Python task, or receive the value as another type", typ)
}
