package runtimespec

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// maxDepth limits nesting, which also stops the conversion of cyclic values.
const maxDepth = 100

var (
	timeType  = reflect.TypeFor[time.Time]()
	tableType = reflect.TypeFor[task.Table]()
)

// converter converts Go values to plain values.
type converter struct {
	future     func(task.Reference) (any, error) // nil where futures are not allowed
	keepArrays bool                              // leave numeric slices and task.Array as they are, to avoid copies
	raw        bool                              // see field.isRaw
}

func (c converter) plain(v reflect.Value, depth int) (any, error) {
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}

	switch {
	case !v.IsValid():
		return nil, nil
	case depth > maxDepth:
		return nil, fmt.Errorf("is cyclic or nested more than %d levels deep", maxDepth)
	}

	if value, ok, err := c.special(v); ok {
		return value, err
	}

	switch k := v.Kind(); {
	case k == reflect.Bool:
		return v.Bool(), nil
	case v.CanInt():
		return int(v.Int()), nil
	case v.CanUint() && v.Uint() > math.MaxInt:
		return v.Uint(), nil
	case v.CanUint():
		return int(v.Uint()), nil
	case v.CanFloat():
		return v.Float(), nil
	case k == reflect.String && c.raw && !utf8.ValidString(v.String()):
		return []byte(v.String()), nil
	case k == reflect.String:
		return plainString(v.String())
	case k == reflect.Pointer:
		return c.plain(v.Elem(), depth+1)
	case k == reflect.Slice || k == reflect.Array:
		return c.list(v, depth)
	case k == reflect.Map:
		return c.mapping(v, depth)
	case k == reflect.Struct:
		return c.object(v, depth)
	}

	return nil, fmt.Errorf("is a %s, which cannot be sent", v.Type())
}

// special converts a value whose type has its own representation.
func (c converter) special(v reflect.Value) (value any, ok bool, err error) {
	t := v.Type()
	if t == tableType || (c.keepArrays && isArrayOrTable(t)) {
		return v.Interface(), true, nil
	}
	if t.Kind() != reflect.Pointer && t.PkgPath() == "" { // the common case, which has no methods
		return nil, false, nil
	}

	if r, ok := reflect.TypeAssert[task.Reference](v); ok {
		if c.future == nil {
			return nil, true, errors.New("is a future, which only a spec can contain")
		}
		if value, err = c.future(r); err != nil {
			err = fmt.Errorf("is a future that cannot be used: %w", err)
		}
		return value, true, err
	}

	if t.Kind() == reflect.Pointer {
		return nil, false, nil
	}

	// Use a pointer to a copy, whose method set includes the methods with pointer receivers.
	p := reflect.New(t)
	p.Elem().Set(v)

	var text []byte
	switch source := p.Interface().(type) {
	case *time.Time:
		return *source, true, nil
	case *time.Duration:
		return source.String(), true, nil
	case *units.Bytes: // its text may be rounded
		return nil, false, nil
	case *json.Number:
		value, err = plainNumber(string(*source))
	case json.Marshaler:
		value, err = c.fromJSON(source)
	case encoding.TextMarshaler:
		if text, err = source.MarshalText(); err == nil {
			value, err = plainString(string(text))
		}
	default:
		return nil, false, nil
	}

	if err != nil {
		err = fmt.Errorf("is a %s that cannot be sent: %w", t, err)
	}

	return value, true, err
}

// isArrayOrTable reports whether t is one of the containers that package task encodes for
// NumPy and Arrow.
func isArrayOrTable(t reflect.Type) bool {
	return t == tableType || (t.PkgPath() == tableType.PkgPath() && strings.HasPrefix(t.Name(), "Array["))
}

func (c converter) fromJSON(m json.Marshaler) (any, error) {
	text, err := m.MarshalJSON()
	if err != nil {
		return nil, err
	}

	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()

	var value any
	if err := d.Decode(&value); err != nil {
		return nil, err
	}
	return c.plain(reflect.ValueOf(value), 0)
}

