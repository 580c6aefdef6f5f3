package splitsum

import (
	"encoding"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/gdask/gdask/sdk/internal/promoted"
)

// content adds up the numbers and strings within a value.
type content struct {
	hashes  uint64
	amounts uint64 // of integers
}

func (c content) plus(other content) content {
	return content{c.hashes + other.hashes, c.amounts + other.amounts}
}

// A reader returns the content of the value at p.
type reader func(p unsafe.Pointer) content

var scalarReaders = map[reflect.Kind]reader{
	reflect.Int: readInteger[int], reflect.Uint: readInteger[uint],
	reflect.Int8: readInteger[int8], reflect.Uint8: readInteger[uint8],
	reflect.Int16: readInteger[int16], reflect.Uint16: readInteger[uint16],
	reflect.Int32: readInteger[int32], reflect.Uint32: readInteger[uint32],
	reflect.Int64: readInteger[int64], reflect.Uint64: readInteger[uint64],
	reflect.Float32: readFloat[float32], reflect.Float64: readFloat[float64],
	reflect.Bool: readInteger[uint8],
}

func readInteger[N int | int8 | int16 | int32 | int64 | uint | uint8 | uint16 | uint32 | uint64](p unsafe.Pointer) content {
	n := uint64(*(*N)(p))
	return content{hashes: mix(n), amounts: n}
}

// readFloat ignores the last digits, which depend on the order of additions.
func readFloat[N float32 | float64](p unsafe.Pointer) content {
	return content{hashes: mix(uint64(math.Float32bits(float32(*(*N)(p)))))}
}

func readTime(p unsafe.Pointer) content {
	return content{hashes: mix(uint64((*time.Time)(p).UnixNano()))}
}

// A walker makes the readers for one call of Of.
type walker struct {
	readers map[reflect.Type]*reader // an entry points to nil while its reader is being made
	depth   int                      // of containers, in the current value

	// Many rows can refer to one large value, so the content of each that took much work is kept.
	work  int // in elements
	large map[address]content
}

type address struct {
	typ    reflect.Type
	data   unsafe.Pointer
	length int
}

const (
	maxDepth     = 32 // ends the walk of a cycle
	largeWork    = 64
	bytesPerWork = 32
)

func (w *walker) readerOf(t reflect.Type) reader {
	read, isKnown := w.readers[t]
	if !isKnown {
		read = new(reader)
		w.readers[t] = read
		*read = w.newReader(t)
	}

	if *read == nil { // t is recursive
		return func(p unsafe.Pointer) content { return (*read)(p) }
	}
	return *read
}

func (w *walker) newReader(t reflect.Type) reader {
	switch {
	case scalarReaders[t.Kind()] != nil:
		return scalarReaders[t.Kind()]
	case t == reflect.TypeFor[time.Time]():
		return readTime
	case t.Kind() == reflect.String:
		return w.readString
	case hasOwnEncoding(t):
		return func(p unsafe.Pointer) content { return w.readEncoded(reflect.NewAt(t, p).Interface()) }
	case t.Kind() == reflect.Struct:
		return w.structReader(dataFields(t))
	}

	read := w.containerReader(t)
	general := func(p unsafe.Pointer) content { return w.readOnce(reflect.NewAt(t, p).Elem(), read) }
	if t.Kind() != reflect.Slice || scalarReaders[t.Elem().Kind()] == nil || t.Elem().Kind() == reflect.Uint8 {
		return general
	}

	// Short slices of numbers are common, and reflection would cost more than reading them.
	readNumber, size := scalarReaders[t.Elem().Kind()], int(t.Elem().Size())
	return func(p unsafe.Pointer) (c content) {
		header := *(*[]struct{})(p)
		if len(header) >= largeWork {
			return general(p)
		}

		w.work += len(header)
		for i := range header {
			c = c.plus(readNumber(unsafe.Add(unsafe.Pointer(unsafe.SliceData(header)), i*size)))
		}
		return c
	}
}

func (w *walker) readString(p unsafe.Pointer) content {
	if s := *(*string)(p); len(s) < largeWork*bytesPerWork {
		return content{hashes: xxhash.Sum64String(s)}
	}

	return w.readOnce(reflect.ValueOf((*string)(p)).Elem(), func(v reflect.Value) content {
		w.work += largeWork
		return content{hashes: xxhash.Sum64String(v.String())}
	})
}

