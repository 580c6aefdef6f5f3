package config

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// Keys is a program's set of configuration keys. As in package flag, each key is bound to
// variables: [Load] sets them, and their initial value is the default.
type Keys struct {
	prefix string // prepended to all names; ends with a dot; see [Keys.Named]
	root   node

	// Synonyms maps other names that users know, such as flag names, to keys. It is used only for suggestions.
	Synonyms map[string]string
}

// node is a key or a mapping of keys.
type node struct {
	description string
	key         *Key // nil for a mapping
	children    map[string]*node
	named       func(name string) *node             // creates the child for a user-defined name
	short       func(v any) (map[string]any, error) // expands a shorthand value to a mapping; nil if there is none
}

// Key is a configuration key. Its methods add constraints on the value.
type Key struct {
	name          string         // dotted path
	targets       []any          // pointers to the bound variables
	initial       any            // the default as users write it; nil if not set
	null          any            // the meaning of null in all sources; nil for the default
	nullInDask    any            // the meaning of null in Dask's configuration; nil to keep a lower layer's value
	unset         bool           // an empty value means that the key is not set
	isText        bool           // the variables are strings
	anyText       bool           // "None" and "none" are ordinary values
	words         []string       // allowed values; see [Key.OneOf]
	mapping       bool           // the value is a mapping with user-defined names
	caseSensitive bool           // those names keep their case in environment variables
	lowerInDask   bool           // except in Dask's environment variables
	nullRemoves   bool           // a null entry removes the name from the mapping
	separateItems bool           // the items of the list do not depend on each other
	isNumber      bool           // the variables or mapping values are numbers
	atLeastOne    bool           // 0 is invalid
	path          pathKind       // how paths in the value are completed
	accepts       map[string]any // JSON Schema of the values
	other         string         // optional key to inherit from if this one is not set
	parse         func(v any) (any, error)
	set           func(value any)
	checks        []func(value any) string // each returns advice for an invalid value, or ""
}

// Var adds a key. parse converts a value from a file, environment variable or flag, and
// [Load] stores the result in all targets. The default is the initial value of the first
// target. description is a one-line description of the key, including its unit.
func Var[T any](k *Keys, name, description string, parse func(v any) (T, error), targets ...*T) *Key {
	key := &Key{name: k.prefix + name, initial: initial(*targets[0]), accepts: acceptsType(any(*targets[0]))}
	_, key.isText = any(*targets[0]).(string)
	key.isNumber = isNumber(*targets[0])
	key.parse = func(v any) (any, error) { return parse(v) }

	key.set = func(v any) {
		for _, t := range targets {
			*t = v.(T)
		}
	}

	for _, t := range targets {
		key.targets = append(key.targets, t)
	}

	k.add(name, &node{description: description, key: key})
	return key
}

func isNumber(v any) bool {
	switch v.(type) {
	case int, int64, float64, time.Duration:
		return true
	}
	return false
}

// Text adds a string key.
func (k *Keys) Text(name, description string, targets ...*string) *Key {
	return Var(k, name, description, Text, targets...)
}

// Bool adds a boolean key.
func (k *Keys) Bool(name, description string, targets ...*bool) *Key {
	return Var(k, name, description, Bool, targets...)
}

// Int adds an integer key.
func (k *Keys) Int(name, description string, targets ...*int) *Key {
	return Var(k, name, description, Int, targets...)
}

// Number adds a floating-point key, which may be infinite.
func (k *Keys) Number(name, description string, targets ...*float64) *Key {
	return Var(k, name, description, Number, targets...)
}

// Fraction adds a key for a fraction of a worker's memory limit, from 0 to 1. false is
// read as 0, which disables the threshold.
func (k *Keys) Fraction(name, description string, targets ...*float64) *Key {
	key := Var(k, name, description, fraction, targets...)
	key.Accepts(accepted("", "number", "boolean", "string"))
	return key.Check(func(v any) string {
		if f := v.(float64); f >= 0 && f <= 1 {
			return ""
		}
		return "must be a fraction of the memory limit up to 1, or false"
	})
}

// Bytes adds a key for a size such as "64MiB". A bare number means bytes. false means 0,
// and so does null in Dask's configuration.
func (k *Keys) Bytes(name, description string, targets ...*int64) *Key {
	return Var(k, name, description, Bytes, targets...).NullInDask(0)
}

