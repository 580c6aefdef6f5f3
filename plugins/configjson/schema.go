package configjson

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// schema is a JSON schema of any draft. A nil schema accepts any value, and unsupported
// keywords such as $ref are ignored.
type schema map[string]any

func parseSchema(text []byte) schema {
	v, err := decode(text)
	if err != nil {
		return nil
	}
	return asSchema(v)
}

func asSchema(v any) schema {
	s, _ := v.(map[string]any)
	return s
}

// all returns the schemas listed under a keyword such as anyOf.
func (s schema) all(keyword string) []schema {
	list, _ := s[keyword].([]any)
	schemas := make([]schema, len(list))
	for i := range list {
		schemas[i] = asSchema(list[i])
	}
	return schemas
}

// types returns the allowed types, or none if the schema does not restrict them.
func (s schema) types() []string {
	switch t := s["type"].(type) {
	case string:
		return []string{t}
	case []any:
		var types []string
		for _, name := range t {
			if name, ok := name.(string); ok {
				types = append(types, name)
			}
		}
		return types
	}

	var types []string
	for _, v := range s.values() {
		types = append(types, typeOf(v))
	}
	return types
}

// values returns the schema's const or enum values, if any.
func (s schema) values() []any {
	if v, ok := s["const"]; ok {
		return []any{v}
	}
	values, _ := s["enum"].([]any)
	return values
}

// lists reports whether v is allowed by the schema's const or enum.
func (s schema) lists(v any) bool {
	values := s.values()
	text := jsonText(v)
	return len(values) == 0 || slices.ContainsFunc(values, func(known any) bool { return jsonText(known) == text })
}

func jsonText(v any) string {
	text, _ := json.Marshal(v) // an unencodable value matches nothing
	return string(text)
}

// spelling returns the property that name refers to: an exact match, or else the only
// match by [SameKey]. If the object allows user-defined names, it returns name unchanged.
func (s schema) spelling(name string, object map[string]any) string {
	properties := asSchema(s["properties"])
	if _, exact := properties[name]; exact || s.pattern(name) != nil || asSchema(s["additionalProperties"]) != nil {
		return name
	}

	found := name
	for property := range properties {
		if _, present := object[property]; present || !SameKey(property, name) {
			continue
		}
		if found != name { // ambiguous
			return name
		}
		found = property
	}

	return found
}

// SameKey reports whether two key names are equal, ignoring - versus _ and case, which
// environment variables do not preserve.
func SameKey(a, b string) bool { return foldKey(a) == foldKey(b) }

func foldKey(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "-")) }

// property returns the schema for name. isItem indicates that the name is user-defined.
func (s schema) property(name string) (_ schema, isItem bool) {
	if p, ok := asSchema(s["properties"])[name]; ok {
		return asSchema(p), false
	}
	if p := s.pattern(name); p != nil {
		return p, true
	}
	return asSchema(s["additionalProperties"]), true
}

// pattern returns the patternProperties schema that matches name, or nil.
func (s schema) pattern(name string) schema {
	for expression, p := range asSchema(s["patternProperties"]) {
		if r, err := regexp.Compile(expression); err == nil && r.MatchString(name) {
			return asSchema(p)
		}
	}
	return nil
}

// item returns the schema for element i of a list.
func (s schema) item(i int) schema {
	first := append(s.all("prefixItems"), s.all("items")...) // the keyword differs between drafts
	if i < len(first) {
		return first[i]
	}

	if rest := asSchema(s["additionalItems"]); rest != nil {
		return rest
	}
	return asSchema(s["items"])
}

// accepts reports whether v has the types, names and values that the schema requires. It
// is only used to choose between alternatives; the plugin does the full validation.
func (s schema) accepts(v any) bool {
	if types := s.types(); (len(types) > 0 && !hasType(v, types)) || !s.lists(v) {
		return false
	}

	switch x := v.(type) {
	case map[string]any:
		if !s.acceptsNames(x) {
			return false
		}

		for name := range x {
			if p, _ := s.property(name); !p.accepts(x[name]) {
				return false
			}
		}

	case []any:
		for i := range x {
			if !s.item(i).accepts(x[i]) {
				return false
			}
		}
	}

	for _, part := range s.all("allOf") {
		if !part.accepts(v) {
			return false
		}
	}

	accepted := func(part schema) bool { return part.accepts(v) }
	alternatives := append(s.all("anyOf"), s.all("oneOf")...)
	return len(alternatives) == 0 || slices.ContainsFunc(alternatives, accepted)
}

// acceptsNames reports whether object has all required properties and no disallowed ones.
func (s schema) acceptsNames(object map[string]any) bool {
	required, _ := s["required"].([]any)
	for _, name := range required {
		if name, ok := name.(string); ok && object[name] == nil {
			return false
		}
	}

	if open, ok := s["additionalProperties"].(bool); !ok || open {
		return true
	}

	for name := range object {
		if _, known := asSchema(s["properties"])[name]; !known && s.pattern(name) == nil {
			return false
		}
	}
	return true
}

// hasType reports whether a value has one of the types.
func hasType(v any, types []string) bool {
	t := typeOf(v)
	return slices.Contains(types, t) || (t == "integer" && slices.Contains(types, "number"))
}

// typeOf returns the JSON Schema type name of v.
func typeOf(v any) string {
	switch x := v.(type) {
	case nil:
		return "null"
	case string:
		return "string"
	case bool:
		return "boolean"
	case map[string]any:
		return "object"
	case []any:
		return "array"
	case unquoted.Value:
		if text, err := x.MarshalJSON(); err == nil {
			if v, err := decode(text); err == nil {
				return typeOf(v)
			}
		}
	}

	if strings.ContainsAny(jsonText(v), ".eE") {
		return "number"
	}

	return "integer"
}
