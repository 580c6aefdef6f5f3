package task

import (
	"bytes"
	"cmp"
	"encoding"
	"fmt"
	"reflect"

	"github.com/tinylib/msgp/msgp"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/gdask/gdask/sdk/internal/promoted"
)

// methods describes a pair of custom encoding and decoding methods.
type methods struct {
	encoder, decoder         reflect.Type // interface types
	encoderName, decoderName string
	write                    func(e *encoder, v any) error
	read                     func(b []byte, v any) error // b is the next value in the message
}

// allMethods returns the supported pairs in order of precedence.
func allMethods() []*methods {
	return []*methods{
		{
			encoder:     reflect.TypeFor[msgpack.CustomEncoder](),
			decoder:     reflect.TypeFor[msgpack.CustomDecoder](),
			encoderName: "EncodeMsgpack",
			decoderName: "DecodeMsgpack",
			write: func(e *encoder, v any) error {
				return e.msgpack(v)
			},
			read: func(b []byte, v any) error {
				return v.(msgpack.CustomDecoder).DecodeMsgpack(newMsgpackDecoder(b))
			},
		},
		{
			encoder:     reflect.TypeFor[msgpack.Marshaler](),
			decoder:     reflect.TypeFor[msgpack.Unmarshaler](),
			encoderName: "MarshalMsgpack",
			decoderName: "UnmarshalMsgpack",
			write: func(e *encoder, v any) error {
				return e.msgpack(v)
			},
			read: func(b []byte, v any) error {
				return v.(msgpack.Unmarshaler).UnmarshalMsgpack(bytes.Clone(b))
			},
		},
		{
			encoder:     reflect.TypeFor[encoding.BinaryMarshaler](),
			decoder:     reflect.TypeFor[encoding.BinaryUnmarshaler](),
			encoderName: "MarshalBinary",
			decoderName: "UnmarshalBinary",
			write: func(e *encoder, v any) error {
				return e.marshaled(v.(encoding.BinaryMarshaler).MarshalBinary())
			},
			read: func(b []byte, v any) error {
				return v.(encoding.BinaryUnmarshaler).UnmarshalBinary(bytes.Clone(b))
			},
		},
		{
			encoder:     reflect.TypeFor[encoding.TextMarshaler](),
			decoder:     reflect.TypeFor[encoding.TextUnmarshaler](),
			encoderName: "MarshalText",
			decoderName: "UnmarshalText",
			write: func(e *encoder, v any) error {
				return e.marshaled(v.(encoding.TextMarshaler).MarshalText())
			},
			read: func(b []byte, v any) error {
				return v.(encoding.TextUnmarshaler).UnmarshalText(bytes.Clone(b))
			},
		},
	}
}

// methodsOf returns t's custom encoding methods, or nil. Pointers and interfaces defer to
// the value they hold, and structs with promoted methods defer to the embedded field.
func methodsOf(t reflect.Type) *methods {
	return methodsByType.get(t, func(t reflect.Type) *methods {
		return cmp.Or(declaredMethods(t), fallbackMethods(t))
	})
}

var methodsByType typeCache[*methods]

// declaredMethods is like methodsOf but ignores fallbackMethods.
func declaredMethods(t reflect.Type) *methods {
	m := findMethods(t)
	if m == nil || (t.Kind() == reflect.Struct && !promoted.IsDeclared(t, m.encoderName)) {
		return nil
	}
	return m
}

// findMethods is like declaredMethods but includes promoted methods.
func findMethods(t reflect.Type) *methods {
	if t.Kind() == reflect.Pointer || t.Kind() == reflect.Interface || (t.Name() == "" && t.Kind() != reflect.Struct) {
		return nil
	}

	p := reflect.PointerTo(t)
	for i, m := range allMethods() {
		if !p.Implements(m.encoder) {
			continue
		}

		// A type that only other programs read may lack the decoding method.
		isMsgpack := i < 2
		if p.Implements(m.decoder) || isMsgpack || hidesFields(t) {
			return m
		}
	}
	return nil
}

