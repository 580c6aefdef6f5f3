package configjson

import (
	"errors"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// Field names that [EncodeLossless] uses for values that are not plain JSON.
const (
	textName    = "text"    // the text of an unquoted.Value
	yamlName    = "yaml"    // its YAML interpretation
	mappingName = "mapping" // wraps a mapping, whose keys are arbitrary
	secretName  = "secret"  // the value of a Secret
	problemName = "problem" // why a Secret could not be read
)

// EncodeLossless encodes a configuration in a form that preserves secrets and input such as 3.10
// in JSON, for use with [DecodeLossless]. It returns nil if plain JSON loses nothing.
func EncodeLossless(config map[string]any) any {
	v, err := plain(config)
	if err != nil || (!isLossyInJSON(config) && !isLossyInJSON(v)) { // package json reports the error
		return nil
	}
	return write(v)
}

func isLossyInJSON(v any) bool {
	switch x := v.(type) {
	case Secret, time.Duration:
		return true
	case unquoted.Value:
		return x.YAML == nil || jsonText(x) != x.Text
	case map[string]any:
		for name := range x {
			if isLossyInJSON(x[name]) {
				return true
			}
		}
	case []any:
		return slices.ContainsFunc(x, isLossyInJSON)
	}

	return false
}

func write(v any) any {
	switch x := v.(type) {
	case Secret:
		value, err := x.value()
		if err != nil {
			return map[string]any{problemName: err.Error()}
		}
		return map[string]any{secretName: value}
	case unquoted.Value:
		return map[string]any{textName: x.Text, yamlName: write(x.YAML)}
	case map[string]any:
		return map[string]any{mappingName: eachOf(x, write)}
	case []any:
		return eachIn(x, write)
	}

	return v
}

// DecodeLossless decodes a value encoded by [EncodeLossless].
func DecodeLossless(v any) any {
	switch x := v.(type) {
	case map[string]any:
		if text, ok := x[textName].(string); ok {
			return unquoted.Value{Text: text, YAML: DecodeLossless(x[yamlName])}
		}
		if value, ok := x[secretName].(string); ok {
			return NewSecret(func() (string, error) { return value, nil })
		}
		if problem, ok := x[problemName].(string); ok {
			return NewSecret(func() (string, error) { return "", errors.New(problem) })
		}

		object, _ := x[mappingName].(map[string]any)
		return eachOf(object, DecodeLossless)

	case []any:
		return eachIn(x, DecodeLossless)
	}

	return v
}

func eachOf(object map[string]any, change func(any) any) map[string]any {
	out := make(map[string]any, len(object))
	for name := range object {
		out[name] = change(object[name])
	}
	return out
}

func eachIn(list []any, change func(any) any) []any {
	out := make([]any, len(list))
	for i := range list {
		out[i] = change(list[i])
	}
	return out
}
