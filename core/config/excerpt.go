package config

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/knadh/koanf/providers/confmap"

	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// An Excerpt has the values that a reading has set in some sections. It is stored as JSON, which later releases read.
type Excerpt struct {
	Sections map[string]Value         `json:"sections"`
	Origins  map[string]excerptOrigin `json:"origins"` // of the keys that are set
}

type excerptOrigin struct {
	Source   source `json:"source"`
	Name     string `json:"name"`
	Line     int    `json:"line,omitempty"`
	FromDask bool   `json:"from_dask,omitempty"`

	IsReference bool `json:"reference,omitempty"` // the value is left out; see isReference
}

// Excerpt returns the given sections and keys.
func (l *Loaded) Excerpt(sections []string) *Excerpt {
	e := &Excerpt{Sections: map[string]Value{}, Origins: map[string]excerptOrigin{}}
	for _, section := range sections {
		e.Sections[section] = Value{l.withoutDefaults(section, l.values.Get(section))}
	}

	for key, o := range l.origin {
		if e.has(key) {
			e.Origins[key] = excerptOrigin{Source: o.source, Name: o.name, Line: o.line, FromDask: o.fromDask, IsReference: l.isReference(key)}
		}
	}
	return e
}

// freeFormNames are the names of the keys whose contents only a plugin or a task understands.
var freeFormNames = strings.Fields("args config env environ pre-spawn-environ worker-config")

// isReference reports whether a key's value may be a credential that the user has kept out of files.
func (l *Loaded) isReference(key string) bool {
	isFreeForm := func(name string) bool { return slices.Contains(freeFormNames, name) }
	return l.origin[key].source == fromVariable && slices.ContainsFunc(strings.Split(key, "."), isFreeForm)
}

// withoutDefaults returns the part of a key's value that some source has set, except references, or nil.
func (l *Loaded) withoutDefaults(key string, v any) any {
	if !l.IsSet(key) || l.isReference(key) {
		return nil
	}

	m, isMapping := v.(map[string]any)
	if !isMapping {
		return v
	}

	set := map[string]any{}
	for name, item := range m {
		if l.IsSet(join(key, name)) && !l.isReference(join(key, name)) {
			set[name] = l.withoutDefaults(join(key, name), item)
		}
	}
	return set
}

func (e *Excerpt) has(key string) bool {
	for ; key != ""; key = parent(key) {
		if _, ok := e.Sections[key]; ok {
			return true
		}
	}
	return false
}

// SetValues returns the text of each key that is set. Unlike the defaults, it does not depend on the release.
func (l *Loaded) SetValues() map[string]string {
	values := map[string]string{}
	for key, v := range l.values.All() {
		if text := comparableText(v); l.IsSet(key) && text != "unset" {
			values[key] = text
		}
	}
	return values
}

// restore takes the place of all sources. The excerpt overrides the same sections in an earlier reading.
func (l *loader) restore(earlier *Loaded, e *Excerpt) {
	defaults := l.values
	l.values = earlier.values.Copy()
	l.files = slices.Clone(earlier.files)
	l.groups = maps.Clone(earlier.groups)
	l.own = earlier.own

	for key, o := range earlier.origin {
		if !e.has(key) {
			l.setOrigin(key, o)
		}
	}
	for key, o := range e.Origins {
		l.setOrigin(key, origin{source: o.Source, name: o.Name, line: o.Line, fromDask: o.FromDask})
	}

	for section, stored := range e.Sections {
		l.values.Delete(section)
		for _, v := range []any{defaults.Get(section), stored.Any} {
			m := map[string]any{}
			if v != nil {
				setNested(m, strings.Split(section, "."), v)
			}
			if err := l.values.Load(confmap.Provider(m, ""), nil); err != nil {
				l.errs = append(l.errs, err)
			}
		}
	}

	l.resolveReferences(earlier, e)

	// Visiting a name that the user has chosen, such as a pool's, declares the keys below it.
	l.keys.root.each(l.values.Raw(), func(*Key, any) {})
}

// resolveReferences gives an excerpt's references the values that the environment has given an earlier reading.
func (l *loader) resolveReferences(earlier *Loaded, e *Excerpt) {
	values := earlier.values.All()
	paths := earlier.values.KeyMap() // a name can contain dots
	resolved := map[string]any{}

	for _, key := range slices.Sorted(maps.Keys(e.Origins)) {
		if o := e.Origins[key]; o.IsReference && earlier.isReference(key) {
			setNested(resolved, paths[key], values[key])
		} else if o.IsReference {
			l.errs = append(l.errs, fmt.Errorf("that version took %s from the environment variable %s, which this cluster was started without",
				key, o.Name))
		}
	}

	if err := l.values.Load(confmap.Provider(resolved, ""), nil); err != nil {
		l.errs = append(l.errs, err)
	}
}

// A Value is a configuration value that JSON preserves, including whether 3.10 was quoted.
type Value struct{ Any any }

// valueJSON is the encoding of a Value. It has no field set for nil.
type valueJSON struct {
	Mapping *map[string]Value `json:"mapping,omitempty"`
	List    *[]Value          `json:"list,omitempty"`
	Text    *string           `json:"text,omitempty"` // of an unquoted.Value
	YAML    *Value            `json:"yaml,omitempty"`
	Float   string            `json:"float,omitempty"` // JSON has no infinity
	Plain   any               `json:"plain,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (v Value) MarshalJSON() ([]byte, error) {
	var out valueJSON
	switch x := v.Any.(type) {
	case map[string]any:
		out.Mapping = &map[string]Value{}
		for name, item := range x {
			(*out.Mapping)[name] = Value{item}
		}
	case []any:
		out.List = &[]Value{}
		for _, item := range x {
			*out.List = append(*out.List, Value{item})
		}
	case unquoted.Value:
		out.Text = &x.Text
		out.YAML = &Value{x.YAML}
	case time.Duration:
		out.Plain = x.String()
	case float64:
		out.Float = strconv.FormatFloat(x, 'g', -1, 64)
	default:
		out.Plain = x
	}
	return json.Marshal(out)
}

// UnmarshalJSON implements json.Unmarshaler.
func (v *Value) UnmarshalJSON(data []byte) (err error) {
	var in valueJSON
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	if err := d.Decode(&in); err != nil {
		return err
	}

	number, isInteger := in.Plain.(json.Number)
	switch {
	case in.Mapping != nil:
		m := map[string]any{}
		for name, item := range *in.Mapping {
			m[name] = item.Any
		}
		v.Any = m
	case in.List != nil:
		list := []any{}
		for _, item := range *in.List {
			list = append(list, item.Any)
		}
		v.Any = list
	case in.Text != nil && in.YAML != nil:
		v.Any = unquoted.Value{Text: *in.Text, YAML: in.YAML.Any}
	case in.Float != "":
		v.Any, err = strconv.ParseFloat(in.Float, 64)
	case isInteger:
		if v.Any, err = strconv.Atoi(number.String()); err != nil {
			v.Any, err = strconv.ParseUint(number.String(), 10, 64)
		}
	default:
		v.Any = in.Plain
	}
	return err
}
