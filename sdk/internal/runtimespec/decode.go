package runtimespec

import (
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/internal/configstruct"
	"github.com/gdask/gdask/sdk/task"
)

// maxExactFloat is the magnitude from which a float64 may be a rounded integer.
const maxExactFloat = 1 << 53

// decoder stores plain values in Go variables, and rejects conversions that would change them.
type decoder struct {
	isSpec bool // apply default and required tags, and reject all unknown fields
	raw    bool // see field.isRaw
}

// decodeNew is like decode, for a variable that has not received its defaults yet.
func (d decoder) decodeNew(value any, v reflect.Value) error {
	if d.isSpec && v.Kind() == reflect.Struct {
		if err := configstruct.Decode(nil, v.Addr().Interface()); err != nil {
			return fmt.Errorf("has an invalid %w", err)
		}
	}
	return d.decode(value, v)
}

func (d decoder) decode(value any, v reflect.Value) error {
	t := v.Type()
	if d.raw && t.Kind() == reflect.String {
		value = rawString(value)
	}

	switch {
	case value == nil && isNullable(t):
		v.SetZero()
		return nil
	case t.Kind() == reflect.Pointer:
		v.Set(reflect.New(t.Elem()))
		return d.decodeNew(value, v.Elem())
	case value != nil && reflect.TypeOf(value).AssignableTo(t) &&
		(t.PkgPath() == "" || t.Kind() == reflect.Interface || reflect.TypeOf(value) == t):
		v.Set(reflect.ValueOf(value))
		return nil
	}

	if ok, err := decodeSpecial(value, v); ok {
		return err
	}

	switch k := t.Kind(); {
	case k == reflect.Bool || k == reflect.String:
		if reflect.ValueOf(value).Kind() != k {
			return typeMismatch(value, kindOf(reflect.Zero(basicTypes[k]).Interface()))
		}
		v.Set(reflect.ValueOf(value).Convert(t))
		return nil
	case v.CanInt() || v.CanUint():
		return decodeInteger(value, v)
	case v.CanFloat():
		return decodeFloat(value, v)
	case k == reflect.Slice || k == reflect.Array:
		return d.list(value, v)
	case k == reflect.Map:
		return d.mapping(value, v)
	case k == reflect.Struct:
		return d.object(value, v)
	}

	return typeMismatch(value, "a "+t.String())
}

// rawString converts bytes and numbers to strings, and returns other values unchanged.
func rawString(value any) any {
	switch value := value.(type) {
	case []byte:
		return string(value)
	case int, uint64:
		return fmt.Sprint(value)
	case float64:
		return strconv.FormatFloat(value, 'f', -1, 64)
	}
	return value
}

var basicTypes = map[reflect.Kind]reflect.Type{
	reflect.Bool:   reflect.TypeFor[bool](),
	reflect.String: reflect.TypeFor[string](),
}

func isNullable(t reflect.Type) bool {
	return t.Kind() == reflect.Pointer || t.Kind() == reflect.Interface || t.Kind() == reflect.Slice ||
		t.Kind() == reflect.Map
}

// decodeSpecial decodes into a variable whose type has its own representation.
func decodeSpecial(value any, v reflect.Value) (ok bool, err error) {
	text, isText := value.(string)
	var want string
	var parse func(text []byte) error
	switch target := v.Addr().Interface().(type) {
	case *time.Time:
		want = formats[formatTime]
		parse = target.UnmarshalText
	case *time.Duration:
		want = formats[configstruct.Duration]
		parse = func([]byte) (err error) {
			if *target, err = time.ParseDuration(text); err != nil {
				*target, err = units.ParseDuration(text)
			}
			return err
		}
	case *units.Bytes:
		if !isText {
			return false, nil
		}
		parse = target.UnmarshalText
	case json.Unmarshaler, *json.Number:
		isText = true
		parse = func([]byte) error {
			data, err := json.Marshal(value)
			if err != nil {
				return err
			}
			return json.Unmarshal(data, target)
		}
	case encoding.TextUnmarshaler:
		want = "a string"
		parse = target.UnmarshalText
	default:
		return false, nil
	}

	if !isText {
		return true, typeMismatch(value, want)
	}
	if err := parse([]byte(text)); err != nil {
		return true, fmt.Errorf("is not a valid %s: %w", v.Type(), err)
	}

	return true, nil
}

// isExactInteger reports whether f is certain to be an integer that was not rounded.
func isExactInteger(f float64) bool { return f == math.Trunc(f) && math.Abs(f) < maxExactFloat }

