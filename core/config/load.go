package config

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/knadh/koanf/providers/confmap"
	"github.com/knadh/koanf/v2"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// Loaded holds the merged values of all keys, as they were written.
type Loaded struct {
	keys   *Keys
	values *koanf.Koanf
	origin map[string]origin // source of each key; absent for defaults
	files  []string          // in read order
	groups map[string]origin // file position of each mapping
	own    bool              // whether any gdask files were read
	unused []error           // errors in ignored Dask values
	flags  map[string]string // flag names by key
	wrong  []string          // keys with an error
}

// loader merges layers and collects all errors.
type loader struct {
	Loaded
	errs          []error
	withoutOfDask []string // keys to ignore in Dask's configuration
	inProgram     bool     // a Dask program started this process; its keywords arrive as environment variables
}

// Load reads the sources, validates the values and sets the keys' variables. The error
// joins every [Mistake] that was found. Invalid values are skipped, and the result holds
// the rest.
func Load(keys *Keys, s Sources) (*Loaded, error) {
	l := &loader{withoutOfDask: s.WithoutOfDask, Loaded: Loaded{
		keys: keys, values: koanf.New("."),
		origin: map[string]origin{}, groups: map[string]origin{}, flags: map[string]string{},
	}}
	for flag, names := range s.FlagKeys {
		for key := range strings.FieldsSeq(names) {
			if !strings.HasPrefix(key, "!") {
				l.flags[key] = flag
			}
		}
	}
	l.merge(&layer{}, keys.root.defaults())
	l.mergeDask(s)
	for _, path := range slices.Concat(configFiles(s.SystemDir), configFiles(s.UserDir), s.Files) {
		l.own = true
		l.mergeFile(path, false, nil)
	}
	l.mergeVariables(keys.withoutServices(s.Env))
	l.mergeFlags(s)
	l.setVariables()
	return &l.Loaded, l.join(l.errs)
}

// merge merges a layer over the layers below it.
func (l *loader) merge(top *layer, m map[string]any) {
	top.keys = l.keys
	values := koanf.New(".")
	normal := top.normalize("", m, &l.keys.root)
	top.reportUnknown()
	if top.ofDask {
		for _, key := range l.withoutOfDask {
			remove(normal, strings.Split(key, "."))
		}
	}
	err := values.Load(confmap.Provider(normal, ""), nil)
	l.keys.root.each(values.Raw(), func(k *Key, v any) { // validate now, since a higher layer may hide the error
		if n, err := Int(v); top.ofDask && k.atLeastOne && n == 0 && err == nil { // Dask users set 0 to save memory
			_ = values.Set(k.name, 1) // fails only for keys that end with a dot
			return
		}
		if _, err := k.read(v); err != nil && v != nil {
			if valid := k.validItems(v); valid != nil && (top.ofDask || top.source == fromVariable && l.inProgram) {
				l.unused = append(l.unused, &Mistake{text: "the invalid items of " + k.name + ": " + err.Error()})
				_ = values.Set(k.name, valid) // fails only for keys that end with a dot
				return
			}
			top.failValue(k.name, v, err)
			values.Delete(k.name)
		}
	})
	if err = errors.Join(err, l.values.Merge(values)); err != nil {
		l.errs = append(l.errs, err)
	}
	if top.source != fromDefault {
		for _, key := range values.Keys() {
			l.origin[key], _ = top.originOf(key)
		}
	}
	if top.ofDask {
		l.unused = append(l.unused, top.errs...)
		return
	}
	l.errs, l.wrong = append(l.errs, top.errs...), append(l.wrong, top.wrong...)
}

// IsWrong reports whether the value of key, or of a key under it, was ignored as invalid.
// Callers use it to avoid reporting that value as missing.
func (l *Loaded) IsWrong(key string) bool {
	return slices.ContainsFunc(l.wrong, func(wrong string) bool { return strings.HasPrefix(wrong+".", key+".") })
}

// Given reports whether a file, environment variable or flag sets key or a key under it.
func (l *Loaded) Given(key string) bool { return l.originOf(key).source != fromDefault }

