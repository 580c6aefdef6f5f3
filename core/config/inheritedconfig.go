package config

import (
	"encoding/base64"
	"slices"
	"strings"
)

// inheritedVariable is the environment variable in which a Dask program passes its
// configuration, including dask.config.set changes, to its child processes.
const inheritedVariable = "DASK_INTERNAL_INHERIT_CONFIG"

// inheritedName is the file name shown in errors in the inherited configuration.
const inheritedName = "dask.config"

// readInherited returns the configuration inherited from the parent program, or nil.
func (l *loader) readInherited(environ []string) map[string]any {
	i := slices.IndexFunc(environ, func(e string) bool { return strings.HasPrefix(e, inheritedVariable+"=") })
	if i < 0 {
		return nil
	}

	text, err := base64.URLEncoding.DecodeString(strings.TrimPrefix(environ[i], inheritedVariable+"="))
	var d *document
	if err == nil {
		d, err = parseDocument(inheritedName+".json", text, true)
	}
	if isLimit(err) {
		l.unused = append(l.unused, err)
		return nil
	}

	if err != nil {
		l.unused = append(l.unused, &Error{
			File: inheritedVariable,
			text: "not a valid serialized Dask configuration",
			err:  err,
		})
		return nil
	}

	return onlyDistributed(d.values)
}

// takeNulls returns the keys that are null in m, the mapping for node n. The program has
// switched these off, whatever Dask's files say. Null entries of mappings are removed
// from m, unless they remove a default.
func takeNulls(prefix string, m map[string]any, n *node) (keys []string) {
	for written, v := range m {
		name := canonical(written)
		c := n.children[name]
		nested, isMapping := v.(map[string]any)
		switch {
		case c == nil:
		case v == nil:
			keys = append(keys, join(prefix, name))
		case isMapping && c.key == nil:
			keys = append(keys, takeNulls(join(prefix, name), nested, c)...)
		case isMapping:
			for entry, value := range nested {
				if value == nil && !c.key.nullRemoves {
					keys = append(keys, join(prefix, name+"."+entry))
					delete(nested, entry)
				}
			}
		}
	}

	return keys
}
