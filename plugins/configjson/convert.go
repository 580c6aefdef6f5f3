package configjson

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// convert converts v to the types that s requires. Values that the schema does not
// constrain keep their YAML interpretation. isItem indicates that v is an element of a
// list or of a mapping with user-defined names.
func convert(v any, s schema, isItem bool) any {
	switch x := v.(type) {
	case nil:
		return nil
	case map[string]any:
		v = convertObject(x, s)
	case []any:
		v = convertList(x, s)
	case unquoted.Value:
		if isComposite(x.YAML) && !slices.Contains(s.types(), "string") { // a list or mapping from an environment variable
			return convert(x.YAML, s, isItem)
		}
		v = convertScalar(v, s, isItem)
	default:
		v = convertScalar(v, s, isItem)
	}

	for _, part := range s.all("allOf") {
		v = convert(v, part, isItem)
	}

	alternatives := append(s.all("anyOf"), s.all("oneOf")...)
	for _, a := range alternatives { // prefer alternatives that accept the YAML interpretation
		if a.accepts(v) {
			return convert(v, a, isItem)
		}
	}

	for _, a := range alternatives {
		if converted := convert(v, a, isItem); a.accepts(converted) {
			return converted
		}
	}

	return v
}

func convertObject(object map[string]any, s schema) map[string]any {
	out := make(map[string]any, len(object))
	for _, written := range slices.Sorted(maps.Keys(object)) {
		name := s.spelling(written, object)
		if _, taken := out[name]; taken {
			name = written
		}
		property, isItem := s.property(name)
		out[name] = convert(object[written], property, isItem)
	}
	return out
}

func convertList(list []any, s schema) []any {
	out := make([]any, len(list))
	for i := range list {
		out[i] = convert(list[i], s.item(i), true)
	}
	return out
}

// convertScalar returns the form of a scalar that the schema accepts.
func convertScalar(v any, s schema, isItem bool) any {
	types := s.types()
	if len(types) == 0 || (isNull(v) && (!isItem || slices.Contains(types, "null"))) { // null selects the default
		return v
	}

	var similar any // has the right type but is not in the enum
	for _, form := range forms(v) {
		if !hasType(form, types) {
			continue
		}
		if s.lists(form) {
			return form
		}

		if similar == nil {
			similar = form
		}
	}

	raw, _ := v.(unquoted.Value)
	switch {
	case similar != nil:
		return similar
	case strings.EqualFold(raw.Text, "none"): // Python's spelling of null
		return nil
	case slices.Contains(types, "array"):
		return convertList(elements(v), s)
	}

	return forms(v)[0]
}

func isNull(v any) bool {
	u, ok := v.(unquoted.Value)
	return ok && u.YAML == nil
}

func isComposite(v any) bool {
	switch v.(type) {
	case map[string]any, []any:
		return true
	}
	return false
}

// forms returns the possible interpretations of a scalar, most likely first.
func forms(v any) []any {
	switch x := v.(type) {
	case unquoted.Value:
		if _, isBool := x.YAML.(bool); isBool || x.YAML == nil {
			return append([]any{x, x.Text}, parseBool(x.Text)...)
		}
		return append(number(x.Text), x.Text) // not x, because YAML reads 010 as 8
	case string:
		return slices.Concat([]any{x}, number(x), parseBool(x))
	case json.Number:
		return slices.Concat([]any{x}, number(x.String()), []any{x.String()})
	}
	return []any{v, fmt.Sprint(v)}
}

// number returns text as a number, if it is one.
func number(text string) []any {
	if n, err := units.ParseAmount(text); err == nil {
		return []any{json.Number(strconv.FormatInt(n, 10))}
	}
	if json.Valid([]byte(text)) && strings.ContainsAny(text[:1], "-0123456789") { // preserve all digits
		return []any{json.Number(text)}
	}

	if f, err := units.ParseNumber(text); err == nil {
		if encoded, err := json.Marshal(f); err == nil { // fails for infinity, which JSON cannot represent
			return []any{json.Number(encoded)}
		}
	}
	return nil
}

// parseBool returns text as a boolean, if it is one.
func parseBool(text string) []any {
	switch strings.ToLower(text) {
	case "true", "yes", "on":
		return []any{true}
	case "false", "no", "off":
		return []any{false}
	}
	return nil
}

// elements converts a scalar to a list. Strings are split at commas, as for gdask's own keys.
func elements(v any) []any {
	text, ok := v.(string)
	if !ok {
		return []any{v}
	}

	list := []any{}
	if text == "" {
		return list
	}
	for part := range strings.SplitSeq(text, ",") {
		list = append(list, strings.TrimSpace(part))
	}
	return list
}
