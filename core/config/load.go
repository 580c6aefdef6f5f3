package config

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/knadh/koanf/providers/confmap"
	"github.com/knadh/koanf/v2"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// Loaded holds the merged values of all keys, as they were written.
type Loaded struct {
	keys     *Keys
	values   *koanf.Koanf
	origin   map[string]origin // source of each key; absent for defaults
	childKey map[string]string // for each mapping, one of the keys under it that are in origin
	files    []string          // in read order
	unread   []string          // gdask files that could not be read or parsed
	groups   map[string]origin // file position of each mapping
	own      bool              // whether any gdask files were read
	unused   []error           // errors in ignored Dask values
	flags    map[string]string // flag names by key
	invalid  map[string]bool   // keys with an error, and the mappings above them
}

// loader merges layers and collects all errors.
type loader struct {
	Loaded
	errs            []error
	sources         Sources
	ignoredDaskKeys []string // keys to ignore in Dask's configuration
	inProgram       bool     // a Dask program started this process; its keywords arrive as environment variables
}

// Load reads the sources, validates the values and sets the keys' variables. The error
// joins every [Error] that was found. Invalid values are skipped, and the result holds
// the rest.
func Load(keys *Keys, s Sources) (*Loaded, error) {
	l := &loader{sources: s, ignoredDaskKeys: s.IgnoredDaskKeys, Loaded: Loaded{
		keys:     keys,
		values:   koanf.New("."),
		origin:   map[string]origin{},
		groups:   map[string]origin{},
		flags:    map[string]string{},
		childKey: map[string]string{},
		invalid:  map[string]bool{},
	}}

	for flag, names := range s.FlagKeys {
		for key := range strings.FieldsSeq(names) {
			if !strings.HasPrefix(key, "!") {
				l.flags[key] = flag
			}
		}
	}

	l.merge(&layer{}, keys.root.defaults())
	if s.Stored != nil {
		l.restore(s.Earlier, s.Stored)
	} else {
		l.mergeSources(s)
	}

	l.keep(s.Earlier, s.KeptKeys)
	l.setVariables()
	return &l.Loaded, l.join(l.errs)
}

func (l *loader) mergeSources(s Sources) {
	l.mergeDask(s)

	for _, path := range s.OwnFiles() {
		l.own = true
		l.mergeFile(path, false, nil)
	}

	l.mergeVariables(l.keys.withoutServices(s.Env))
	if s.Overrides != "" {
		l.mergeFile(s.Overrides, false, nil)
	}
	l.mergeFlags(s)
}

// merge merges a layer over the layers below it.
func (l *loader) merge(top *layer, m map[string]any) {
	top.keys = l.keys
	normalized := top.normalize("", m, &l.keys.root)
	top.reportUnknown()
	l.restoreDefaults(top.nulls)

	if top.fromDask {
		for _, key := range l.ignoredDaskKeys {
			remove(normalized, strings.Split(key, "."))
		}
	}

	// Edit the mapping before loading it: koanf indexes all of its keys again after each change.
	// Validate now, since a higher layer may hide the error.
	l.keys.root.each(normalized, func(k *Key, v any) {
		// Dask users set some limits to 0 to save memory, so use the lowest valid value.
		if n, err := Int(v); top.fromDask && k.atLeastOne && n == 0 && err == nil {
			setNested(normalized, strings.Split(k.name, "."), 1)
			return
		}

		if k.path != notPath && v != nil {
			v = l.completePaths(top, k, v)
			setNested(normalized, strings.Split(k.name, "."), v)
		}

		if _, err := k.read(v); err != nil && v != nil {
			fromDask := top.fromDask || (top.source == fromVariable && l.inProgram)
			if valid := k.validItems(v); valid != nil && fromDask {
				l.unused = append(l.unused, &Error{text: "the invalid items of " + k.name + ": " + err.Error()})
				setNested(normalized, strings.Split(k.name, "."), valid)
				return
			}
			top.failValue(k.name, v, err)
			remove(normalized, strings.Split(k.name, "."))
		}
	})

	if len(normalized) > 0 {
		if err := l.values.Load(confmap.Provider(normalized, ""), nil); err != nil {
			l.errs = append(l.errs, err)
		}
	}

	if top.source != fromDefault {
		l.recordOrigins(top, "", normalized)
	}

	if top.fromDask {
		l.unused = append(l.unused, top.errs...)
		return
	}

	l.errs = append(l.errs, top.errs...)
	for _, key := range top.invalid {
		for ; key != "" && !l.invalid[key]; key = parent(key) {
			l.invalid[key] = true
		}
	}
}

