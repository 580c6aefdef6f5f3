package config

import (
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Description documents a key for the manual.
type Description struct {
	Name    string // NAME stands for a user-defined name
	Meaning string
	Type    string // value type, such as "size"
	Default string // as users write it; empty if there is none or Meaning describes it
}

// Describe returns all keys, and all mappings that have a shorthand, in alphabetical order.
func (k *Keys) Describe() []Description { return k.root.describe("") }

func (n *node) describe(path string) (all []Description) {
	if n.named != nil {
		return n.named("NAME").describe(join(path, "NAME"))
	}

	if n.short != nil {
		all = append(all, Description{Name: path, Meaning: n.description, Type: "range"})
	}

	for _, name := range n.names() {
		c := n.children[name]
		childPath := join(path, name)
		if c.key == nil {
			all = append(all, c.describe(childPath)...)
			continue
		}

		d := Description{
			Name:    childPath,
			Meaning: c.description,
			Type:    c.key.typeName(c.description),
			Default: defaultText(c.key.initial),
		}
		if c.key.other != "" {
			d.Default = "same as " + c.key.other
		}
		all = append(all, d)
	}

	return all
}

// DescribeSchema returns the keys that a JSON Schema describes, placed under path.
func DescribeSchema(path string, schema []byte) (all []Description, err error) {
	var mapping struct {
		Properties map[string]struct {
			Description string
			Type        any
			Default     any
		}
	}

	if len(schema) == 0 { // nothing to configure
		return nil, nil
	}
	if err := json.Unmarshal(schema, &mapping); err != nil {
		return nil, err
	}

	for _, name := range slices.Sorted(maps.Keys(mapping.Properties)) {
		p := mapping.Properties[name]
		typeName := "string"
		switch p.Type {
		case "array":
			typeName = "list"
		case "object":
			typeName = "mapping"
		}

		all = append(all, Description{
			Name:    join(path, name),
			Meaning: p.Description,
			Type:    typeName,
			Default: defaultText(p.Default),
		})
	}

	return all, nil
}

// typeName returns the user-facing type of the key. It lists the allowed values unless
// meaning already does.
func (k *Key) typeName(description string) string {
	if types, _ := k.accepts["type"].([]string); slices.Contains(types, "array") {
		if _, isStrings := k.targets[0].(*[]string); isStrings {
			return "list of strings"
		}
		return "list"
	}

	if k.mapping {
		return "mapping"
	}
	if slices.ContainsFunc(k.words, func(word string) bool { return !strings.Contains(description, word) }) {
		return "one of " + strings.Join(k.words, ", ")
	}
	if _, isSize := k.initial.(int64); isSize {
		return "size"
	}

	switch k.targets[0].(type) {
	case *bool, **bool:
		return "boolean"
	case *int:
		return "integer"
	case *float64:
		return "number"
	case *int64:
		return "size"
	case *time.Duration:
		return "duration"
	case *[]string:
		return "list of strings"
	}

	return "string"
}

func defaultText(v any) string {
	switch x := v.(type) {
	case nil:
		return ""
	case string:
		return x
	case time.Duration:
		return shortDuration(x)
	case int64:
		return sizeText(x)
	case float64:
		if math.IsInf(x, 1) {
			return "inf"
		}
	}

	return valueText(v)
}

// shortDuration formats d without trailing zero units: 5m instead of 5m0s.
func shortDuration(d time.Duration) string {
	if d == 0 {
		return "0"
	}

	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// sizeText formats a size, using a unit if it is a round number.
func sizeText(n int64) string {
	sizes := []struct {
		bytes int64
		name  string
	}{
		{1 << 30, "GiB"}, {1 << 20, "MiB"}, {1 << 10, "KiB"},
		{1e9, "GB"}, {1e6, "MB"}, {1e3, "kB"},
	}
	for _, unit := range sizes {
		if n > 0 && n%unit.bytes == 0 {
			return strconv.FormatInt(n/unit.bytes, 10) + unit.name
		}
	}
	return strconv.FormatInt(n, 10)
}
