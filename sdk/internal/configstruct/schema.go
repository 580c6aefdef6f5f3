// Package configstruct uses a struct as the configuration of a plugin class. json tags
// name the fields, default tags set their defaults, and doc tags describe them.
package configstruct

import (
	"encoding"
	"encoding/json"
	"reflect"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
)

// maxDepth limits the nesting depth of a schema, since a type can be recursive.
const maxDepth = 8

// Schema returns the JSON schema of a configuration struct, or nil if it has no fields.
func Schema[C any]() json.RawMessage {
	t := reflect.TypeFor[C]()
	if t.Kind() != reflect.Struct || t.NumField() == 0 {
		return nil
	}

	data, err := json.Marshal(typeSchema(t, maxDepth))
	if err != nil { // only for types that JSON cannot represent
		return nil
	}
	return data
}

// property is the subset of JSON Schema needed to describe Go types.
type property struct {
	Type        string               `json:"type,omitempty"`
	Format      string               `json:"format,omitempty"` // Duration or Bytes
	Description string               `json:"description,omitempty"`
	Default     json.RawMessage      `json:"default,omitempty"`
	Properties  map[string]*property `json:"properties,omitempty"`
	Additional  any                  `json:"additionalProperties,omitempty"`
	Items       *property            `json:"items,omitempty"`
}

// String formats that `gdask config schema` recognizes.
const (
	Duration = "gdask-duration"
	Bytes    = "gdask-bytes"
)

func typeSchema(t reflect.Type, depth int) *property {
	if depth == 0 {
		return &property{}
	}

	switch reflect.New(t).Interface().(type) {
	case *time.Duration:
		return &property{Type: "string", Format: Duration}
	case *units.Bytes:
		return &property{Type: "string", Format: Bytes}
	case json.Unmarshaler: // may accept anything
		return &property{}
	case encoding.TextUnmarshaler:
		return &property{Type: "string"}
	}

	switch t.Kind() {
	case reflect.Pointer:
		return typeSchema(t.Elem(), depth)
	case reflect.Bool:
		return &property{Type: "boolean"}
	case reflect.String:
		return &property{Type: "string"}
	case reflect.Float32, reflect.Float64:
		return &property{Type: "number"}
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 { // base64
			return &property{Type: "string"}
		}
		return &property{Type: "array", Items: typeSchema(t.Elem(), depth-1)}
	case reflect.Map:
		return &property{Type: "object", Additional: typeSchema(t.Elem(), depth-1)}
	case reflect.Struct:
		return structSchema(t, depth)
	}

	if t.Kind() >= reflect.Int && t.Kind() <= reflect.Uint64 {
		return &property{Type: "integer"}
	}

	return &property{}
}

func structSchema(t reflect.Type, depth int) *property {
	p := &property{Type: "object", Properties: map[string]*property{}, Additional: false}
	for _, f := range fieldsOf(t) {
		fieldSchema := typeSchema(f.Type, depth-1)
		fieldSchema.Description = f.Tag.Get("doc")

		if text, ok := f.Tag.Lookup("default"); ok {
			fieldSchema.Default = defaultJSON(f.Type, text)
			if f.Type == reflect.TypeFor[time.Duration]() {
				fieldSchema.Default = defaultJSON(reflect.TypeFor[string](), text)
			}
		}
		p.Properties[f.name] = fieldSchema
	}
	return p
}
