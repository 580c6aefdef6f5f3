package config

import (
	"regexp"
	"strings"

	"github.com/gdask/gdask/sdk/helper/field"
)

// Dask's files and environment variables are shared with other programs, and users often
// cannot change them. Values that gdask cannot use are ignored with a warning.

// Unused returns the errors for the values in Dask's configuration that were ignored.
func (l *Loaded) Unused() error { return l.join(l.unused) }

// DaskKeysIn returns the keys named by an option error whose values come from Dask's
// configuration. keyOf is as in [Loaded.Explain]. Add the keys to [Sources].WithoutOfDask
// to make Load skip those values.
func (l *Loaded) DaskKeysIn(err error, keyOf func(field.Name) string) (keys []string) {
	field.Text(err, func(n field.Name) string {
		if key := keyOf(n); key != "" {
			keys = append(keys, l.daskKeysBelow(key)...)
		}
		return ""
	})
	return keys
}

// daskKeysBelow returns the keys at or under key whose values come from Dask's configuration.
func (l *Loaded) daskKeysBelow(key string) (keys []string) {
	for k, o := range l.origin {
		if o.ofDask && strings.HasPrefix(k+".", key+".") {
			keys = append(keys, k)
		}
	}
	return keys
}

// variableInText matches what Python's expandvars replaces.
var variableInText = regexp.MustCompile(`\$(\w+|\{[^}]*\})`)

// withVariables expands $NAME and ${NAME} in a value from Dask's configuration, as Dask
// does. Unknown variables are left unchanged.
func withVariables(v any, environ []string) any {
	switch x := v.(type) {
	case string:
		return variableInText.ReplaceAllStringFunc(x, func(found string) string {
			name := strings.Trim(found, "${}")
			for _, e := range environ {
				if value, ok := strings.CutPrefix(e, name+"="); ok {
					return value
				}
			}
			return found
		})
	case []any:
		for i := range x {
			x[i] = withVariables(x[i], environ)
		}
	case map[string]any:
		for name := range x {
			x[name] = withVariables(x[name], environ)
		}
	}
	return v
}

// remove deletes a key from nested mappings.
func remove(m map[string]any, path []string) {
	for ; len(path) > 1; path = path[1:] {
		below, ok := m[path[0]].(map[string]any)
		if !ok {
			return
		}
		m = below
	}
	delete(m, path[0])
}
