package config

import (
	"encoding/json"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/gdask/gdask/sdk/helper/units"
)

// Schemas use JSON Schema draft 7, which editors support. String constraints do not apply
// to numbers, so a single schema can accept both.

// Schema returns a JSON Schema for configuration files. It accepts everything that [Load]
// accepts, plus a few invalid strings.
func (k *Keys) Schema(title string) ([]byte, error) {
	s := k.root.schema("#")
	patterns, _ := s["patternProperties"].(map[string]any)
	if patterns == nil {
		patterns = map[string]any{}
	}

	patterns["^x-"] = map[string]any{"description": "arbitrary content, such as a mapping with a YAML anchor"}
	s["patternProperties"] = patterns
	s["$schema"] = "http://json-schema.org/draft-07/schema#"
	s["title"] = title

	text, err := json.MarshalIndent(s, "", " ")
	return append(text, '\n'), err
}

// schema returns the schema of a mapping. pointer is its location in the whole schema.
func (n *node) schema(pointer string) map[string]any {
	s := map[string]any{"type": []string{"object", "null"}, "additionalProperties": false}
	if n.short != nil {
		s["type"] = []string{"object", "boolean", "string", "null"}
		s["pattern"] = `^(\s*[0-9]*\s*:\s*[0-9]*\s*|true|false|yes|no|on|off)$`
	}
	if n.description != "" {
		s["description"] = n.description
	}

	if n.named != nil {
		s["additionalProperties"] = n.named("NAME").schema(pointer + "/additionalProperties")
		return s
	}

	properties := map[string]any{}
	others := map[string]any{}
	for _, name := range n.names() {
		c := n.children[name]
		at := pointer + "/properties/" + name
		if c.key != nil {
			properties[name] = c.key.schema(c.description)
		} else {
			properties[name] = c.schema(at)
		}

		if strings.Contains(name, "-") {
			others[withUnderscores(name)] = map[string]any{"$ref": at}
		}
	}

	s["properties"] = properties
	if len(others) > 0 {
		s["patternProperties"] = others
	}

	return s
}

// withUnderscores returns a pattern for the spellings of name that replace at least one -
// with _.
func withUnderscores(name string) string {
	parts := strings.Split(name, "-")
	var spellings []string
	for i := 1; i < len(parts); i++ {
		spellings = append(spellings, strings.Join(parts[:i], "-")+"_"+strings.Join(parts[i:], "[-_]"))
	}
	return "^(" + strings.Join(spellings, "|") + ")$"
}

func (k *Key) schema(description string) map[string]any {
	s := maps.Clone(k.accepts)
	s["description"] = description
	if k.other != "" {
		s["description"] = description + " (if not set, same as " + k.other + ")"
	}
	if v := schemaDefault(k.initial); v != nil {
		s["default"] = v
	}
	return s
}

// schemaDefault converts a default to a value that JSON can represent.
func schemaDefault(v any) any {
	switch x := v.(type) {
	case time.Duration:
		return x.String()
	case float64:
		if math.IsInf(x, 1) {
			return "inf"
		}
	}
	return v
}

// Accepts sets the JSON Schema of the key's values, overriding the one derived from its
// variables' type.
func (k *Key) Accepts(schema map[string]any) *Key {
	k.accepts = schema
	return k
}

// The functions below return the schemas of the values that the parse functions accept.

// AcceptsType returns the JSON Schema for keys whose variable has type T.
func AcceptsType[T any]() map[string]any { return acceptsType(*new(T)) }

func accepted(pattern string, types ...string) map[string]any {
	s := map[string]any{"type": append(types, "null")}
	if pattern != "" {
		s["pattern"] = caseInsensitive(pattern)
	}
	return s
}

// numberPattern matches a superset of the strings that [units.ParseInt] and
// [units.ParseNumber] accept. Letters are allowed only in an exponent or a non-decimal
// base.
const numberPattern = `^\s*[^a-z]*[0-9][^a-z]*(e[-+]?[0-9]+)?\s*$|^\s*[-+]?0[xob][0-9a-f_]+\s*$`

// AcceptsInt returns the schema of the values that [Int] accepts.
func AcceptsInt() map[string]any { return accepted(numberPattern, "integer", "string") }

// AcceptsNumber returns the schema of the values that [Number] accepts.
func AcceptsNumber() map[string]any {
	return accepted(numberPattern+`|^\s*[-+]?\.?inf(inity)?\s*$`, "number", "string")
}

// byteUnit matches the units of [units.ParseBytes].
const byteUnit = `([kmgtpe]?i?b?|(kilo|mega|giga|tera|peta|exa|kibi|mebi|gibi|tebi|pebi|exbi)?bytes?)`

