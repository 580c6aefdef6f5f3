package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// layer is one source of configuration. Its methods normalize key spelling and collect errors.
type layer struct {
	source   source
	file     string            // file path
	lines    map[string]int    // line numbers by key
	names    map[string]string // variable or flag names by key
	fromDask bool              // Dask's configuration, where unknown keys are ignored
	keys     *Keys
	errs     []error
	invalid  []string // keys with an error
	extra    []unknownKey
	nulls    []string // keys whose default the layer selects
}

// unknownKey is a key that its parent mapping does not have.
type unknownKey struct {
	path   string
	parent *node
	line   int
}

// originOf returns the origin of a key's value, and the part of the key below the
// ancestor that has a known line or name.
func (l *layer) originOf(key string) (o origin, subkey string) {
	o = origin{source: l.source, name: l.file, fromDask: l.fromDask}

	for ancestor := key; ancestor != ""; ancestor = parent(ancestor) { // a variable or flag may hold a whole mapping
		subkey = strings.TrimPrefix(key[len(ancestor):], ".")
		if line, ok := l.lines[ancestor]; ok {
			o.line = line
			return o, subkey
		}

		if name, ok := l.names[ancestor]; ok {
			o.name = name
			return o, subkey
		}
	}
	return o, ""
}

// nameOf returns a key's name as it is written in this source.
func (l *layer) nameOf(key string) string {
	if l.source != fromVariable && l.source != fromFlag {
		return key
	}
	o, subkey := l.originOf(key)
	return strings.TrimSuffix(o.name+": "+subkey, ": ")
}

// fail records an error whose message starts with the key's name.
func (l *layer) fail(key, format string, args ...any) {
	o, _ := l.originOf(key)
	l.invalid = append(l.invalid, key)
	l.errs = append(l.errs, o.newError(l.nameOf(key)+fmt.Sprintf(format, args...)))
}

// failValue records an invalid value for a key.
func (l *layer) failValue(key string, v any, err error) {
	if entry, ok := errors.AsType[*entryError](err); ok {
		l.failValue(join(key, entry.name), entry.value, entry.err)
	} else if advice, ok := errors.AsType[Advice](err); ok {
		l.fail(key, " is %s; %s", displayValue(key, v), advice)
	} else {
		l.fail(key, ": %v", err)
	}
}

// displayValue formats a value for an error message, redacting secrets.
func displayValue(key string, v any) string {
	if secrets.IsSecret(key) {
		return secrets.Redacted
	}

	v = secrets.Redact(v)
	if text, ok := v.(string); ok {
		return fmt.Sprintf("%q", textutil.Shorten(text, maxDisplayLength))
	}
	return textutil.Shorten(valueText(v), maxDisplayLength)
}

// maxDisplayLength is the number of bytes of a value that an error quotes.
const maxDisplayLength = 200

// normalize returns m, the mapping for node n, with canonical key spelling and without
// unknown keys.
func (l *layer) normalize(prefix string, m map[string]any, n *node) map[string]any {
	if n.named != nil && len(m) > maxNamed {
		l.fail(prefix, " has %d entries, but the limit is %d; remove some of them", len(m), maxNamed)
		return map[string]any{}
	}

	out := make(map[string]any, len(m))
	for _, written := range slices.Sorted(maps.Keys(m)) {
		key := written
		v := m[written]
		if n.named == nil {
			key = canonical(written)
		}

		path := join(prefix, key)
		if strings.Contains(key, ".") {
			l.fail(path, " is written with a dot; nest the keys instead, as in cluster: {n-workers: 4}")
			continue
		}

		c := n.child(key)
		if c == nil {
			if !l.fromDask && !strings.HasPrefix(path, "x-") { // x- keys hold anchors, as in Docker Compose files
				l.addUnknown(path, n, v)
			}
			continue
		}

		if l.selectsDefault(v, c) {
			l.nulls = append(l.nulls, path)
			continue
		}

		v = l.value(path, v, c)
		if v == nil && (c.key == nil || !c.key.unset) {
			continue // keep a lower layer's value
		}

		if _, exists := out[key]; exists {
			l.fail(path, " is defined twice, with - and with _; remove one of them")
		}
		out[key] = v
	}

	return out
}

