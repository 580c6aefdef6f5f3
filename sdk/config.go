package sdk

import (
	"fmt"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/internal/configstruct"
)

// Bytes is the type for configuration fields that hold a memory or data size:
//
//	type config struct {
//		Buffer sdk.Bytes `json:"buffer" default:"64KiB" doc:"memory for pending values"`
//	}
//
// Users can write either a size such as 1.5MB or a number of bytes. Similarly, a
// time.Duration field accepts either a duration such as 1m30s or a number of seconds.
type Bytes = units.Bytes

// FieldErrorf formats an error like fmt.Errorf and associates it with a configuration
// field. When a class's constructor returns such an error, gdask reports it with the
// corresponding line of the user's configuration file:
//
//	if !filepath.IsAbs(cfg.Path) {
//		return nil, sdk.FieldErrorf("path", "%q is not an absolute path", cfg.Path)
//	}
//
// The name is the one in the field's json tag, with dots separating nested fields, as in
// "limits.files". Use errors.Join to report several errors together.
func FieldErrorf(name, format string, args ...any) error {
	return &field.Error{Field: name, Err: fmt.Errorf(format, args...)}
}

// DecodeConfig decodes a plugin's configuration, a JSON object, into a struct that
// already holds the defaults. Empty data leaves the struct unchanged. The returned error
// joins all problems found, in the form returned by [FieldErrorf]. For an unknown field,
// it suggests the closest known name.
func DecodeConfig(data []byte, into any) error { return configstruct.DecodeInto(data, into) }
