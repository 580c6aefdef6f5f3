package configjson

import (
	"bytes"
	"encoding"
	"encoding/json"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// Encode returns config as a JSON object, or nil if it is empty. schema is the plugin's
// schema and may be empty.
func Encode(config map[string]any, schema []byte) ([]byte, error) {
	if len(config) == 0 {
		return nil, nil
	}

	value, err := plain(config)
	if err != nil {
		return nil, err
	}
	if value, _, err = reveal(value); err != nil {
		return nil, err
	}

	value = convert(value, parseSchema(schema), false)
	return json.Marshal(value)
}

// plain converts v, which can be any Go value, to maps, lists, strings, numbers,
// booleans and secrets. Durations become strings such as "2s", because JSON would encode
// them as nanoseconds and plugins read bare numbers as seconds.
func plain(v any) (any, error) {
	switch x := v.(type) {
	case nil, string, bool, json.Number, unquoted.Value, Secret:
		return v, nil
	case *Secret: // would otherwise match json.Marshaler
		if x == nil {
			return nil, nil
		}
		return *x, nil
	case time.Duration:
		return x.String(), nil
	case float64:
		if math.IsInf(x, 0) {
			return strconv.FormatFloat(x, 'g', -1, 64), nil
		}
	case json.Marshaler, encoding.TextMarshaler:
		return viaJSON(v)
	}

	rv := reflect.ValueOf(v)
	switch rv.Kind() {
	case reflect.Pointer:
		if rv.IsNil() {
			return nil, nil
		}
		return plain(rv.Elem().Interface())

	case reflect.Slice, reflect.Array:
		if rv.Type().Elem().Kind() == reflect.Uint8 {
			return viaJSON(v) // as base64
		}

		list := make([]any, rv.Len())
		for i := range list {
			var err error
			if list[i], err = plain(rv.Index(i).Interface()); err != nil {
				return nil, err
			}
		}
		return list, nil

	case reflect.Map:
		if rv.Type().Key().Kind() != reflect.String {
			return viaJSON(v)
		}

		object := make(map[string]any, rv.Len())
		for name, item := range rv.Seq2() {
			value, err := plain(item.Interface())
			if err != nil {
				return nil, err
			}
			object[name.String()] = value
		}
		return object, nil

	case reflect.Struct:
		object := map[string]any{}
		err := addFields(object, rv)
		return object, err
	}

	return viaJSON(v)
}

// addFields adds the fields of a struct under their JSON names.
func addFields(object map[string]any, r reflect.Value) error {
	for f, value := range r.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous && name == "" && f.Type.Kind() == reflect.Struct {
			if err := addFields(object, value); err != nil {
				return err
			}
			continue
		}

		if !f.IsExported() || name == "-" || (strings.Contains(options, "omit") && value.IsZero()) {
			continue
		}

		if name == "" {
			name = f.Name
		}

		var err error
		if object[name], err = plain(value.Interface()); err != nil {
			return err
		}
	}

	return nil
}

func viaJSON(v any) (any, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return decode(text)
}

func decode(text []byte) (v any, err error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	err = d.Decode(&v)
	return v, err
}