// recordOrigins records top as the origin of the values in m, the mapping at prefix.
func (l *loader) recordOrigins(top *layer, prefix string, m map[string]any) {
	for name, v := range m {
		key := join(prefix, name)
		if inner, ok := v.(map[string]any); ok && len(inner) > 0 {
			l.recordOrigins(top, key, inner)
			continue
		}
		o, _ := top.originOf(key)
		l.setOrigin(key, o)
	}
}

func (l *Loaded) setOrigin(key string, o origin) {
	l.origin[key] = o
	for ancestor := parent(key); ancestor != "" && l.childKey[ancestor] == ""; ancestor = parent(ancestor) {
		l.childKey[ancestor] = key
	}
}

// UnreadFiles returns the gdask files whose keys are all missing, because they could not be read or parsed.
func (l *Loaded) UnreadFiles() []string { return l.unread }

// IsInvalid reports whether the value of key, or of a key under it, was ignored as invalid.
// Callers use it to avoid reporting that value as missing.
func (l *Loaded) IsInvalid(key string) bool { return l.invalid[key] }

// IsSet reports whether a file, environment variable or flag sets key or a key under it.
func (l *Loaded) IsSet(key string) bool { return l.originOf(key).source != fromDefault }

// OwnKeys returns the keys that gdask's own files, environment variables and flags set to
// something other than the default, in alphabetical order. Dask's configuration does not count.
func (l *Loaded) OwnKeys() (keys []string) {
	for name, o := range l.origin {
		if !o.fromDask && !l.hasDefault(name) {
			keys = append(keys, name)
		}
	}

	slices.Sort(keys)
	return keys
}

// hasDefault reports whether the named key has its default, as most do in the output of [Loaded.Print].
func (l *Loaded) hasDefault(name string) bool {
	v := l.values.Get(name)
	k := l.keys.root.find(name)
	if v == nil || k == nil || k.initial == nil {
		return v == nil
	}

	value, _ := k.read(v) // invalid values are not merged
	initial, _ := k.read(k.initial)
	return reflect.DeepEqual(value, initial)
}

// ExplicitValues returns the values that a file, environment variable or flag sets, by key.
// They are meant for comparisons, and include secrets.
func (l *Loaded) ExplicitValues() map[string]string {
	values := map[string]string{}
	for key, v := range l.values.All() {
		if l.IsSet(key) {
			if text, ok := v.(string); ok {
				v = unquoted.Value{Text: text}
			}
			values[key] = valueText(v)
		}
	}
	return values
}

// IsSetByFlag reports whether a flag sets key.
func (l *Loaded) IsSetByFlag(key string) bool { return l.originOf(key).source == fromFlag }

// IsSetByVariable reports whether one of gdask's environment variables sets key.
func (l *Loaded) IsSetByVariable(key string) bool {
	o := l.originOf(key)
	return o.source == fromVariable && !o.fromDask
}

// originOf returns the origin of key's value, or of the values under it.
func (l *Loaded) originOf(key string) origin {
	if o, ok := l.origin[key]; ok || key == "" {
		return o
	}

	o := l.origin[l.childKey[key]]
	if group, ok := l.groups[key]; ok && o.source == fromFile {
		return group
	}
	return o
}

// setVariables sets the variables of all keys to the merged values.
func (l *loader) setVariables() {
	store := func(k *Key, from string, v any) {
		value, err := k.read(v)
		if err != nil && v != nil {
			o := l.originOf(from)
			l.errs = append(l.errs, o.newError(k.name+" is "+displayValue(k.name, v)+"; "+err.Error()))
			return
		}

		if err == nil {
			k.set(value)
		}
	}

	merged := l.values.Raw()

	// A key without a value takes the first one in its chain of fallbacks.
	l.keys.root.unset(merged, func(k *Key) {
		for from := l.keys.root.find(k.other); from != nil; from = l.keys.root.find(from.other) {
			if v := l.values.Get(from.name); v != nil {
				store(k, from.name, v)
				return
			}
		}
	})

	l.keys.root.each(merged, func(k *Key, v any) { store(k, k.name, v) })
}

// mergeDask reads Dask's own files and environment variables.
func (l *loader) mergeDask(s Sources) {
	inherited := l.readInherited(s.Env)
	l.inProgram = inherited != nil
	l.ignoredDaskKeys = slices.Concat(s.IgnoredDaskKeys, takeNulls("", inherited, &l.keys.root))

	for _, dir := range s.DaskDirs {
		for _, path := range configFiles(dir) {
			l.mergeFile(path, true, s.Env)
		}
	}

	l.ignoredDaskKeys = s.IgnoredDaskKeys
	l.merge(&layer{source: fromFile, file: inheritedName, fromDask: true}, inherited)

	m, names, errs := l.keys.variables(s.Env, "DASK_", isDaskKey)
	l.unused = append(l.unused, errs...)
	if err := expandVariables(m, s.Env); err != nil {
		l.unused = append(l.unused, &Error{text: "DASK_* environment variables: " + err.Error()})
		return
	}
	l.merge(&layer{source: fromVariable, names: names, fromDask: true}, m)
}