// GivenByFlag reports whether a flag sets key.
func (l *Loaded) GivenByFlag(key string) bool { return l.originOf(key).source == fromFlag }

// originOf returns the origin of key's value, or of the values under it.
func (l *Loaded) originOf(key string) origin {
	if o, ok := l.origin[key]; ok || key == "" {
		return o
	}
	for k, o := range l.origin {
		if !strings.HasPrefix(k, key+".") {
			continue
		}
		if group, ok := l.groups[key]; ok && o.source == fromFile {
			return group
		}
		return o
	}
	return origin{}
}

// setVariables sets the variables of all keys to the merged values.
func (l *loader) setVariables() {
	store := func(k *Key, from string, v any) {
		value, err := k.read(v)
		if err != nil && v != nil {
			o := l.originOf(from)
			l.errs = append(l.errs, o.mistake(k.name+" is "+shown(k.name, v)+"; "+err.Error()))
			return
		}
		if err == nil {
			k.set(value)
		}
	}
	l.keys.root.unset(l.values.Raw(), func(k *Key) {
		for from := l.keys.root.find(k.other); from != nil; from = l.keys.root.find(from.other) {
			if v := l.values.Get(from.name); v != nil {
				store(k, from.name, v)
				return
			}
		}
	})
	l.keys.root.each(l.values.Raw(), func(k *Key, v any) { store(k, k.name, v) })
}

// mergeDask reads Dask's own files and environment variables.
func (l *loader) mergeDask(s Sources) {
	inherited := l.readInherited(s.Env)
	l.inProgram = inherited != nil
	l.withoutOfDask = slices.Concat(s.WithoutOfDask, takeNulls("", inherited, &l.keys.root))
	for _, place := range s.DaskDirs {
		for _, path := range configFiles(place) {
			l.mergeFile(path, true, s.Env)
		}
	}
	l.withoutOfDask = s.WithoutOfDask
	l.merge(&layer{source: fromFile, file: inheritedName, ofDask: true}, inherited)
	m, names := l.keys.variables(s.Env, "DASK_", isDaskKey)
	l.merge(&layer{source: fromVariable, names: names, ofDask: true}, withVariables(m, s.Env).(map[string]any))
}

func (l *loader) mergeFile(path string, ofDask bool, environ []string) {
	l.files = append(l.files, path)
	d, err := readDocument(path, ofDask)
	if err != nil {
		if !ofDask {
			l.errs = append(l.errs, err)
		} else if !errors.Is(err, os.ErrPermission) {
			l.unused = append(l.unused, err)
		}
		return
	}
	for _, m := range d.mistakes {
		if ofDask {
			l.unused = append(l.unused, m)
		} else {
			l.errs = append(l.errs, m)
		}
	}
	if ofDask {
		d.values = withVariables(onlyDistributed(d.values), environ).(map[string]any)
	}
	for key, line := range d.lines {
		l.groups[key] = origin{source: fromFile, name: path, line: line, ofDask: ofDask}
	}
	l.merge(&layer{source: fromFile, file: path, lines: d.lines, ofDask: ofDask}, d.values)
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
	m, names := l.keys.variables(environ, "GDASK_", l.keys.isOwnKey)
	l.errs = append(l.errs, l.misnamedVariables(environ)...)
	l.merge(&layer{source: fromVariable, names: names}, m)
}

// mergeFlags reads the flags that the user set.
func (l *loader) mergeFlags(s Sources) {
	if s.Flags == nil {
		return
	}
	names := map[string]string{}
	k := koanf.New(".")
	s.Flags.Visit(func(f *pflag.Flag) {
		for key := range strings.FieldsSeq(s.FlagKeys[f.Name]) {
			value := flagValue(f)
			if rest, negated := strings.CutPrefix(key, "!"); negated {
				on, err := Bool(value)
				key, value = rest, err == nil && !on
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
func flagValue(f *pflag.Flag) any {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		items := list.GetSlice()
		if len(items) == 1 && slices.Contains(noneWords, items[0]) {
			return unquoted.Value{Text: items[0]}
		}
		return items
	}
	text := f.Value.String()
	if v, ok := textValue(text).(unquoted.Value); ok {
		return v
	}
	return text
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