// hidesFields reports whether values of type t cannot be sent without custom methods.
func hidesFields(t reflect.Type) bool {
	if t.Kind() != reflect.Struct {
		return hasNoEncoding(t.Kind())
	}

	for f := range t.Fields() {
		if isOmittedField(&f) {
			continue
		}
		if (!f.IsExported() && !f.Anonymous) || hasNoEncoding(f.Type.Kind()) {
			return true
		}
	}
	return false
}

// isNilable reports whether values of kind k can be nil.
func isNilable(k reflect.Kind) bool {
	switch k {
	case reflect.Slice, reflect.Map, reflect.Func, reflect.Chan:
		return true
	}
	return false
}

func (m *methods) encode(e *encoder, v reflect.Value) (err error) {
	if isNilable(v.Kind()) && v.IsNil() {
		e.b = msgp.AppendNil(e.b)
		return nil
	}

	defer func() { // user code may panic
		if r := recover(); r != nil {
			err = fmt.Errorf("panic: %v", r)
		}
		if err != nil {
			err = fmt.Errorf("%s of %s: %w", m.encoderName, v.Type(), err)
		}
	}()

	if !v.CanAddr() {
		v = addressable(v)
	}

	start := len(e.b)
	if err := m.write(e, v.Addr().Interface()); err != nil {
		return err
	}

	// Some types cannot decode empty input, so send such a zero value as nil. Whether a protobuf message
	// is zero depends on its internal state.
	emptyBin := []byte{0xc4, 0}
	if m != protoMethods && bytes.Equal(e.b[start:], emptyBin) && v.IsZero() {
		e.b = msgp.AppendNil(e.b[:start])
	}
	return nil
}

func (m *methods) decode(d *decoder, v reflect.Value) error {
	next := d.next
	if m.takesContent() {
		next = d.content
	}

	b, err := next()
	if err != nil {
		return err
	}
	return m.decodeFrom(b, v)
}

// takesContent reports whether the decoder takes the contents of a str or bin instead of
// msgpack.
func (m *methods) takesContent() bool {
	return m.decoderName == "UnmarshalBinary" || m.decoderName == "UnmarshalText" || m.isFallback()
}

func (m *methods) decodeFrom(b []byte, v reflect.Value) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("panic: %v", r)
		}
		if err != nil {
			err = fmt.Errorf("%s of %s: %w", m.decoderName, v.Type(), err)
		}
	}()
	return m.read(b, v.Addr().Interface())
}

// addressable returns an addressable copy of v.
func addressable(v reflect.Value) reflect.Value {
	p := reflect.New(v.Type()).Elem()
	p.Set(v)
	return p
}

// marshaled writes the result of MarshalBinary or MarshalText.
func (e *encoder) marshaled(data []byte, err error) error {
	if err != nil {
		return err
	}
	if data == nil {
		data = []byte{}
	}
	return e.bytes("binary", data)
}

// msgpack encodes v using its custom msgpack encoder.
func (e *encoder) msgpack(v any) error {
	var out bytes.Buffer
	enc := msgpack.NewEncoder(&out)
	enc.UseCompactInts(true)
	enc.SetSortMapKeys(true)

	if err := enc.Encode(v); err != nil {
		return err
	}

	// Anything but exactly one value would corrupt the enclosing message.
	if rest, err := msgp.Skip(out.Bytes()); err != nil || len(rest) > 0 {
		return fmt.Errorf("encoder must write exactly one msgpack value")
	}

	e.b = append(e.b, out.Bytes()...)
	return nil
}

// newMsgpackDecoder returns a decoder for custom decoding methods. It decodes interface
// values the same way as decodeDynamic.
func newMsgpackDecoder(b []byte) *msgpack.Decoder {
	d := msgpack.NewDecoder(bytes.NewReader(b))
	d.SetMapDecoder(func(d *msgpack.Decoder) (any, error) {
		b, err := d.DecodeRaw()
		if err != nil {
			return nil, err
		}
		return decodeDynamic(b, nil)
	})
	return d
}