func plainNumber(text string) (any, error) {
	if strings.ContainsAny(text, ".eE") {
		return strconv.ParseFloat(text, 64)
	}
	if n, err := strconv.Atoi(text); err == nil {
		return n, nil
	}
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return n, nil
	}
	return nil, fmt.Errorf("%q is not a 64-bit integer", text)
}

func plainString(s string) (any, error) {
	if !utf8.ValidString(s) {
		return nil, errors.New("is a string that is not valid UTF-8; use bytes for binary data")
	}
	return s, nil
}

func (c converter) list(v reflect.Value, depth int) (any, error) {
	switch elem := v.Type().Elem(); {
	case elem.Kind() == reflect.Uint8 && v.Kind() == reflect.Slice && v.Len() > 0:
		return v.Bytes(), nil
	case elem.Kind() == reflect.Uint8:
		b := make([]byte, v.Len())
		for i := range b {
			b[i] = byte(v.Index(i).Uint())
		}
		return b, nil
	case c.keepArrays && v.Kind() == reflect.Slice && v.Len() > 0 && elem.PkgPath() == "" && isNumber(elem):
		return v.Convert(reflect.SliceOf(elem)).Interface(), nil
	}

	list := make([]any, v.Len())
	for i := range list {
		var err error
		if list[i], err = c.plain(v.Index(i), depth+1); err != nil {
			return nil, inElement(i, err)
		}
	}
	return list, nil
}

func isNumber(t reflect.Type) bool {
	return t.Kind() >= reflect.Int && t.Kind() <= reflect.Float64 && t.Kind() != reflect.Uintptr
}

func (c converter) mapping(v reflect.Value, depth int) (any, error) {
	named := make(map[string]any, v.Len())
	numbered := map[any]any{}
	for k, item := range v.Seq2() {
		key, err := converter{}.plain(k, depth+1)
		if err != nil {
			return nil, fmt.Errorf("has a key that %w", err)
		}

		value, err := c.plain(item, depth+1)
		if err != nil {
			return nil, inField(key, err)
		}

		switch key := key.(type) {
		case string:
			named[key] = value
		case int, uint64:
			numbered[key] = value
		default:
			return nil, fmt.Errorf("has a key that %w", typeMismatch(key, "a string or an integer"))
		}
	}

	if len(named)+len(numbered) < v.Len() {
		return nil, errors.New("has keys that are equal once they are converted to strings or integers")
	}
	if err := checkKeys(named); err != nil || len(numbered) == 0 {
		return named, err
	}

	for key, value := range named {
		numbered[key] = value
	}

	return numbered, nil
}

// checkKeys rejects a map that gdask or Dask would mistake for something else.
func checkKeys(m map[string]any) error {
	for key := range m {
		if key == futureMark || key == "__Set__" || key == "__Enum__" || wire.IsReserved(key) {
			return fmt.Errorf("has the key %q, which is reserved by the message format", key)
		}
	}
	return nil
}

func (c converter) object(v reflect.Value, depth int) (any, error) {
	l := layoutOf(v.Type())
	for _, f := range l.unexported {
		if value, err := v.FieldByIndexErr(f.Index); err == nil && !value.IsZero() {
			return nil, fmt.Errorf("is a %s, whose unexported field %s would be lost; export it, or tag it `json:\"-\"`",
				v.Type(), f.Name)
		}
	}

	object := make(map[string]any, len(l.fields))
	for i := range l.fields {
		f := &l.fields[i]
		value, err := v.FieldByIndexErr(f.Index)
		if err != nil || f.omits(value) { // err means that an embedded pointer is nil
			continue
		}

		c.raw = f.isRaw()
		if object[f.name], err = c.plain(value, depth+1); err != nil {
			return nil, inField(f.name, err)
		}
	}

	return object, checkKeys(object)
}