// value returns the layer's value for node c, given the written value v.
func (l *layer) value(path string, v any, c *node) any {
	if c.key != nil && !c.key.mapping {
		return c.key.orNull(v)
	}

	v = asYAML(v)
	if v == nil && (c.key != nil || c.short != nil) {
		return nil
	}
	if v == nil {
		return map[string]any{} // a user-defined name without keys
	}

	m, ok := v.(map[string]any)
	if text, isText := v.(string); isText && c.key != nil {
		m, ok = pairs(text)
		if !ok {
			l.failValue(path, v, Advice("must be space-separated NAME=VALUE pairs"))
			return nil
		}
	}

	if c.short != nil && len(m) == 0 {
		var err error
		m, err = c.short(v)
		if err != nil {
			l.failValue(path, v, err)
			return nil
		}
		ok = true
	}

	if !ok {
		l.failMapping(path, v, c)
		return nil
	}
	if c.key != nil {
		return m
	}

	return l.normalize(path, m, c)
}

// asYAML returns the YAML interpretation of a value for a non-string key, or nil for none.
func asYAML(v any) any {
	if x, ok := v.(unquoted.Value); ok {
		v = x.YAML
		if slices.Contains(noneWords, x.Text) {
			return nil
		}
	}
	return v
}

// orNull returns the written value, replacing null and None with what they stand for. It
// returns nil, which keeps a lower layer's value, if the value is empty.
func (k *Key) orNull(v any) any {
	if k.isNull(v) {
		return k.none()
	}

	x, ok := v.(unquoted.Value)
	switch {
	case !ok:
		return v
	case x.Text == "":
		return nil
	case !isContainer(x.YAML):
		return v
	case k.isText:
		return x.Text
	}
	return x.YAML
}

func isContainer(v any) bool {
	switch v.(type) {
	case []any, map[string]any:
		return true
	}
	return false
}

// failMapping records an error for a value given where a mapping is expected.
func (l *layer) failMapping(path string, v any, c *node) {
	if text, ok := v.(string); ok && missingSpace().MatchString(text) {
		l.fail(path, " is %q; add a space after the colon, as in %s",
			text, missingSpace().ReplaceAllString(text, "$1: $2"))
		return
	}

	if text, ok := v.(string); ok {
		if key, value, ok := strings.Cut(text, " "); ok && slices.Contains(c.names(), canonical(key)) {
			l.fail(path, " is %q; add a colon after the key, as in %s: %s", text, key, strings.TrimSpace(value))
			return
		}
	}

	_, isList := v.([]any)
	if isList && c.named != nil {
		l.fail(path, " is a list, but must be a mapping; replace each - with the item's name and a colon, "+
			"and indent its keys below it")
		return
	}
	if isList {
		l.fail(path, " is a list, but must be a mapping, such as {NAME: VALUE}")
		return
	}

	example := "NAME: VALUE"
	if names := c.names(); len(names) > 0 && c.named == nil {
		example = names[0] + ": ..."
	}
	l.fail(path, " is %s, but must be a mapping; indent its keys below it, such as %s", displayValue(path, v), example)
}

// addUnknown notes a key that node n does not have. A section of Dask's that gdask does not
// use is reported key by key, since the advice differs.
func (l *layer) addUnknown(path string, n *node, v any) {
	rest, isDistributed := strings.CutPrefix(path, "distributed.")
	if m, ok := v.(map[string]any); ok && isDistributed && adviceForDaskKey(path) == "" && hasUnusedDaskKeys(rest) {
		for _, k := range slices.Sorted(maps.Keys(m)) {
			l.addUnknown(join(path, canonical(k)), &node{}, m[k])
		}
		return
	}

	o, _ := l.originOf(path)
	l.extra = append(l.extra, unknownKey{path: path, parent: n, line: o.line})
}

// reportUnknown records errors for the first unknown keys that normalize found. It only
// counts the rest, because finding advice is slow.
func (l *layer) reportUnknown() {
	slices.SortStableFunc(l.extra, func(a, b unknownKey) int { return a.line - b.line })
	for i, k := range l.extra {
		if i == field.MaxErrors {
			l.errs = append(l.errs, field.MoreErrors(len(l.extra)-i))
			return
		}
		l.unknown(k.path, k.parent)
	}
}