func decodeInteger(value any, v reflect.Value) error {
	if f, ok := value.(float64); ok && isExactInteger(f) {
		value = int(f)
	}

	switch n := value.(type) {
	case int:
		if v.CanInt() && !v.OverflowInt(int64(n)) {
			v.SetInt(int64(n))
			return nil
		}
		if v.CanUint() && n >= 0 && !v.OverflowUint(uint64(n)) {
			v.SetUint(uint64(n))
			return nil
		}
	case uint64:
		if v.CanUint() && !v.OverflowUint(n) {
			v.SetUint(n)
			return nil
		}
	default:
		return typeMismatch(value, "an integer")
	}

	return fmt.Errorf("is %v, which does not fit in %s", value, v.Kind())
}

func decodeFloat(value any, v reflect.Value) error {
	var fits bool
	switch n := value.(type) {
	case float64:
		v.SetFloat(n)
		fits = !v.OverflowFloat(n)
	case int:
		v.SetFloat(float64(n))
		fits = v.Float() < 1<<63 && int(v.Float()) == n
	case uint64:
		v.SetFloat(float64(n))
		fits = v.Float() < 1<<64 && uint64(v.Float()) == n
	default:
		return typeMismatch(value, "a number")
	}

	if !fits {
		return fmt.Errorf("is %v, which %s cannot represent", value, v.Kind())
	}
	return nil
}

func (d decoder) list(value any, v reflect.Value) error {
	if v.Type().Elem().Kind() == reflect.Uint8 {
		if table, ok := value.(task.Table); ok {
			value = []byte(table)
		}
		return decodeBytes(value, v)
	}

	items, ok := value.([]any)
	switch {
	case !ok:
		return typeMismatch(value, "a list")
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), len(items), len(items)))
	case len(items) != v.Len():
		return fmt.Errorf("has %d elements, expected %d", len(items), v.Len())
	}

	for i, item := range items {
		if err := d.decodeNew(item, v.Index(i)); err != nil {
			return inElement(i, err)
		}
	}
	return nil
}

func decodeBytes(value any, v reflect.Value) error {
	b, ok := value.([]byte)
	switch {
	case !ok:
		return typeMismatch(value, "bytes")
	case v.Kind() == reflect.Slice:
		v.SetBytes(b)
	case len(b) != v.Len():
		return fmt.Errorf("has %d bytes, expected %d", len(b), v.Len())
	default:
		copy(v.Bytes(), b)
	}
	return nil
}

func (d decoder) mapping(value any, v reflect.Value) error {
	entries := reflect.ValueOf(value)
	if entries.Kind() != reflect.Map {
		return typeMismatch(value, "a mapping")
	}
	v.Set(reflect.MakeMapWithSize(v.Type(), entries.Len()))

	for k, item := range entries.Seq2() {
		key := reflect.New(v.Type().Key()).Elem()
		elem := reflect.New(v.Type().Elem()).Elem()
		if err := d.decode(k.Interface(), key); err != nil {
			return fmt.Errorf("has a key that %w", err)
		}
		if err := d.decodeNew(item.Interface(), elem); err != nil {
			return inField(k.Interface(), err)
		}
		v.SetMapIndex(key, elem)
	}

	return nil
}

func (d decoder) object(value any, v reflect.Value) error {
	entries, ok := value.(map[string]any)
	if !ok {
		return typeMismatch(value, "a mapping with string keys")
	}

	l := layoutOf(v.Type())
	keys := make([]*string, len(l.fields))
	var unknown []string
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		switch i := l.find(key); {
		case i < 0 && d.isSpec:
			return unknownField(key, l.names)
		case i < 0:
			unknown = append(unknown, key)
		case keys[i] != nil:
			return fmt.Errorf("has both %q and %q for the field %q", *keys[i], key, l.names[i])
		default:
			keys[i] = &key
		}
	}

	for i, key := range keys {
		switch f := &l.fields[i]; {
		case key != nil:
			d.raw = f.isRaw()
			if err := d.decode(entries[*key], f.in(v)); err != nil {
				return inField(*key, err)
			}
		case d.isSpec && f.isRequired():
			return missingField(f.name)

			// A result may have extra fields or lack some, but both together suggest a wrong name.
		case len(unknown) > 0 && !f.isOptional():
			return fmt.Errorf("has no %q for field %s of %s, but has %q; "+
				"correct the field's json tag, or add omitempty to it", f.name, f.Name, v.Type(), unknown)
		}
	}

	return nil
}
