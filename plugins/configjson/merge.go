package configjson

import (
	"maps"

	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// Merge returns base with the values from over. Mappings are merged, and other values
// are replaced. It modifies neither argument.
func Merge(base, over map[string]any) map[string]any {
	if len(over) == 0 {
		return base
	}

	out := make(map[string]any, len(base)+len(over))
	maps.Copy(out, base)

	baseKeys := byFoldedKey(base)
	for name, v := range over {
		// Keep base's spelling of a key, unless over uses both spellings as separate keys.
		if _, exact := base[name]; !exact {
			old, ok := baseKeys[foldKey(name)]
			if _, distinct := over[old]; ok && !distinct {
				name = old
			}
		}

		baseMap, overMap := mappingOf(base[name]), mappingOf(v)
		if baseMap != nil && overMap != nil {
			v = Merge(baseMap, overMap)
		}
		out[name] = v
	}

	return out
}

// Has reports whether config sets the field at path, or one of its parents to something
// other than a mapping.
func Has(config map[string]any, path []string) bool {
	name, ok := keyIn(config, path[0])
	child := mappingOf(config[name])
	if ok && child != nil && len(path) > 1 {
		return Has(child, path[1:])
	}
	return ok
}

// keyIn returns the spelling that name has in m.
func keyIn(m map[string]any, name string) (string, bool) {
	if _, ok := m[name]; ok {
		return name, true
	}
	other, ok := byFoldedKey(m)[foldKey(name)]
	return other, ok
}

// byFoldedKey returns the keys of m by their folded form. Among equals, the first in
// alphabetical order wins.
func byFoldedKey(m map[string]any) map[string]string {
	out := make(map[string]string, len(m))
	for name := range m {
		folded := foldKey(name)
		if other, ok := out[folded]; !ok || name < other {
			out[folded] = name
		}
	}
	return out
}

// Mapping returns a value of a configuration as a mapping, or nil if it is not one.
func Mapping(v any) map[string]any { return mappingOf(v) }

// mappingOf returns v as a mapping, or nil if it is not one.
func mappingOf(v any) map[string]any {
	if text, ok := v.(unquoted.Value); ok { // from an environment variable
		v = text.YAML
	}
	v, _ = plain(v) // Encode reports values that are not JSON
	m, _ := v.(map[string]any)
	return m
}
