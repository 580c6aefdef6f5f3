package admitter

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/sdk/wire"
)

// settingNames are the annotations that clients also send as fields of a task. Only those fields take effect.
var settingNames = []string{"priority", "resources", "workers", "restrictions", "allow_other_workers", "loose_restrictions", "retries"}

// annotationsOf decodes a task's annotations for admission.Group.
func annotationsOf(o wire.Opaque) map[string]any {
	if o.IsNil() {
		return nil
	}

	fields, err := message.SplitMap(message.Encode(o))
	if err != nil {
		return nil
	}

	var annotations map[string]any
	for name, field := range fields {
		if slices.Contains(settingNames, name) {
			continue
		}
		if annotations == nil {
			annotations = map[string]any{}
		}
		annotations[strings.ToValidUTF8(name, "\uFFFD")] = asJSON(field.Raw)
	}
	return annotations
}

// asJSON returns a msgpack value as encoding/json would decode it, or nil if it cannot be represented.
func asJSON(raw []byte) (value any) {
	decoded, _, err := msgp.ReadIntfBytes(raw)
	if err != nil || !isPlain(decoded) {
		return nil
	}

	text, err := json.Marshal(decoded)
	if err != nil || json.Unmarshal(text, &value) != nil {
		return nil
	}
	return value
}

// isPlain reports whether a value has no bytes and no serialized objects, which may be a task's code or data.
func isPlain(value any) bool {
	switch value := value.(type) {
	case []byte:
		return false
	case []any:
		return !slices.ContainsFunc(value, func(element any) bool { return !isPlain(element) })
	case map[string]any:
		for name, field := range value {
			if strings.HasPrefix(name, "__") || !isPlain(field) { // Dask's protocol marks objects with names such as __Pickled__
				return false
			}
		}
	}
	return true
}
