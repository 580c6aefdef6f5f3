package settings

import (
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// relaxer converts a plugin's schema, which describes the JSON that the plugin receives,
// into a schema for configuration files. Files may use numbers for strings, strings for
// numbers, and single values for lists, because package plugins converts them. Unknown
// keywords are dropped, since they could make an editor reject a valid value.
type relaxer struct {
	root    map[string]any // the plugin's schema
	pointer string         // JSON pointer to the result
}

// relax returns the relaxed form of schema v, which is located at path in the plugin's schema.
func (r relaxer) relax(v any, path string) any {
	s, ok := v.(map[string]any)
	if !ok {
		return v != false // true and false are valid schemas
	}
	if ref, ok := s["$ref"].(string); ok {
		return r.relaxReference(ref)
	}

	out := map[string]any{}
	copyKeywords(out, s, "title", "description", "default", "examples")

	types, _ := s["type"].([]any)
	if single, ok := s["type"].(string); ok {
		types = []any{single}
	}
	relaxTypes(out, s, types)

	if values, ok := s["enum"].([]any); ok {
		out["enum"] = relaxValues(values)
	}
	if value, ok := s["const"]; ok {
		out["enum"] = relaxValues([]any{value})
	}

	r.relaxObject(out, s, path)
	if items, ok := s["items"].([]any); ok {
		out["items"] = r.relaxAll(items, path+"/items")
	} else if items, ok := s["items"]; ok {
		out["items"] = r.relax(items, path+"/items")
	}

	if all, ok := s["allOf"].([]any); ok {
		types, _ := out["allOf"].([]any)
		out["allOf"] = append(r.relaxAll(all, path+"/allOf"), types...)
	}

	for _, keyword := range []string{"anyOf", "oneOf"} { // a relaxed value may match several alternatives
		if alternatives, ok := s[keyword].([]any); ok && out["anyOf"] == nil {
			out["anyOf"] = r.relaxAll(alternatives, path+"/anyOf")
		}
	}

	for _, keyword := range definitions {
		if _, ok := s[keyword].(map[string]any); ok {
			out[keyword] = r.relaxEach(s, keyword, path)
		}
	}

	return out
}

// definitions lists the keywords that hold referenced schemas.
var definitions = []string{"definitions", "$defs"}

// relaxReference rewrites a reference to point into the result. A reference to anything
// but a definition becomes an empty schema.
func (r relaxer) relaxReference(ref string) any {
	for _, keyword := range definitions {
		known, _ := r.root[keyword].(map[string]any)
		if name, ok := strings.CutPrefix(ref, "#/"+keyword+"/"); ok && known[name] != nil {
			return map[string]any{"$ref": r.pointer + strings.TrimPrefix(ref, "#")}
		}
	}
	return map[string]any{}
}

func (r relaxer) relaxAll(schemas []any, path string) []any {
	out := make([]any, len(schemas))
	for i := range schemas {
		out[i] = r.relax(schemas[i], fmt.Sprint(path, "/", i))
	}
	return out
}

func (r relaxer) relaxEach(s map[string]any, keyword, path string) map[string]any {
	out := map[string]any{}
	schemas, _ := s[keyword].(map[string]any)
	for name := range schemas {
		out[name] = r.relax(schemas[name], path+"/"+keyword+"/"+escaped(name))
	}
	return out
}

// escaped escapes a name for use in a reference.
func escaped(name string) string {
	return url.PathEscape(strings.NewReplacer("~", "~0", "/", "~1").Replace(name))
}

// relaxObject relaxes the keywords that constrain an object's properties.
func (r relaxer) relaxObject(out, s map[string]any, path string) {
	patterns := r.relaxEach(s, "patternProperties", path)
	if _, ok := s["properties"].(map[string]any); ok {
		properties := r.relaxEach(s, "properties", path)
		for name := range properties {
			if separatorPattern().MatchString(name) {
				pattern := "^" + regexp.MustCompile(`[-_]`).ReplaceAllString(name, "[-_]") + "$"
				patterns[pattern] = map[string]any{"$ref": r.pointer + path + "/properties/" + name}
			}
		}
		out["properties"] = properties
	}

	if len(patterns) > 0 {
		out["patternProperties"] = patterns
	}
	if others, ok := s["additionalProperties"]; ok {
		out["additionalProperties"] = r.relax(others, path+"/additionalProperties")
	}

	required, _ := s["required"].([]any)
	required = slices.DeleteFunc(slices.Clone(required), func(name any) bool {
		return strings.ContainsAny(fmt.Sprint(name), "-_")
	})
	if len(required) > 0 {
		out["required"] = required
	}
}

// separatorPattern matches names that can be written with either - or _.
var separatorPattern = lazyregexp.New(`^[A-Za-z0-9]+([-_][A-Za-z0-9]+)+$`)

// relaxTypes accepts any value that can be converted to one of types.
func relaxTypes(out, s map[string]any, types []any) {
	var forms []map[string]any
	for _, t := range types {
		switch t {
		case "string":
			form := config.AcceptsType[string]()
			switch s["format"] {
			case "gdask-duration":
				form = config.AcceptsType[time.Duration]()
			case "gdask-bytes":
				form = config.AcceptsBytes()
			}

			copyKeywords(form, s, "pattern", "minLength", "maxLength")
			forms = append(forms, form)
		case "integer", "number":
			form := config.AcceptsNumber()
			amount := config.AcceptsBytes()
			form["pattern"] = fmt.Sprint(form["pattern"], "|", amount["pattern"]) // 4k is a number
			copyKeywords(form, s, "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum")
			forms = append(forms, form)
		case "boolean":
			forms = append(forms, config.AcceptsType[bool]())
		case "array":
			copyKeywords(out, s, "minItems", "maxItems")
			forms = append(forms, map[string]any{"type": []string{"array", "string", "number", "boolean", "null"}})
		case "object":
			forms = append(forms, map[string]any{"type": []string{"object", "null"}})
		}
	}

	if len(forms) == 1 {
		for keyword := range forms[0] {
			out[keyword] = forms[0][keyword]
		}
	} else if len(forms) > 1 {
		out["allOf"] = []any{map[string]any{"anyOf": forms}}
	}
}

// relaxValues extends an enum with the unquoted YAML reading of each string and the
// string form of each other value.
func relaxValues(values []any) []any {
	out := []any{nil}
	for _, v := range values {
		forms := []any{v}
		if text, ok := v.(string); ok {
			var unquoted any
			if yaml.Unmarshal([]byte(text), &unquoted) == nil {
				forms = append(forms, unquoted)
			}
		} else if text, err := json.Marshal(v); err == nil {
			forms = append(forms, string(text))
		}

		for _, form := range forms {
			isSame := func(known any) bool { return fmt.Sprintf("%T%v", known, known) == fmt.Sprintf("%T%v", form, form) }
			if !slices.ContainsFunc(out, isSame) {
				out = append(out, form)
			}
		}
	}

	return out
}

func copyKeywords(out, s map[string]any, keywords ...string) {
	for _, keyword := range keywords {
		if v, ok := s[keyword]; ok {
			out[keyword] = v
		}
	}
}
