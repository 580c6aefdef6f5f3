// Package unquoted represents unquoted configuration values such as 3.10. Whether such a
// value is a string or a number depends on the field, which the YAML parser does not
// know.
package unquoted

import (
	"encoding/json"
	"math"
)

// Value is an unquoted value that YAML parses as something other than a string.
type Value struct {
	Text string // original source text
	YAML any    // parsed value: a number, a bool, or nil for null
}

// String returns the original source text.
func (v Value) String() string { return v.Text }

// MarshalJSON encodes the parsed value. Infinities and NaN, which JSON cannot represent,
// are encoded as strings.
func (v Value) MarshalJSON() ([]byte, error) {
	if f, ok := v.YAML.(float64); ok && (math.IsInf(f, 0) || math.IsNaN(f)) {
		return json.Marshal(v.Text)
	}
	return json.Marshal(v.YAML)
}
