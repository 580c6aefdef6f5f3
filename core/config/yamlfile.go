package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// readYAML sets d's values from YAML.
func (d *document) readYAML(text []byte) error {
	var root yaml.Node
	rest := bytes.NewReader(text)
	decoder := yaml.NewDecoder(rest)
	err := decoder.Decode(&root)
	if errors.Is(err, io.EOF) {
		return nil
	}

	if err == nil {
		second := new(yaml.Node)
		err = decoder.Decode(second)
		if err == nil {
			return d.errorAt(separatorAbove(text, second.Line),
				"multiple YAML documents are not supported; remove the --- line")
		}
	}

	if !errors.Is(err, io.EOF) {
		line, problem := yamlProblem(text, len(text)-rest.Len(), err)
		return d.errorAt(line, "%s", problem)
	}

	top := root.Content[0]
	if top.Kind == yaml.ScalarNode && top.ShortTag() == "!!null" {
		return nil
	}

	if top.Kind != yaml.MappingNode {
		if assignment().Match(text) || section().Match(text) {
			return d.errorAt(top.Line, otherFormat)
		}
		return d.notMappingError(top.Line)
	}

	if err := d.checkExpansion(top); err != nil {
		return err
	}

	d.values = d.yamlMapping("", top)
	return nil
}

// separatorAbove returns the last --- line at or above the given line.
func separatorAbove(text []byte, line int) int {
	lines := bytes.Split(text, []byte("\n"))
	line = min(line, len(lines))
	for line > 1 && !bytes.HasPrefix(lines[line-1], []byte("---")) {
		line--
	}
	return line
}

// checkExpansion rejects values that contain themselves or that exceed a limit once their
// aliases and merge keys are expanded. It runs before anything is expanded.
func (d *document) checkExpansion(top *yaml.Node) error {
	visiting := map[*yaml.Node]bool{}
	var check func(n, alias *yaml.Node, depth, keyLen int) error
	check = func(n, alias *yaml.Node, depth, keyLen int) error {
		if n.Kind == yaml.AliasNode {
			alias = n
			n = n.Alias
			if visiting[n] {
				return d.errorAt(alias.Line, "anchor '%s' value contains itself; remove the alias", alias.Value)
			}
		}

		if err := d.budget.spend(keyLen, len(n.Value)); err != nil {
			if alias != nil {
				return d.exceeds(alias.Line, fmt.Errorf("excessive aliasing: %w", err))
			}
			return d.exceeds(n.Line, err)
		}

		if len(n.Content) == 0 {
			return nil
		}
		if depth > maxDepth {
			return d.exceeds(n.Line, errTooDeep)
		}

		visiting[n] = true
		defer delete(visiting, n)

		for i, child := range n.Content {
			childKeyLen := keyLen
			if n.Kind == yaml.MappingNode {
				if i%2 == 0 { // a key is never expanded
					continue
				}
				childKeyLen += min(keyLen, 1) + len(n.Content[i-1].Value)
			}

			if err := check(child, alias, depth+1, childKeyLen); err != nil {
				return err
			}
		}

		return nil
	}
	return check(top, nil, 1, 0)
}

// yamlValue returns the value of the node at key prefix.
func (d *document) yamlValue(prefix string, n *yaml.Node) any {
	switch n.Kind {
	case yaml.AliasNode:
		return d.yamlValue(prefix, n.Alias)
	case yaml.SequenceNode:
		list := make([]any, len(n.Content))
		for i, item := range n.Content {
			list[i] = d.yamlValue(prefix, item)
		}
		return list
	case yaml.MappingNode:
		return d.yamlMapping(prefix, n)
	}
	return scalar(n)
}

func (d *document) yamlMapping(prefix string, n *yaml.Node) map[string]any {
	m := map[string]any{}
	var merged []*yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		switch {
		case key.Kind != yaml.ScalarNode:
			d.errs = append(d.errs, d.errorAt(key.Line, "a key must be a single name"))
		case key.ShortTag() == "!!merge":
			merged = append(merged, value)
		default:
			d.set(m, prefix, key.Value, key.Line, func() any { return d.yamlValue(join(prefix, key.Value), value) })
		}
	}

	for _, value := range merged { // explicit keys take precedence
		d.merge(m, prefix, value)
	}
	return m
}

// merge implements the << merge key. In a list of mappings, the first one that has a key wins.
func (d *document) merge(m map[string]any, prefix string, n *yaml.Node) {
	for n.Kind == yaml.AliasNode {
		n = n.Alias
	}

	if n.Kind == yaml.SequenceNode {
		for _, item := range n.Content {
			d.merge(m, prefix, item)
		}
		return
	}

	if n.Kind != yaml.MappingNode {
		d.errs = append(d.errs,
			d.errorAt(n.Line, "<< requires a mapping, such as an alias *NAME of an anchor &NAME"))
		return
	}

	other := &document{path: d.path, lastWins: true, lines: map[string]int{}}
	for name, v := range other.yamlMapping(prefix, n) {
		if _, exists := m[name]; !exists {
			m[name] = v
		}
	}

	for key, line := range other.lines {
		d.recordLine(key, line)
	}
}

// noneWords lists the spellings of "none" in YAML, Python and environment variables.
var noneWords = []string{"null", "Null", "NULL", "~", "None", "none"}

// scalar returns a scalar as a string, or as an [unquoted.Value] if its type depends on the key.
func scalar(n *yaml.Node) any {
	const quoted = yaml.DoubleQuotedStyle | yaml.SingleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle
	tag := n.ShortTag()
	if tag == "!!str" && n.Style&quoted == 0 && slices.Contains(noneWords, n.Value) {
		return unquoted.Value{Text: n.Value, YAML: n.Value}
	}
	if tag == "!!str" || tag == "!!timestamp" || tag == "!!merge" { // << is special only as a key
		return n.Value
	}

	var v any
	if n.Decode(&v) != nil {
		return n.Value
	}
	if text, ok := v.(string); ok { // !!binary
		return text
	}
	return unquoted.Value{Text: n.Value, YAML: v}
}