// unknown records an error for a key that node n does not have.
func (l *layer) unknown(path string, n *node) {
	c := n.children["config"]
	inPlugin := c != nil && c.key != nil && c.key.mapping && strings.HasPrefix(path, "plugins.")
	if inPlugin && !n.hasSimilarKey(path) {
		l.fail(path, " is not a gdask key; if it belongs to the plugin, move it under %s", join(parent(path), "config"))
		return
	}

	// YAML reads {n-workers:2} as one key without a value.
	if key, value, ok := strings.Cut(lastSegment(path), ":"); ok && l.source == fromFile && value != "" {
		l.fail(path, " is not a gdask key; YAML needs a space after the colon, as in `%s: %s`", key, value)
		return
	}

	if advice := adviceForDaskKey(path); advice != "" {
		l.fail(path, " is a Dask key that has no effect in gdask; %s", advice)
		return
	}

	advice := "; valid keys: " + strings.Join(n.names(), ", ")
	if similar := l.keys.similar(path, n); similar != "" {
		if l.source == fromVariable {
			similar = variableName(similar)
		} else if l.source == fromFile && parent(similar) == "" && parent(path) != "" {
			similar += ", without indentation"
		}
		advice = "; did you mean " + similar + "?"
	} else if len(n.names()) == 0 {
		advice = ""
	}

	if l.source == fromVariable {
		l.fail(path, " is not a gdask environment variable%s", advice)
		return
	}
	l.fail(path, " is not a gdask key%s", advice)
}

// hasSimilarKey reports whether the last element of path resembles a key under n.
func (n *node) hasSimilarKey(path string) bool {
	return textutil.Closest(lastSegment(path), n.names()) != ""
}

// similar returns the key that an unknown path under n was probably meant to be: the one that
// a flag of that name sets, one with a similar spelling, or one with the same name elsewhere.
// It returns "" if there is none.
func (k *Keys) similar(path string, n *node) string {
	name := lastSegment(path)

	// A section of Dask's configuration is often written without its prefix.
	if parent(path) != "" && k.Has("distributed."+path) {
		return "distributed." + path
	}

	// In a deeper section, such as a pool's, the user more likely means one of its own keys.
	synonym := k.Synonyms[name]
	if synonym != "" && strings.Count(path, ".") <= 1 {
		return synonym
	}

	if closest := textutil.Closest(name, n.names()); closest != "" {
		return join(parent(path), closest)
	}

	for _, known := range n.names() { // such as min for minimum, or Dask's nthreads for threads-per-worker
		if len(name) > 2 && (strings.HasPrefix(known, name) || strings.HasPrefix("n"+known, name)) {
			return join(parent(path), known)
		}
	}

	if own := lastSegment(synonym); n.children[own] != nil {
		return join(parent(path), own)
	}
	if synonym != "" {
		return synonym
	}

	// Look for the same name elsewhere, and prefer the least nested key.
	for _, suffix := range []string{path, name} {
		found := ""
		k.root.all("", func(key string) {
			if strings.HasSuffix("."+key, "."+suffix) &&
				(found == "" || strings.Count(key, ".") < strings.Count(found, ".")) {
				found = key
			}
		})

		if found != "" {
			return found
		}
	}

	return k.Synonyms[textutil.Closest(name, slices.Sorted(maps.Keys(k.Synonyms)))]
}

// all calls f with the name of every key and mapping under n, in alphabetical order.
func (n *node) all(prefix string, f func(key string)) {
	for _, name := range n.names() {
		f(join(prefix, name))
		n.children[name].all(join(prefix, name), f)
	}
}

// canonical returns the canonical spelling of a key, with "-" instead of "_".
func canonical(key string) string { return strings.ReplaceAll(key, "_", "-") }

func join(prefix, key string) string {
	if prefix == "" {
		return key
	}
	return prefix + "." + key
}

// lastSegment returns the last element of a dotted key.
func lastSegment(key string) string { return key[strings.LastIndexByte(key, '.')+1:] }

// parent returns the key of the enclosing mapping, or "" at the top level.
func parent(key string) string { return key[:max(0, strings.LastIndexByte(key, '.'))] }