func (l *loader) mergeFile(path string, fromDask bool, environ []string) {
	l.files = append(l.files, path)

	d, err := l.readDocument(path, fromDask)
	if err != nil {
		if !fromDask {
			l.errs = append(l.errs, err)
			l.unread = append(l.unread, path)
		} else if !errors.Is(err, os.ErrPermission) {
			l.unused = append(l.unused, err)
		}
		return
	}

	for _, m := range d.errs {
		if fromDask {
			l.unused = append(l.unused, m)
		} else {
			l.errs = append(l.errs, m)
		}
	}

	if fromDask {
		d.values = onlyDistributed(d.values)
		if err := expandVariables(d.values, environ); err != nil {
			l.unused = append(l.unused, d.exceeds(0, err))
			return
		}
	}

	for key, line := range d.lines {
		l.groups[key] = origin{source: fromFile, name: path, line: line, fromDask: fromDask}
	}
	l.merge(&layer{source: fromFile, file: path, lines: d.lines, fromDask: fromDask}, d.values)
}

func (l *loader) readDocument(path string, fromDask bool) (*document, error) {
	if text := l.sources.Contents[path]; text != nil {
		return parseDocument(path, text, fromDask)
	}
	return readDocument(path, fromDask)
}

// onlyDistributed returns the part of Dask's configuration that applies to gdask. The
// rest is for other libraries, such as dask.array.
func onlyDistributed(m map[string]any) map[string]any {
	out := map[string]any{}
	for written, v := range m {
		switch canonical(written) {
		case "distributed":
			if d, ok := v.(map[string]any); ok {
				out[written] = d
			}
		case temporaryDirectory:
			out[written] = v
		}
	}
	return out
}

// temporaryDirectory is the one supported Dask key outside "distributed".
const temporaryDirectory = "temporary-directory"

// mergeVariables reads the GDASK_* environment variables.
func (l *loader) mergeVariables(environ []string) {
	m, names, errs := l.keys.variables(environ, "GDASK_", l.keys.isOwnKey)
	l.errs = slices.Concat(l.errs, errs, l.misnamedVariables(environ))
	l.merge(&layer{source: fromVariable, names: names}, m)
}

// mergeFlags reads the flags that the user set.
func (l *loader) mergeFlags(s Sources) {
	if s.Flags == nil {
		return
	}

	names := map[string]string{}
	b := new(budget)
	k := koanf.New(".")
	s.Flags.Visit(func(f *pflag.Flag) {
		for key := range strings.FieldsSeq(s.FlagKeys[f.Name]) {
			value, err := flagValue(f, b)
			if err != nil {
				l.errs = append(l.errs, &Error{text: "--" + f.Name + ": " + err.Error()})
				return
			}

			if rest, negated := strings.CutPrefix(key, "!"); negated {
				on, err := Bool(value)
				key = rest
				value = err == nil && !on
			}

			names[key] = "--" + f.Name
			if err := k.Set(key, value); err != nil {
				l.errs = append(l.errs, err)
			}
		}
	})

	l.merge(&layer{source: fromFlag, names: names}, k.Raw())
}

// flagValue returns a flag's value in the same form as an environment variable's. Quotes
// are part of the value, since the shell has already removed its own.
func flagValue(f *pflag.Flag, b *budget) (any, error) {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		items := list.GetSlice()
		if len(items) == 1 && slices.Contains(noneWords, items[0]) {
			return unquoted.Value{Text: items[0]}, nil
		}
		return items, nil
	}

	text := f.Value.String()
	v, err := textValue(text, b)
	if _, ok := v.(unquoted.Value); ok {
		return v, nil
	}
	return text, err
}

// configFiles returns the configuration files in a directory in alphabetical order, or
// path itself if it is a file.
func configFiles(path string) []string {
	if path == "" {
		return nil
	}

	info, err := os.Stat(path)
	if err != nil {
		return nil
	}
	if !info.IsDir() {
		return []string{path}
	}

	var files []string
	for _, pattern := range []string{"*.yaml", "*.yml", "*.json"} {
		found, _ := filepath.Glob(filepath.Join(path, pattern)) // the pattern is well formed
		files = append(files, found...)
	}

	slices.Sort(files)
	return files
}

// KeysIn returns the keys that have a value in a file, in alphabetical order, or nil if it cannot be read.
func KeysIn(path string) []string {
	d, err := readDocument(path, false)
	if err != nil {
		return nil
	}

	values := koanf.New(".")
	_ = values.Load(confmap.Provider(d.values, ""), nil) // a mapping always loads

	keys := values.Keys()
	for i := range keys {
		keys[i] = canonical(keys[i])
	}
	return keys
}
