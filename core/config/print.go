package config

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/unquoted"
)

// Print writes the configuration as YAML. Each key has a comment above it with its
// description, and a trailing comment with the value's source. Unset keys are commented
// out, and NAME stands for a user-defined name. Values of keys with secret-like names,
// and passwords inside other values, are redacted.
func (l *Loaded) Print(w io.Writer) error {
	p := printer{w: w, origin: l.origin}
	p.mapping("", 0, l.values.Raw(), &l.keys.root)
	return p.err
}

type printer struct {
	w      io.Writer
	origin map[string]origin
	err    error
}

func (p *printer) printf(format string, args ...any) {
	if p.err == nil {
		_, p.err = fmt.Fprintf(p.w, format, args...)
	}
}

// mapping writes m and the keys of n that m does not set. n is nil if the keys are user-defined.
func (p *printer) mapping(path string, depth int, m map[string]any, n *node) {
	names := slices.Collect(maps.Keys(m))
	if n != nil {
		names = append(names, n.names()...)
	}
	slices.Sort(names)

	for _, name := range slices.Compact(names) {
		var child *node
		if n != nil {
			child = n.children[name]
		}

		v, isSet := m[name]
		isSet = isSet && v != nil && (child == nil || child.named == nil)
		if child != nil && child.description != "" {
			p.printf("%s# %s\n", indent(depth), child.description)
		}

		childPath := join(path, name)
		inner, _ := v.(map[string]any)
		if child != nil && child.key != nil && child.key.mapping && child.key.isNumber {
			inner = maps.Clone(inner)
			for name := range inner {
				inner[name] = child.key.parsedValue(inner[name])
			}
		}

		switch {
		case len(inner) > 0 || (child != nil && child.key == nil && child.named == nil):
			p.printf("%s%s:\n", indent(depth), scalarText(name))
			p.mapping(childPath, depth+1, inner, child)
		case isSet:
			if child != nil && child.key != nil && !child.key.mapping {
				v = child.key.parsedValue(v)
			}
			p.printf("%-48s # %s\n", indent(depth)+scalarText(name)+": "+p.value(childPath, v), p.origin[childPath])
		default:
			p.printf("%-48s # not set\n", indent(depth)+"# "+scalarText(name)+":")
			if child != nil && child.named != nil {
				p.printf("%s#   NAME:\n", indent(depth))
				p.keysOf(child.named("NAME"), indent(depth)+"#     ")
			}
		}
	}
}

// keysOf writes the keys under a user-defined name, with their descriptions, as comments.
func (p *printer) keysOf(n *node, margin string) {
	for _, name := range n.names() {
		c := n.children[name]
		if c.key == nil && c.named == nil && c.description == "" {
			p.printf("%s%s:\n", margin, name)
			p.keysOf(c, margin+"  ")
			continue
		}
		p.printf("%-48s # %s\n", margin+name+":", c.description)
	}
}

// parsedValue returns a number as gdask parsed it, such as 1000 for 1e3. Other values are
// returned as written, which keeps sizes and durations readable.
func (k *Key) parsedValue(v any) any {
	text, isWritten := rawInput(v)
	if !isWritten || !k.isNumber {
		return v
	}
	if n, err := Int(text); err == nil {
		return n
	}

	if f, err := Number(text); err == nil && !math.IsInf(f, 0) {
		return f
	}
	return v
}

func indent(depth int) string { return strings.Repeat("  ", depth) }

func (p *printer) value(path string, v any) string {
	if m, ok := v.(map[string]any); ok && len(m) == 0 {
		return "{}"
	}
	if secrets.IsSecret(path) && v != nil && v != "" {
		return secrets.Redacted
	}
	return valueText(secrets.Redact(v))
}

func valueText(v any) string {
	switch x := v.(type) {
	case nil:
		return "null"
	case string:
		return scalarText(x)
	case float64:
		if math.IsInf(x, 1) {
			return ".inf"
		}
		return strconv.FormatFloat(x, 'g', -1, 64)
	case time.Duration:
		return x.String()
	case unquoted.Value:
		if x.Text == "" {
			return `""`
		}
		return x.Text
	case []any:
		items := make([]string, len(x))
		for i := range x {
			items[i] = itemText(x[i])
		}
		return "[" + strings.Join(items, ", ") + "]"
	case map[string]any:
		items := make([]string, 0, len(x))
		for _, name := range slices.Sorted(maps.Keys(x)) {
			items = append(items, scalarText(name)+": "+itemText(x[name]))
		}
		return "{" + strings.Join(items, ", ") + "}"
	}

	text, err := jsonText(v)
	if err != nil {
		return scalarText(fmt.Sprint(v))
	}
	return text
}

// itemText formats an element of a list or mapping, where strings are always quoted.
func itemText(v any) string {
	if text, isText := v.(string); isText {
		return strconv.Quote(text)
	}
	return valueText(v)
}

// jsonText formats v as JSON, which is valid YAML. HTML escaping is off so that
// <redacted> stays readable.
func jsonText(v any) (string, error) {
	var b strings.Builder
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(v)
	return strings.TrimSuffix(b.String(), "\n"), err
}

// plain matches strings that need no quotes in YAML.
var plain = lazyregexp.New(`^[A-Za-z/_][A-Za-z0-9_./-]*$`)

// scalarText quotes strings that YAML would otherwise misread.
func scalarText(s string) string {
	switch strings.ToLower(s) {
	case "true", "false", "yes", "no", "on", "off", "null", "none", "y", "n":
		return strconv.Quote(s)
	}

	if plain().MatchString(s) {
		return s
	}

	text, err := jsonText(s)
	if err != nil {
		return strconv.Quote(s)
	}
	return text
}
