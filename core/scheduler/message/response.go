// Package message encodes and decodes messages that have no dedicated Go struct. These
// include most requests from Dask clients and workers, and their responses.
package message

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/dump"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/wire"
)

// OrderedMap is a map that is encoded in entry order. See wire.AppendValue for the
// supported value types. A wire.Opaque that has frames must be passed by pointer.
type OrderedMap []Entry

// Entry is an entry in an OrderedMap. It is an alias for an unnamed struct so that vet
// accepts unkeyed literals such as {"name", value} in other packages.
type Entry = struct {
	Name  string
	Value any
}

// KeyMap is a map keyed by task keys, which need not be strings. It is encoded in entry order.
type KeyMap []KeyEntry

// KeyEntry is an entry in a KeyMap. It is an alias for the same reason as Entry.
type KeyEntry = struct {
	Key   wire.Key
	Value any
}

// Response is the response to a request. It holds any value allowed in an OrderedMap and
// is encoded only when sent, off the scheduler's loop.
type Response struct{ v any }

// NewResponse returns a response with the value v.
func NewResponse(v any) *Response { return &Response{v} }

var errWriteOnly = errors.New("message.Response is write-only; decode responses into a wire.Opaque")

// MarshalMsg implements msgp.Marshaler.
func (r *Response) MarshalMsg(b []byte) ([]byte, error) { return wire.AppendValue(b, r.v) }

// MarshalJSON implements json.Marshaler.
func (r *Response) MarshalJSON() ([]byte, error) { return json.Marshal(JSONValue(r.v)) }

// UnmarshalMsg implements msgp.Unmarshaler. It always fails, because a Response is write-only.
func (r *Response) UnmarshalMsg(b []byte) ([]byte, error) { return b, errWriteOnly }

// Msgsize implements msgp.Sizer.
func (r *Response) Msgsize() int { return 256 }

// EachOpaque implements wire.Carrier.
func (r *Response) EachOpaque(f func(*wire.Opaque)) { eachOpaque(r.v, f) }

// MarshalMsg implements msgp.Marshaler.
func (o OrderedMap) MarshalMsg(b []byte) (_ []byte, err error) {
	b = msgp.AppendMapHeader(b, uint32(len(o)))
	for i := range o {
		b = msgp.AppendString(b, o[i].Name)
		if b, err = wire.AppendValue(b, o[i].Value); err != nil {
			return b, err
		}
	}
	return b, nil
}

// MarshalMsg implements msgp.Marshaler.
func (o KeyMap) MarshalMsg(b []byte) (_ []byte, err error) {
	b = msgp.AppendMapHeader(b, uint32(len(o)))
	for i := range o {
		b = append(b, o[i].Key...)
		if b, err = wire.AppendValue(b, o[i].Value); err != nil {
			return b, err
		}
	}
	return b, nil
}

func eachOpaque(v any, f func(*wire.Opaque)) {
	switch v := v.(type) {
	case *wire.Opaque:
		f(v)
	case OrderedMap:
		for i := range v {
			eachOpaque(v[i].Value, f)
		}
	case KeyMap:
		for i := range v {
			eachOpaque(v[i].Value, f)
		}
	case []any:
		for i := range v {
			eachOpaque(v[i], f)
		}
	case wire.Carrier:
		v.EachOpaque(f)
	}
}

// MarshalJSON implements json.Marshaler, preserving entry order. Entries with
// secret-looking names are redacted, since the JSON goes to files and web pages.
func (o OrderedMap) MarshalJSON() ([]byte, error) {
	var b bytes.Buffer
	b.WriteByte('{')

	for i := range o {
		if i > 0 {
			b.WriteByte(',')
		}

		name, err := json.Marshal(o[i].Name)
		if err != nil {
			return nil, err
		}

		shown := JSONValue(o[i].Value)
		if secrets.IsSecret(o[i].Name) {
			shown = secrets.Redacted
		}

		value, err := json.Marshal(shown)
		if err != nil {
			return nil, fmt.Errorf("field %s: %w", o[i].Name, err)
		}

		b.Write(name)
		b.WriteByte(':')
		b.Write(value)
	}

	b.WriteByte('}')
	return b.Bytes(), nil
}

// JSONValue converts v to a form that encoding/json can encode, with secrets redacted.
func JSONValue(v any) any {
	switch v := v.(type) {
	case *wire.Opaque:
		if len(v.Raw) == 0 {
			return v.Ref
		}

		x, err := dump.Decode(v.WithoutNotes().Raw)
		if err != nil {
			return nil
		}
		return secrets.Redact(x)
	case wire.Key:
		return v.String()
	}

	return v
}

// Get returns the value of the first entry with the given name, or nil if there is none.
func (o OrderedMap) Get(name string) any {
	for i := range o {
		if o[i].Name == name {
			return o[i].Value
		}
	}
	return nil
}

// Without returns a copy of o with the named entries removed.
func (o OrderedMap) Without(names ...string) OrderedMap {
	return slices.DeleteFunc(slices.Clone(o), func(e Entry) bool { return slices.Contains(names, e.Name) })
}
