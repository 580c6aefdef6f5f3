package config

import (
	"maps"
	"slices"
	"strings"

	"github.com/knadh/koanf/providers/confmap"
	"github.com/knadh/koanf/v2"

	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// isNull reports whether v is null or None. An empty value is neither, since it is often a key whose value is
// commented out, or an empty environment variable.
func (k *Key) isNull(v any) bool {
	switch x := v.(type) {
	case unquoted.Value:
		return x.Text != "" && (x.YAML == nil || k.isNone(x.Text))
	case string:
		return k.isNone(x)
	}
	return v == nil
}

// isNone reports whether text means Python's None instead of a literal string.
func (k *Key) isNone(text string) bool {
	return !k.anyText && slices.Contains(noneWords, text) && !slices.Contains(k.words, text)
}

// none returns the value that null stands for where it does not select the default, or nil if there is none.
func (k *Key) none() any {
	if _, err := k.read(k.nullInDask); err != nil {
		return nil
	}
	return k.nullInDask
}

// selectsDefault reports whether v, the written value of node c, stands for the default.
func (l *layer) selectsDefault(v any, c *node) bool {
	switch {
	case l.fromDask || l.source == fromDefault:
		return false
	case c.key != nil:
		return c.key.null == nil && c.key.isNull(v)
	}
	return c.short != nil && new(Key).isNull(v)
}

// restoreDefaults makes it as if no layer so far had set the given keys, so that they also inherit again.
func (l *loader) restoreDefaults(keys []string) {
	keys = slices.DeleteFunc(keys, func(key string) bool { return !l.IsSet(key) })
	if len(keys) == 0 {
		return
	}

	// Edit a copy, since koanf indexes all of its keys again after each change.
	values := l.values.Raw()
	restored := map[string]bool{}
	for _, key := range keys {
		restored[key] = true
		remove(values, strings.Split(key, "."))
		if k := l.keys.root.find(key); k != nil && k.initial != nil {
			setNested(values, strings.Split(key, "."), k.initial)
		}
	}

	l.values = koanf.New(".")
	_ = l.values.Load(confmap.Provider(values, ""), nil) // a mapping always loads

	origins := maps.Clone(l.origin)
	clear(l.origin)
	clear(l.childKey)
	for _, key := range slices.Sorted(maps.Keys(origins)) {
		ancestor := key
		for ancestor != "" && !restored[ancestor] {
			ancestor = parent(ancestor)
		}
		if ancestor == "" {
			l.setOrigin(key, origins[key])
		}
	}
}