// AcceptsBytes returns the schema of the values that [Bytes] accepts.
func AcceptsBytes() map[string]any {
	pattern := `^[^a-z]*[0-9][^a-z]*(e[-+]?[0-9]+\s*)?` + byteUnit + `\s*$|^\s*` + byteUnit + `\s*$|^(false|no|off)$`
	return accepted(pattern, "string", "number", "boolean")
}

// AcceptsList returns the schema of the values that [List] accepts.
func AcceptsList() map[string]any {
	s := accepted("", "array", "string", "number", "boolean")
	s["items"] = map[string]any{"type": []string{"string", "number", "boolean"}}
	return s
}

// acceptsType returns the schema for the default parse function of a variable's type.
func acceptsType(variable any) map[string]any {
	switch variable.(type) {
	case string:
		return accepted("", "string", "number", "boolean")
	case bool, *bool:
		return accepted(`^(true|false|yes|no|on|off)$`, "boolean", "string")
	case int:
		return AcceptsInt()
	case float64:
		return AcceptsNumber()
	case int64:
		return AcceptsBytes()
	case time.Duration:
		unit := `(` + strings.Join(units.DurationUnits(), "|") + `)`
		number := `[^a-z]*[0-9][^a-z]*(e[-+]?[0-9]+\s*)?`
		return accepted(`^(`+number+unit+`[^a-z]*(and)?)*(`+number+`)?$|^`+unit+`$|^p[0-9ymwdths.,]+$`,
			"string", "number")
	case []string:
		return AcceptsList()
	}

	return map[string]any{}
}

// acceptsMapping returns the schema of a mapping with user-defined names.
func acceptsMapping(item any) map[string]any {
	s := accepted(`^\s*([^=\s,]+=[^\s,]*[\s,]*)*$`, "object", "string")
	if items := acceptsType(item); len(items) > 0 {
		s["additionalProperties"] = items
	}
	return s
}

// restrict adds a constraint to the key's schema, or to its items if it is a list.
func (k *Key) restrict(name string, value any) {
	k.accepts = maps.Clone(k.accepts)
	if items, ok := k.accepts["items"].(map[string]any); ok {
		items = maps.Clone(items)
		items[name] = value
		k.accepts["items"] = items
		return
	}
	k.accepts[name] = value
}

// AcceptsWords restricts the key's schema to the given words, "" and null.
func (k *Key) AcceptsWords(words ...string) *Key {
	k.words = words
	return k.AcceptsAlso()
}

// AcceptsAlso adds synonyms to the words set by AcceptsWords.
func (k *Key) AcceptsAlso(others ...string) *Key {
	values := []any{}
	for _, w := range slices.Concat(k.words, others) {
		values = append(values, w)
		if f, err := strconv.ParseFloat(w, 64); err == nil { // unquoted 1.2
			values = append(values, f)
		}
	}
	return k.Accepts(map[string]any{"enum": append(values, "", nil)})
}

// AcceptsContainer lets a string key also take an "array" or an "object" of strings, which its
// parse function must convert. Call it after the key's other constraints.
func (k *Key) AcceptsContainer(kind string) *Key {
	item := k.accepts
	types, _ := item["type"].([]string)

	k.isText = false
	k.accepts = maps.Clone(item)
	k.accepts["type"] = append([]string{kind}, types...)
	if kind == "array" {
		k.accepts["items"] = item
	}
	return k
}

// acceptPattern restricts the key's schema to "" and strings that match expression.
func (k *Key) acceptPattern(expression string) {
	types := []string{"string"}
	if compiled(expression).MatchString("true") { // true may be a valid name
		types = append(types, "boolean")
	}
	k.Accepts(accepted("", types...))
	k.restrict("pattern", "^$|"+expression)
}

// Hundreds of keys share a few expressions, and a command loads its configuration several times.
var (
	caseInsensitive = memoized(caseInsensitivePattern)
	compiled        = memoized(regexp.MustCompile)
)

func memoized[T any](f func(string) T) func(string) T {
	var results sync.Map
	return func(key string) T {
		result, ok := results.Load(key)
		if !ok {
			result, _ = results.LoadOrStore(key, f(key))
		}
		return result.(T)
	}
}

// caseInsensitivePattern makes an expression case-insensitive. Editors check patterns with JavaScript,
// which has no inline flag for that.
func caseInsensitivePattern(expression string) string {
	inClass := false
	var b strings.Builder
	for i, r := range expression {
		escaped := i > 0 && expression[i-1] == '\\'
		switch {
		case r == '[' && !escaped:
			inClass = true
		case r == ']' && !escaped:
			inClass = false
		}

		upper := unicode.ToUpper(r)
		switch {
		case escaped || upper == r || r > 'z':
			b.WriteRune(r)
		case inClass:
			b.WriteString(string(r) + string(upper))
		default:
			b.WriteString("[" + string(r) + string(upper) + "]")
		}
	}

	return b.String()
}
