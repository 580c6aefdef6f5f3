package config

import (
	"encoding/json"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// variables converts the environment variables that start with prefix to a mapping, and
// also returns each key's variable name. For example, GDASK_CLUSTER__N_WORKERS sets
// cluster.n-workers. Keys for which isKey returns false are skipped, and so are those
// that exceed a limit, with an error.
func (k *Keys) variables(
	environ []string, prefix string, isKey func(key string) bool,
) (values map[string]any, names map[string]string, errs []error) {
	texts := map[string]string{}
	for _, e := range environ {
		name, value, _ := strings.Cut(e, "=")
		if strings.HasPrefix(name, prefix) {
			texts[name] = value
		}
	}

	var sorted []string
	for name := range texts {
		sorted = append(sorted, name)
	}
	slices.Sort(sorted) // GDASK_CLUSTER__NAME overrides GDASK_CLUSTER

	values = map[string]any{}
	names = map[string]string{}
	b := new(budget)
	for _, name := range sorted {
		if !isKey(keyForVariable(name, prefix)) {
			continue
		}

		path, binding := k.root.pathOf(strings.TrimPrefix(name, prefix), prefix == "DASK_")
		key := strings.Join(path, ".")
		value, err := variableValue(key, texts[name], binding, b)
		if len(path) > maxDepth {
			err = errTooDeep
		} else if err == nil {
			err = b.spend(len(key), 0)
		}

		if err != nil {
			errs = append(errs, &Error{text: name + ": " + err.Error()})
			continue
		}

		names[key] = name
		setNested(values, path, value)
	}

	return values, names, errs
}

// keyForVariable returns the lowercase key for an environment variable name.
func keyForVariable(name, prefix string) string {
	return canonical(strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, prefix), "__", ".")))
}

// pathOf returns the key path that an environment variable sets, and the key if it
// exists. Names are canonicalized unless they are inside a mapping.
func (n *node) pathOf(variable string, fromDask bool) (path []string, key *Key) {
	words := strings.Split(variable, "__")
	for i, word := range words {
		if n == nil || n.key == nil || !n.key.mapping {
			name := canonical(strings.ToLower(word))
			path = append(path, name)

			if n != nil {
				n = n.child(name)
			}
			continue
		}

		if n.key.caseSensitive && !(fromDask && n.key.lowerInDask) {
			return append(path, strings.Join(words[i:], "__")), n.key
		}
		path = append(path, strings.ToLower(word))
	}

	if n == nil {
		return path, nil
	}

	return path, n.key
}

// setNested sets a value in nested mappings.
func setNested(m map[string]any, path []string, value any) {
	for _, name := range path[:len(path)-1] {
		nested, ok := mappingOf(m[name])
		if !ok {
			nested = map[string]any{}
		}
		m[name] = nested
		m = nested
	}
	m[path[len(path)-1]] = value
}

// mappingOf returns v as a mapping, including one given in an environment variable or flag.
func mappingOf(v any) (map[string]any, bool) {
	if text, ok := v.(unquoted.Value); ok {
		v = text.YAML
	}
	m, ok := v.(map[string]any)
	return m, ok
}

// variableValue parses an environment variable. It returns a string, or an
// [unquoted.Value] if the type depends on the key, as for a number or a YAML list. Quotes
// around a string are removed.
func variableValue(key, text string, binding *Key, b *budget) (any, error) {
	isMapping := binding != nil && binding.mapping && binding.name == key
	if secrets.IsSecret(key) && !isMapping {
		return text, nil
	}

	value, err := textValue(text, b)

	// YAML parsers do not accept all JSON, so try again as JSON.
	if _, isText := value.(string); isText && isMapping && json.Valid([]byte(text)) {
		d := &document{lines: map[string]int{}, lastWins: true, budget: b}
		if err := d.readJSON([]byte(text)); err == nil || isLimit(err) {
			return unquoted.Value{Text: text, YAML: d.values}, err
		}
	}

	if s, ok := value.(string); ok && (binding == nil || !binding.mapping) {
		return strings.TrimSpace(s), nil
	}
	return value, err
}

// textValue parses the value of an environment variable or flag. It fails only if the value
// exceeds a limit.
func textValue(text string, b *budget) (any, error) {
	if len(text) > maxFileSize {
		return nil, errTooLarge
	}

	var root yaml.Node
	err := yaml.Unmarshal([]byte("v: "+text), &root)
	if err != nil && strings.Contains(err.Error(), parserDepth) {
		return nil, errTooDeep
	}
	if err != nil || len(root.Content) != 1 || len(root.Content[0].Content) != 2 {
		return text, nil //nolint:nilerr // text that is not YAML is a string
	}

	d := &document{lines: map[string]int{}, lastWins: true, budget: b}
	n := root.Content[0].Content[1]
	switch {
	case n.Kind == yaml.MappingNode || n.Kind == yaml.SequenceNode:
		if n.Style&yaml.FlowStyle == 0 { // starts with "- " or spans several lines
			return text, nil
		}

		err := d.checkExpansion(n)
		if isLimit(err) {
			return nil, err
		}
		if err != nil {
			return text, nil //nolint:nilerr // as above
		}
		return unquoted.Value{Text: text, YAML: d.yamlValue("", n)}, nil
	case n.Kind != yaml.ScalarNode || n.Anchor != "" || n.Style&yaml.TaggedStyle != 0:
		return text, nil
	case n.Style&(yaml.DoubleQuotedStyle|yaml.SingleQuotedStyle) == 0 && n.Value != strings.TrimSpace(text):
		return text, nil // part of it looks like a comment
	}

	return scalar(n), nil
}

// isDaskKey reports whether a DASK_* variable is read. Only keys under distributed and
// temporary-directory are.
func isDaskKey(key string) bool {
	return strings.HasPrefix(key, "distributed.") || key == temporaryDirectory
}

// isOwnKey reports whether a GDASK_* variable is configuration, which is the case if its
// first part is a key. Others, such as GDASK_PLUGIN, serve different purposes.
func (k *Keys) isOwnKey(key string) bool {
	first, _, nested := strings.Cut(key, ".")
	return nested || k.root.children[first] != nil // a nested name is always meant as a key
}
