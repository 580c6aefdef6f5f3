package runtimespec

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/internal/configstruct"
)

// Formats for the plain values that JSON lacks. Their schemas have the type "string".
const (
	formatBinary = "binary"
	formatTime   = "date-time"
	formatRaw    = "gdask-raw" // a string, bytes or a number; see field.isRaw
)

// formats and types describe what each format and type of a schema accepts.
var (
	formats = map[string]string{
		formatBinary:          "bytes",
		formatTime:            "a time",
		configstruct.Duration: `a duration such as "1m30s"`,
		configstruct.Bytes:    `a size such as "64MiB"`,
	}
	types = map[string]string{
		"null":    "null",
		"boolean": "a boolean",
		"integer": "an integer",
		"number":  "a number",
		"string":  "a string",
		"array":   "a list",
		"object":  "a mapping",
	}
)

// A Schema is a decoded JSON Schema. The nil Schema accepts everything.
type Schema map[string]any

// SchemaOf returns the JSON Schema of a spec struct. It extends the schema of a class's
// configuration with required fields, null, bytes and times.
func SchemaOf(t reflect.Type) (json.RawMessage, error) {
	s, err := schemaOf(t, nil)
	if err != nil {
		return nil, describe("spec", err)
	}
	if s["properties"] == nil {
		return nil, fmt.Errorf("spec type %s is not a struct with fields of its own; wrap it in one", t)
	}
	return json.Marshal(s)
}

func schemaOf(t reflect.Type, outer []reflect.Type) (s Schema, err error) {
	if slices.Contains(outer, t) { // the worker checks the rest of a recursive type
		return Schema{}, nil
	}
	if s, err = typeSchema(t, append(outer, t)); err != nil {
		return nil, err
	}

	if name, ok := s["type"].(string); ok && isNullable(t) {
		s["type"] = []string{name, "null"}
	}
	return s, nil
}

func typeSchema(t reflect.Type, outer []reflect.Type) (Schema, error) {
	switch reflect.New(t).Interface().(type) {
	case *time.Time:
		return Schema{"type": "string", "format": formatTime}, nil
	case *time.Duration:
		return Schema{"type": "string", "format": configstruct.Duration}, nil
	case *units.Bytes:
		return Schema{"type": "string", "format": configstruct.Bytes}, nil
	case json.Unmarshaler, *json.Number:
		return Schema{}, nil
	case encoding.TextUnmarshaler:
		return Schema{"type": "string"}, nil
	}

	switch k := t.Kind(); {
	case k == reflect.Interface && t.NumMethod() == 0:
		return Schema{}, nil
	case k == reflect.Pointer:
		return schemaOf(t.Elem(), outer)
	case k == reflect.Bool:
		return Schema{"type": "boolean"}, nil
	case k == reflect.String:
		return Schema{"type": "string"}, nil
	case k == reflect.Float32 || k == reflect.Float64:
		return Schema{"type": "number"}, nil
	case isNumber(t):
		return Schema{"type": "integer"}, nil
	case (k == reflect.Slice || k == reflect.Array) && t.Elem().Kind() == reflect.Uint8:
		return Schema{"type": "string", "format": formatBinary}, nil
	case k == reflect.Slice || k == reflect.Array:
		items, err := schemaOf(t.Elem(), outer)
		return Schema{"type": "array", "items": items}, err
	case k == reflect.Map:
		values, err := schemaOf(t.Elem(), outer)
		return Schema{"type": "object", "additionalProperties": values}, err
	case k == reflect.Struct:
		return structSchema(t, outer)
	}

	return nil, fmt.Errorf("has type %s, which clients cannot send; change it, or tag it `json:\"-\"`", t)
}

func structSchema(t reflect.Type, outer []reflect.Type) (Schema, error) {
	defaults := reflect.New(t)
	l := layoutOf(t)
	if err := configstruct.Decode(nil, defaults.Interface()); err != nil {
		return nil, fmt.Errorf("has an invalid %w", err)
	}

	for _, f := range l.unexported {
		if f.Tag.Get("json") != "" {
			return nil, inField(f.Name, errors.New("has a json tag but is unexported; capitalize its name"))
		}
	}

	properties := map[string]Schema{}
	s := Schema{"type": "object", "properties": properties, "additionalProperties": false}
	var required []string
	for _, f := range l.fields {
		p, err := schemaOf(f.Type, outer)
		if err != nil {
			return nil, inField(f.name, err)
		}

		if f.isRaw() {
			markRaw(p)
		}
		if doc := f.Tag.Get("doc"); doc != "" {
			p["description"] = doc
		}
		if _, ok := f.Tag.Lookup("default"); ok {
			addDefault(p, f.in(defaults.Elem()))
		}
		if f.isRequired() {
			required = append(required, f.name)
			s["required"] = required
		}
		properties[f.name] = p
	}

	return s, nil
}