// readOnce calls read, unless v refers to a large value that was read before.
func (w *walker) readOnce(v reflect.Value, read func(reflect.Value) content) content {
	at := address{typ: v.Type()}
	switch v.Kind() {
	case reflect.Slice, reflect.String, reflect.Map:
		at.data = v.UnsafePointer()
		at.length = v.Len()
	case reflect.Pointer:
		at.data = v.UnsafePointer()
	}

	if c, ok := w.large[at]; ok || w.depth == maxDepth {
		return c
	}

	before := w.work
	w.work++
	w.depth++
	c := read(v)
	w.depth--

	if at.data != nil && w.work-before >= largeWork {
		w.large[at] = c
	}
	return c
}

// hasOwnEncoding reports whether the fields or elements of t may not be what is sent.
func hasOwnEncoding(t reflect.Type) bool {
	return slices.ContainsFunc([]string{"MarshalBinary", "MarshalText", "MarshalMsgpack", "EncodeMsgpack"}, func(method string) bool {
		return t.Kind() != reflect.Pointer && t.Kind() != reflect.Interface && promoted.IsDeclared(t, method)
	})
}

// readEncoded ignores a value that cannot be encoded, since it may never be sent.
func (w *walker) readEncoded(v any) content {
	defer func() { _ = recover() }()

	var data []byte
	switch v := v.(type) {
	case encoding.BinaryMarshaler:
		data, _ = v.MarshalBinary()
	case encoding.TextMarshaler:
		data, _ = v.MarshalText()
	}
	return w.readBytes(data)
}

func (w *walker) readBytes(b []byte) content {
	w.work += len(b) / bytesPerWork
	if len(b) == 0 {
		return content{}
	}
	return content{hashes: xxhash.Sum64(b)}
}

// dataFields returns the fields of a struct that are sent. Others may be caches, which other goroutines modify.
func dataFields(t reflect.Type) (fields []reflect.StructField) {
	if t.Kind() != reflect.Struct || hasOwnEncoding(t) {
		return nil
	}

	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("msgpack"), ",")
		if name != "-" && (f.IsExported() || (f.Anonymous && f.Type.Kind() == reflect.Struct)) {
			fields = append(fields, f)
		}
	}
	return fields
}

func (w *walker) structReader(fields []reflect.StructField) reader {
	readers := make([]reader, len(fields))
	for i := range fields {
		readers[i] = w.readerOf(fields[i].Type)
	}

	return func(p unsafe.Pointer) (c content) {
		for i, read := range readers {
			c = c.plus(read(unsafe.Add(p, fields[i].Offset)))
		}
		return c
	}
}

// containerReader returns a function that reads what the values of t hold or refer to.
func (w *walker) containerReader(t reflect.Type) func(reflect.Value) content {
	switch t.Kind() {
	case reflect.Slice, reflect.Array:
		return w.listReader(t.Elem())
	case reflect.Map:
		return w.mapReader(t)
	case reflect.Pointer:
		read := w.readerOf(t.Elem())
		return func(v reflect.Value) content {
			if v.IsNil() {
				return content{}
			}
			return read(v.UnsafePointer())
		}
	}

	return func(v reflect.Value) content {
		if t.Kind() != reflect.Interface || t.NumMethod() > 0 || v.IsNil() { // of an error, only the message is sent
			return content{}
		}

		elem := reflect.New(v.Elem().Type())
		elem.Elem().Set(v.Elem())
		return w.readerOf(v.Elem().Type())(elem.UnsafePointer())
	}
}

func (w *walker) listReader(elem reflect.Type) func(reflect.Value) content {
	if elem.Kind() == reflect.Uint8 {
		return func(v reflect.Value) content { return w.readBytes(v.Bytes()) }
	}

	read := w.readerOf(elem)
	return func(v reflect.Value) (c content) {
		w.work += v.Len()
		for i := range v.Len() {
			c = c.plus(read(unsafe.Pointer(v.Index(i).UnsafeAddr())))
		}
		return c
	}
}

func (w *walker) mapReader(t reflect.Type) func(reflect.Value) content {
	readKey, readValue := w.readerOf(t.Key()), w.readerOf(t.Elem())
	return func(v reflect.Value) (c content) {
		w.work += v.Len()
		key, value := reflect.New(t.Key()), reflect.New(t.Elem())
		for it := v.MapRange(); it.Next(); {
			key.Elem().SetIterKey(it)
			value.Elem().SetIterValue(it)
			c = c.plus(readKey(key.UnsafePointer())).plus(readValue(value.UnsafePointer()))
		}
		return c
	}
}
