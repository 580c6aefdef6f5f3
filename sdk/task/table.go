package task

import (
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/tinylib/msgp/msgp"
)

// Table is a table of Apache Arrow, as the bytes of an IPC stream. Python gets a pyarrow.Table for it, and None for a nil Table.
type Table []byte

// TableMessage is a part of a [Table]: its schema, a dictionary or a batch of rows.
type TableMessage struct {
	Metadata []byte // a Message of Arrow's format, in FlatBuffers
	Body     []byte // the buffers of the columns
}

var tableType = reflect.TypeFor[Table]()

const (
	arrowTable = "pyarrow.lib.Table"
	tableFrame = "table" // the type of a frame with a Table, in what fromPython returns

	continuation = 0xffffffff // begins each message of a stream
)

// Messages divides the stream. The messages share its memory, so that a library for Arrow can use them without a copy.
func (t Table) Messages() ([]TableMessage, error) {
	var messages []TableMessage
	for b := []byte(t); ; {
		if len(b) == 0 { // Arrow allows that, but rows may be missing
			return nil, fmt.Errorf("the Arrow IPC stream of %d bytes has no mark at its end", len(t))
		}
		if len(b) < 8 || binary.LittleEndian.Uint32(b) != continuation {
			return nil, fmt.Errorf("no message of an Arrow IPC stream begins at byte %d of %d", len(t)-len(b), len(t))
		}
		size, rest := uint64(binary.LittleEndian.Uint32(b[4:])), b[8:]
		if size == 0 && len(rest) == 0 {
			break
		}
		body, ok := bodyLength(rest[:min(size, uint64(len(rest)))])
		if !ok || size > uint64(len(rest)) || body > uint64(len(rest))-size {
			return nil, fmt.Errorf("the message of the Arrow IPC stream at byte %d of %d is damaged or cut off", len(t)-len(b), len(t))
		}
		messages = append(messages, TableMessage{rest[:size:size], rest[size:][:body:body]})
		b = rest[size+body:]
	}
	if len(messages) == 0 {
		return nil, errors.New("the Arrow IPC stream has no schema")
	}
	return messages, nil
}

// bodyLength reads the field bodyLength of a Message. In FlatBuffers an object begins with its distance from a list, which has its own
// size, that of the object, and where each field is. Fields that are 0 may be missing.
func bodyLength(metadata []byte) (n uint64, ok bool) {
	const entry = 4 + 2*3 // of the fourth field
	ok = true
	read := func(at int64, size int) uint64 {
		var number [8]byte
		if ok = ok && at >= 0 && at+int64(size) <= int64(len(metadata)); ok {
			copy(number[:size], metadata[at:])
		}
		return binary.LittleEndian.Uint64(number[:])
	}
	object := int64(read(0, 4))
	fields := object - int64(int32(read(object, 4)))
	if read(fields, 2) > entry {
		if at := int64(read(fields+entry, 2)); at != 0 {
			n = read(object+at, 8)
		}
	}
	return n, ok
}

// tableProblem says why Python could not open a table, or returns "". What is inside of the messages is for Arrow to check.
func tableProblem(t Table) string {
	if t == nil {
		return ""
	}
	if _, err := t.Messages(); err != nil {
		return err.Error() + "; write it with a writer for streams, such as ipc.NewWriter of arrow-go, and close that"
	}
	return ""
}

func encodeTable(e *encoder, v reflect.Value) error {
	if why := tableProblem(v.Bytes()); why != "" {
		return errors.New(why)
	}
	if v.IsNil() || !e.usesFrames() {
		return encodeBytes(e, v)
	}
	e.daskFrame(arrowTable, msgp.AppendMapHeader(nil, 0), v.Bytes())
	return nil
}

// decodeTable reads a table that is not in a frame.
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

// setTable sets v to a frame, if the one or the other is a table.
func setTable(h header, data []byte, v reflect.Value) error {
	switch {
	case !tableType.AssignableTo(v.Type()):
		return fmt.Errorf("the value is a table of Arrow, wants %s; take it as a gdask.Table, or return to_pylist() or to_numpy() from the Python task", v.Type())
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
	return fmt.Errorf("the value has the type %s, wants a table of Arrow; return a pyarrow.Table from the Python task, or take the value as another type", typ)
}
