package configstruct

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
)

// withNanoseconds prepares data for a type that decodes itself, most likely with
// encoding/json, which expects durations in nanoseconds. It converts strings such as
// "1m30s" and numbers of seconds. Other values, including invalid ones, are left
// unchanged.
func withNanoseconds(data []byte, t reflect.Type) []byte {
	var v any
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()

	if d.Decode(&v) != nil || d.More() {
		return data
	}

	changed := convertDurations(&v, t)
	if !changed {
		return data
	}

	converted, err := json.Marshal(v)
	if err != nil {
		return data
	}
	return converted
}

// convertDurations converts the durations in a value of type t and reports whether it found any.
func convertDurations(v *any, t reflect.Type) (changed bool) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}

	switch value := (*v).(type) {
	case string, json.Number: // a bare number means seconds
		if t != reflect.TypeFor[time.Duration]() {
			return false
		}
		if d, err := units.ParseDuration(fmt.Sprint(value)); err == nil {
			*v = int64(d)
			return true
		}

		*v = fmt.Sprint(value) // make encoding/json reject it
		return true

	case []any:
		if t.Kind() == reflect.Slice || t.Kind() == reflect.Array {
			for i := range value {
				if convertDurations(&value[i], t.Elem()) {
					changed = true
				}
			}
		}

	case map[string]any:
		for name, item := range value {
			if field := typeOfField(t, name); field != nil && convertDurations(&item, field) {
				value[name] = item
				changed = true
			}
		}
	}

	return changed
}

// typeOfField returns the type of the struct field with the given JSON name, or the
// element type of a map. It returns nil if there is none.
func typeOfField(t reflect.Type, name string) reflect.Type {
	if t.Kind() == reflect.Map {
		return t.Elem()
	}

	if t.Kind() == reflect.Struct {
		if f := fieldsOf(t).find(name); f != nil {
			return f.Type
		}
	}
	return nil
}
