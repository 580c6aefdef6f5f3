package config

import (
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// Dask's files and environment variables are shared with other programs, and users often
// cannot change them. Values that gdask cannot use are ignored with a warning.

// Unused returns the errors for the values in Dask's configuration that were ignored.
func (l *Loaded) Unused() error { return l.join(l.unused) }

// DaskKeysIn returns the keys named by an option error whose values come from Dask's
// configuration. keyOf is as in [Loaded.Explain]. Add the keys to [Sources].IgnoredDaskKeys
// to make Load skip those values.
func (l *Loaded) DaskKeysIn(err error, keyOf func(field.Name) string) (keys []string) {
	field.Text(err, func(n field.Name) string {
		if key := keyOf(n); key != "" {
			keys = append(keys, l.daskKeysUnder(key)...)
		}
		return ""
	})
	return keys
}

// daskKeysUnder returns the keys at or under key whose values come from Dask's configuration.
func (l *Loaded) daskKeysUnder(key string) (keys []string) {
	for k, o := range l.origin {
		if o.fromDask && strings.HasPrefix(k+".", key+".") {
			keys = append(keys, k)
		}
	}
	return keys
}

// variablePattern matches what Python's expandvars replaces. It also matches an unclosed ${,
// so that the rest of the text is scanned only once.
var variablePattern = lazyregexp.New(`\$(\w+|\{[^}]*\}?)`)

// expandVariables expands $NAME and ${NAME} in the values of m, which is from Dask's
// configuration, as Dask does. Unknown variables are left unchanged.
func expandVariables(m map[string]any, environ []string) error {
	values := map[string]string{}
	for _, e := range slices.Backward(environ) {
		name, value, _ := strings.Cut(e, "=")
		values["$"+name] = value
		values["${"+name+"}"] = value
	}

	added := 0 // bytes of expanded values
	replaceStrings(m, func(text string) string {
		return variablePattern().ReplaceAllStringFunc(text, func(found string) string {
			value, known := values[found]
			added += len(value)
			if !known || added > maxExpanded {
				return found
			}
			return value
		})
	})

	if added > maxExpanded {
		return errExpanded
	}
	return nil
}

// replaceStrings replaces the strings in v, modifying its lists and mappings.
func replaceStrings(v any, replace func(string) string) any {
	switch x := v.(type) {
	case string:
		return replace(x)
	case []any:
		for i := range x {
			x[i] = replaceStrings(x[i], replace)
		}
	case map[string]any:
		for name := range x {
			x[name] = replaceStrings(x[name], replace)
		}
	}
	return v
}

// remove deletes a key from nested mappings, along with the mappings that it leaves empty.
func remove(m map[string]any, path []string) {
	if len(path) > 1 {
		nested, ok := m[path[0]].(map[string]any)
		if !ok || len(nested) == 0 {
			return
		}

		remove(nested, path[1:])
		if len(nested) > 0 {
			return
		}
	}
	delete(m, path[0])
}