// markRaw sets the format of a string, or of the strings in a list or mapping.
func markRaw(s Schema) {
	for _, keyword := range []string{"items", "additionalProperties"} {
		if inner, ok := s[keyword].(Schema); ok {
			markRaw(inner)
		}
	}

	if s["type"] == "string" {
		s["format"] = formatRaw
	}
}

// addDefault documents a default, unless JSON cannot represent it.
func addDefault(s Schema, v reflect.Value) {
	value, err := converter{}.plain(v, 0)
	if err != nil {
		return
	}

	if text, err := json.Marshal(value); err == nil {
		s["default"] = json.RawMessage(text)
	}
}

// Check checks the spec against the keywords type, format, properties, required,
// additionalProperties and items. It leaves other keywords, and futures, to the worker.
func (s *Spec) Check(schema Schema) error { return describe("spec", check(s.value, schema)) }

func check(value, schema any) error {
	s, ok := schema.(Schema)
	if !ok {
		s, _ = schema.(map[string]any)
	}

	if _, isFuture := futureKey(value); isFuture || len(s) == 0 {
		return nil
	}
	if err := checkType(value, s); err != nil {
		return err
	}

	switch value := value.(type) {
	case []any:
		if s["prefixItems"] != nil {
			return nil
		}
		for i, item := range value {
			if err := check(item, s["items"]); err != nil {
				return inElement(i, err)
			}
		}
	case map[string]any:
		return checkObject(value, s)
	case map[any]any:
		named := make(map[string]any, len(value))
		for key, item := range value {
			named[fmt.Sprint(key)] = item
		}
		return checkObject(named, s)
	}

	return nil
}

func checkObject(object map[string]any, s Schema) error {
	properties, _ := s["properties"].(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(object)) {
		schema, known := properties[name]
		if !known && s["patternProperties"] == nil {
			schema = s["additionalProperties"]
		}

		if allowed, ok := schema.(bool); ok && !allowed {
			return unknownField(name, slices.Sorted(maps.Keys(properties)))
		}
		if err := check(object[name], schema); err != nil {
			return inField(name, err)
		}
	}

	for _, name := range stringsOf(s["required"]) {
		if _, ok := object[name]; !ok {
			return missingField(name)
		}
	}
	return nil
}

func checkType(value any, s Schema) error {
	format, _ := s["format"].(string)
	var expected []string
	for _, name := range stringsOf(s["type"]) {
		if types[name] == "" || hasType(value, name, format) {
			return nil
		}

		switch {
		case name == "string" && formats[format] != "":
			expected = append(expected, formats[format])
		case name != "null" || len(expected) == 0:
			expected = append(expected, types[name])
		}
	}

	if expected == nil {
		return nil
	}
	return typeMismatch(value, strings.Join(expected, " or "))
}

func hasType(value any, name, format string) bool {
	if name == "string" && format == formatRaw {
		value = rawString(value)
	}

	switch value := value.(type) {
	case int, uint64:
		return name == "integer" || name == "number" || (name == "string" && format == configstruct.Bytes)
	case float64:
		return name == "number" || (name == "integer" && isExactInteger(value))
	case string:
		return name == "string" && format != formatBinary
	case time.Time:
		return name == "string" && format == formatTime
	case nil, bool, []any, map[string]any, map[any]any:
		return types[name] == kindOf(value)
	}

	return name == "string" && format == formatBinary
}

// stringsOf returns the value of a keyword that is a string or a list of strings.
func stringsOf(keyword any) (all []string) {
	list, ok := keyword.([]any)
	if !ok {
		list = []any{keyword}
	}

	for _, item := range list {
		if text, ok := item.(string); ok {
			all = append(all, text)
		}
	}
	return all
}
