package runtimespec

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"time"
)

// ResultJSON encodes a result as one line of JSON. What JSON lacks becomes a string: bytes
// in base64, times in RFC 3339, integer map keys, "NaN", "Infinity" and "-Infinity".
func ResultJSON(v any) ([]byte, error) {
	value, err := converter{}.plain(reflect.ValueOf(v), 0)
	if err != nil {
		return nil, describe("result", err)
	}

	value, err = jsonValue(value)
	if err != nil {
		return nil, describe("result", err)
	}

	var line bytes.Buffer
	e := json.NewEncoder(&line)
	e.SetEscapeHTML(false)
	err = e.Encode(value)
	return line.Bytes(), err
}

// jsonValue replaces the parts of a plain value that package json rejects. It modifies v.
func jsonValue(v any) (_ any, err error) {
	switch v := v.(type) {
	case float64:
		switch {
		case math.IsNaN(v):
			return "NaN", nil
		case math.IsInf(v, 1):
			return "Infinity", nil
		case math.IsInf(v, -1):
			return "-Infinity", nil
		}
	case time.Time: // in UTC, so that the text does not depend on the worker
		return v.UTC().Format(time.RFC3339Nano), nil
	case []any:
		for i := range v {
			if v[i], err = jsonValue(v[i]); err != nil {
				return nil, inElement(i, err)
			}
		}
	case map[string]any:
		for key := range v {
			if v[key], err = jsonValue(v[key]); err != nil {
				return nil, inField(key, err)
			}
		}
	case map[any]any:
		named := make(map[string]any, len(v))
		for key, value := range v {
			name := fmt.Sprint(key)
			if _, taken := named[name]; taken {
				return nil, fmt.Errorf("has the key %s both as a string and as an integer", name)
			}
			named[name] = value
		}
		return jsonValue(named)
	}

	return v, nil
}
