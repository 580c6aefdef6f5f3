package task

import (
	"reflect"
	"runtime"
	"slices"
	"unsafe"

	"github.com/tinylib/msgp/msgp"
)

// Rows is a slice that is encoded by columns, which only the same program can read. It omits
// field names and repeated time zones, which make up half of a typical table, and is sent in
// a frame, which processes on one machine share.
type Rows[T any] []T

// column is one field of all rows.
type column struct {
	codec  *codec
	field  int // -1 for the whole row
	offset uintptr
}

var columnsByType typeCache[[]column]

func columnsOf(t reflect.Type) []column { return columnsByType.get(t, findColumns) }

func findColumns(t reflect.Type) (columns []column) {
	special, _ := specialCodec(t)
	if t.Kind() == reflect.Struct && special == nil && !hasCustomEncoding(t) && layoutOf(t).simple {
		for _, f := range layoutOf(t).fields {
			columns = append(columns, column{codec: f.codec, field: f.index[0], offset: t.Field(f.index[0]).Offset})
		}
	}

	if len(columns) == 0 {
		return []column{{codec: codecOf(t), field: -1}}
	}
	return columns
}

func (c column) isText() bool { return c.codec.typ == reflect.TypeFor[string]() }

func (c column) isFloat64() bool { return c.codec.typ == reflect.TypeFor[float64]() }

func (c column) isInt64() bool {
	t := c.codec.typ
	return t == reflect.TypeFor[int64]() || (t == reflect.TypeFor[int]() && t.Size() == 8)
}

func (c column) of(row reflect.Value) reflect.Value {
	if c.field < 0 {
		return row
	}
	return row.Field(c.field)
}

func (r Rows[T]) cell(i int, c column) unsafe.Pointer {
	return unsafe.Add(unsafe.Pointer(&r[i]), c.offset)
}

func (r Rows[T]) text(i int, c column) *string { return (*string)(r.cell(i, c)) }

// MarshalBinary implements encoding.BinaryMarshaler.
func (r Rows[T]) MarshalBinary() ([]byte, error) {
	t := reflect.TypeFor[T]()
	columns := columnsOf(t)

	e := encoder{notes: true, types: true, compact: true, b: make([]byte, 0, len(r)*int(t.Size())*3/4)}
	e.b = msgp.AppendArrayHeader(e.b, uint32(len(r)*len(columns)))
	for _, c := range columns {
		if err := r.writeColumn(&e, c); err != nil {
			return nil, err
		}
	}
	return e.b, checkLength(len(r) * len(columns))
}

// writeColumn avoids reflection for the most common types.
func (r Rows[T]) writeColumn(e *encoder, c column) error {
	switch {
	case c.isText():
		return r.writeText(e, c)
	case c.isInt64():
		for i := range r {
			e.b = msgp.AppendInt64(e.b, *(*int64)(r.cell(i, c)))
		}
	case c.isFloat64():
		for i := range r {
			e.b = msgp.AppendFloat64(e.b, *(*float64)(r.cell(i, c)))
		}
	default:
		rows := reflect.ValueOf(r)
		for i := range r {
			if err := c.codec.write(e, c.of(rows.Index(i))); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeText writes a column of strings. After a shuffle they are scattered in memory, so it reads
// the first byte of many before it copies them, which lets the CPU overlap the cache misses.
func (r Rows[T]) writeText(e *encoder, c column) error {
	for block := range slices.Chunk(r, 256) {
		var touched byte
		for i := range block {
			if s := *block.text(i, c); s != "" {
				touched |= s[0]
			}
		}
		runtime.KeepAlive(touched)

		for i := range block {
			if err := e.text(*block.text(i, c)); err != nil {
				return err
			}
		}
	}
	return nil
}

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (r *Rows[T]) UnmarshalBinary(data []byte) error {
	if err := checkDepth(data, nil); err != nil {
		return err
	}

	d := decoder{b: data, compact: true}
	cells, err := d.length(msgp.ReadArrayHeaderBytes, 1)
	if err != nil {
		return err
	}

	columns := columnsOf(reflect.TypeFor[T]())
	*r = make(Rows[T], cells/len(columns))
	for _, c := range columns {
		if err := r.readColumn(&d, c); err != nil {
			return err
		}
	}
	return nil
}

// readColumn is the inverse of writeColumn.
func (r Rows[T]) readColumn(d *decoder, c column) (err error) {
	switch {
	case c.isText():
		for i := 0; i < len(r) && err == nil; i++ {
			*r.text(i, c), err = d.text()
		}
	case c.isInt64():
		for i := 0; i < len(r) && err == nil; i++ {
			*(*int64)(r.cell(i, c)), d.b, err = msgp.ReadInt64Bytes(d.b)
		}
	case c.isFloat64():
		for i := 0; i < len(r) && err == nil; i++ {
			*(*float64)(r.cell(i, c)), d.b, err = msgp.ReadFloat64Bytes(d.b)
		}
	default:
		rows := reflect.ValueOf(r)
		for i := 0; i < len(r) && err == nil; i++ {
			err = c.codec.read(d, c.of(rows.Index(i)))
		}
	}
	return err
}
