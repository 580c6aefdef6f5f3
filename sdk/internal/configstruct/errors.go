package configstruct

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/field"
)

// RemainingErrors returns the errors in err, reported by a class, that concern fields which
// the user set and which were decoded successfully. decodeErr holds the errors of the fields
// that failed to decode. The class saw their defaults, so its remaining errors may only
// be consequences of that.
func RemainingErrors(data []byte, decodeErr, err error) error {
	var others []error
	undecoded := field.Errors(decodeErr)
	for _, e := range field.Errors(err) {
		overlaps := func(w *field.Error) bool {
			return strings.HasPrefix(w.Field+".", e.Field+".") || strings.HasPrefix(e.Field+".", w.Field+".")
		}
		if e.Field != "" && isSet(data, e.Field) && !slices.ContainsFunc(undecoded, overlaps) {
			others = append(others, e)
		}
	}
	return errors.Join(others...)
}

// isSet reports whether data sets the field at path.
func isSet(data json.RawMessage, path string) bool {
	name, rest, more := strings.Cut(path, ".")
	object := objectOf(data)
	for written := range object {
		if simple(written) == simple(name) {
			return !more || isSet(object[written], rest)
		}
	}
	return false
}