// Duration adds a key for a duration such as "500ms" or "5 minutes". A bare number means
// seconds, and null in Dask's configuration means 0.
func (k *Keys) Duration(name, description string, targets ...*time.Duration) *Key {
	return Var(k, name, description, Duration, targets...).NullInDask(0)
}

// List adds a key for a list of strings. The string "a,b" is a list of two.
func (k *Keys) List(name, description string, targets ...*[]string) *Key {
	return Var(k, name, description, List, targets...)
}

// Map adds a key for a mapping from user-defined names to values of one type.
func Map[T any](k *Keys, name, description string, parse func(v any) (T, error), targets ...*map[string]T) *Key {
	var key *Key
	key = Var(k, name, description,
		func(v any) (map[string]T, error) { return mapping(v, parse, key.nullRemoves) }, targets...)
	key.mapping = true
	key.isNumber = isNumber(*new(T))
	key.accepts = acceptsMapping(any(*new(T)))
	return key
}

// Named adds a mapping with user-defined names, such as plugin names. bind is called for
// each name to add the keys under it.
func (k *Keys) Named(name, description string, bind func(name string, below *Keys)) {
	k.add(name, &node{description: description, named: func(child string) *node {
		below := &Keys{prefix: k.prefix + name + "." + child + "."}
		bind(child, below)
		return &below.root
	}})
}

// Short allows a single value as shorthand for a mapping. expand returns the equivalent mapping.
func (k *Keys) Short(name, description string, expand func(v any) (map[string]any, error)) {
	n := &k.root
	for part := range strings.SplitSeq(name, ".") {
		n = n.children[part]
	}
	n.description = description
	n.short = expand
}

// add inserts a node at a dotted path, creating intermediate mappings.
func (k *Keys) add(name string, n *node) {
	current := &k.root
	parts := strings.Split(name, ".")
	for _, p := range parts[:len(parts)-1] {
		next := current.children[p]
		if next == nil {
			next = &node{}
			current.put(p, next)
		}
		current = next
	}
	current.put(parts[len(parts)-1], n)
}

func (n *node) put(name string, child *node) {
	if n.children == nil {
		n.children = map[string]*node{}
	}
	n.children[name] = child
}

// child returns the named child, or nil if there is none.
func (n *node) child(name string) *node {
	c := n.children[name]
	if c == nil && n.named != nil {
		c = n.named(name)
		n.put(name, c)
	}
	return c
}

// names returns the sorted names of n's children.
func (n *node) names() []string { return slices.Sorted(maps.Keys(n.children)) }

// defaults returns the default values under n as a mapping.
func (n *node) defaults() map[string]any {
	m := map[string]any{}
	for name, c := range n.children {
		if c.key == nil {
			if nested := c.defaults(); len(nested) > 0 {
				m[name] = nested
			}
		} else if c.key.initial != nil {
			m[name] = c.key.initial
		}
	}
	return m
}

// each calls f, in alphabetical order, for every key under n that has a value in m.
func (n *node) each(m map[string]any, f func(k *Key, v any)) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		c := n.child(name)
		if c != nil && c.key != nil {
			f(c.key, m[name])
		} else if inner, ok := m[name].(map[string]any); ok && c != nil {
			c.each(inner, f)
		}
	}
}

// find returns the named key, or nil if there is none.
func (n *node) find(name string) *Key {
	for part := range strings.SplitSeq(name, ".") {
		n = n.child(part)
		if n == nil {
			return nil
		}
	}
	return n.key
}

// unset calls f for every key under n that has no value in m and inherits from another key.
func (n *node) unset(m map[string]any, f func(k *Key)) {
	for _, name := range n.names() {
		c := n.children[name]
		v := m[name]
		if c.key != nil {
			if v == nil && c.key.other != "" {
				f(c.key)
			}
			continue
		}

		inner, _ := v.(map[string]any)
		c.unset(inner, f)
	}
}

// Has reports whether the named key or mapping exists.
func (k *Keys) Has(name string) bool {
	n := &k.root
	for part := range strings.SplitSeq(name, ".") {
		n = n.children[part]
		if n == nil {
			return false
		}
	}
	return true
}

// NameOf returns the name of the key bound to pointer, or "" if there is none.
func (k *Keys) NameOf(pointer any) string { return k.root.nameOf(pointer) }

func (n *node) nameOf(pointer any) string {
	if n.key != nil && slices.Contains(n.key.targets, pointer) {
		return n.key.name
	}

	for _, child := range n.names() {
		if name := n.children[child].nameOf(pointer); name != "" {
			return name
		}
	}
	return ""
}
