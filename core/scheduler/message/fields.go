package message

import (
	"fmt"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// Fields holds the fields of a received message that has no Go struct. The values alias
// the message's memory; see Clone.
type Fields struct {
	Operation string
	fields    map[string]wire.Opaque
}

// ParseFields returns the fields of m, regardless of its Go type.
func ParseFields(m wire.Msg) (*Fields, error) {
	f := new(Fields)
	err := f.Parse(m)
	return f, err
}

// Parse is like ParseFields but stores the result in f.
func (f *Fields) Parse(m wire.Msg) error {
	whole, err := wire.MapOf(m)
	if err != nil {
		return err
	}

	f.Operation = m.Op()
	if f.fields, err = SplitMap(whole); err != nil {
		return fmt.Errorf("operation %s: %w", f.Operation, err)
	}
	return nil
}

// Has reports whether the named field is present and not nil.
func (f *Fields) Has(name string) bool { return !f.fields[name].IsNil() }

// Others returns the sorted names of all non-nil fields that are not listed in known.
func (f *Fields) Others(known ...string) (others []string) {
	for name := range f.fields {
		if f.Has(name) && !slices.Contains(known, name) {
			others = append(others, name)
		}
	}
	slices.Sort(others)
	return others
}

// Lookup returns a field and reports whether it is present. The value may be nil.
func (f *Fields) Lookup(name string) (wire.Opaque, bool) {
	o, ok := f.fields[name]
	return o, ok
}

// Raw returns the msgpack encoding of a field, or nil if it is absent.
func (f *Fields) Raw(name string) []byte { return f.fields[name].Raw }

// Opaque returns a field without decoding it, or the zero value if it is absent.
func (f *Fields) Opaque(name string) wire.Opaque { return f.fields[name] }

// Text returns a field converted by the function Text, or "" if it is absent.
func (f *Fields) Text(name string) string { return Text(f.fields[name]) }

// Bool returns a boolean field, or absent if it is missing. Nonzero numbers are true.
func (f *Fields) Bool(name string, absent bool) bool {
	if !f.Has(name) {
		return absent
	}

	v, _, err := msgp.ReadBoolBytes(f.Raw(name))
	if err != nil {
		return f.Float(name, 0) != 0
	}
	return v
}

// Float returns a numeric field, or absent if it is missing or not a number.
func (f *Fields) Float(name string, absent float64) float64 {
	v, _, err := msgp.ReadFloat64Bytes(f.Raw(name))
	if err == nil {
		return v
	}
	if i, _, err := msgp.ReadInt64Bytes(f.Raw(name)); err == nil {
		return float64(i)
	}
	return absent
}

// Duration returns a field given as seconds or as a string such as "30 s". It returns
// absent if the field is neither, or if the value is negative or exceeds 1e9 seconds.
func (f *Fields) Duration(name string, absent time.Duration) time.Duration {
	var d wire.Duration
	if !f.Has(name) {
		return absent
	}
	if _, err := d.UnmarshalMsg(f.Raw(name)); err != nil || d < 0 || float64(d) > 1e9 {
		return absent
	}
	return time.Duration(float64(d) * float64(time.Second))
}

// Items returns the elements of a field as the function Elements does, or nil if it is absent.
func (f *Fields) Items(name string) ([]wire.Opaque, error) {
	if !f.Has(name) {
		return nil, nil
	}
	return Elements(f.fields[name])
}

// Keys returns the task keys in a field.
func (f *Fields) Keys(name string) ([]wire.Key, error) {
	items, err := f.Items(name)
	if err != nil {
		return nil, fmt.Errorf("operation %s: field %s: %w", f.Operation, name, err)
	}

	keys := make([]wire.Key, len(items))
	for i, o := range items {
		if keys[i], _, err = wire.ParseKey(o.Raw); err != nil {
			return nil, fmt.Errorf("operation %s: field %s: %w", f.Operation, name, err)
		}
	}
	return keys, nil
}

// Texts returns the elements of a field as strings. Numbers are formatted, and host-port
// pairs become "host:port".
func (f *Fields) Texts(name string) ([]string, error) {
	items, err := f.Items(name)
	if err != nil {
		return nil, fmt.Errorf("operation %s: field %s: %w", f.Operation, name, err)
	}

	out := make([]string, len(items))
	for i, o := range items {
		out[i] = Text(o)
		if pair, err := Elements(o); err == nil && len(pair) == 2 {
			out[i] = Text(pair[0]) + ":" + Text(pair[1])
		}
	}
	return out, nil
}

// Name returns the name of a lock, queue or other primitive. Any valid key is a valid name.
func (f *Fields) Name() (wire.Key, error) {
	k, _, err := wire.ParseKey(f.Raw("name"))
	if err != nil {
		return "", PythonError("TypeError", "operation %s: name: %v", f.Operation, err)
	}
	return k, nil
}
