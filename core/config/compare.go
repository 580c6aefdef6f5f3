package config

import (
	"maps"
	"slices"
)

// A Difference is a key that has another value in a later reading. The values include secrets.
type Difference struct{ Key, From, To string }

// DifferencesFrom compares l with an earlier reading, in the order of the keys.
func (l *Loaded) DifferencesFrom(earlier *Loaded) (differences []Difference) {
	before := earlier.values.All()
	after := l.values.All()

	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		d := Difference{Key: key, From: comparableText(before[key]), To: comparableText(after[key])}
		if d.From != d.To {
			differences = append(differences, d)
		}
	}
	return differences
}

// comparableText formats a value. An empty mapping appears as a key only until it gets entries, so it counts as unset.
func comparableText(v any) string {
	if m, ok := v.(map[string]any); v == nil || (ok && len(m) == 0) {
		return "unset"
	}
	return valueText(v)
}

// keep gives keys the values that they had in an earlier reading.
func (l *loader) keep(earlier *Loaded, keys []string) {
	for _, key := range keys {
		l.values.Delete(key)
		delete(l.origin, key)
		if !earlier.values.Exists(key) {
			continue
		}

		if err := l.values.Set(key, earlier.values.Get(key)); err != nil {
			l.errs = append(l.errs, err)
		}
		if o, ok := earlier.origin[key]; ok {
			l.setOrigin(key, o)
		}
	}
}

// OwnFiles returns the paths of gdask's own configuration files, in the order in which they are read.
func (s Sources) OwnFiles() []string {
	return slices.Concat(s.unnamedFiles(), s.Files)
}

// AllFiles returns the paths of Dask's configuration files, and then OwnFiles.
func (s Sources) AllFiles() (paths []string) {
	for _, dir := range s.DaskDirs {
		paths = append(paths, configFiles(dir)...)
	}
	return append(paths, s.OwnFiles()...)
}
