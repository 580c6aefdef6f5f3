package lockfile

import (
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// Limits of a lock file. A real one is 6 levels deep and has about 250 bytes per build.
const (
	maxSize   = 1 << 20
	maxDepth  = 32
	maxKeys   = 1000    // per mapping; the YAML decoder compares every pair of keys
	maxValues = 100_000 // after expanding aliases
)

// checksum matches a valid file checksum.
var checksum = lazyregexp.New(`^sha256:[0-9a-f]{64}$`)

// parse decodes and validates a lock file. Its errors never quote a credential.
func parse(text []byte) (*File, error) {
	if len(text) > maxSize {
		return nil, fmt.Errorf("file exceeds the size limit of %s", units.FormatBytes(maxSize))
	}

	var root yaml.Node
	if err := yaml.Unmarshal(text, &root); err != nil {
		if strings.Contains(err.Error(), "exceeded max depth") {
			return nil, fmt.Errorf("values are nested more than %d levels deep", maxDepth)
		}
		return nil, errors.New(shorten(strings.TrimPrefix(err.Error(), "yaml: ")))
	}

	if len(root.Content) == 0 || root.Content[0].Kind != yaml.MappingNode {
		return nil, errNoFormat
	}

	top := root.Content[0]
	budget := maxValues
	if err := checkLimits(top, 1, &budget); err != nil {
		return nil, err
	}
	if err := checkFormat(top); err != nil { // first, since a later format may have another structure
		return nil, err
	}
	if err := eachEntry(top, "the file", only("plugins", checkPlugin)); err != nil {
		return nil, err
	}

	f := &File{}
	if top.Decode(f) != nil { // the decoder's errors quote values
		return nil, errors.New("unsupported use of YAML tags, aliases or merge keys")
	}
	if f.Plugins == nil {
		f.Plugins = map[string]Plugin{}
	}

	for _, p := range f.Plugins {
		for platform, b := range p.Files {
			b.Source = b.Source.unambiguous()
			p.Files[platform] = b
		}
	}

	return f, nil
}

var errNoFormat = errors.New(`not a plugin lock file: missing a line such as "format: 1"`)

// newerFormat is the error for a file that a later release wrote.
type newerFormat int

func (n newerFormat) Error() string {
	return fmt.Sprintf("unsupported lock file format %d: this gdask supports up to format %d; update gdask",
		int(n), Format)
}

// checkLimits bounds the cost of decoding n, and replaces its aliases with their values.
func checkLimits(n *yaml.Node, depth int, budget *int) error {
	*budget--

	switch {
	case *budget < 0:
		return fmt.Errorf("line %d: file has more than %d values", n.Line, maxValues)
	case depth > maxDepth:
		return fmt.Errorf("line %d: values are nested more than %d levels deep", n.Line, maxDepth)
	case n.Kind == yaml.MappingNode && len(n.Content) > 2*maxKeys:
		return fmt.Errorf("line %d: mapping has more than %d keys", n.Line, maxKeys)
	}

	for i, child := range n.Content {
		if child.Kind == yaml.AliasNode {
			n.Content[i] = child.Alias
		}
		if err := checkLimits(n.Content[i], depth+1, budget); err != nil {
			return err
		}
	}

	return nil
}

func checkFormat(top *yaml.Node) error {
	format := 0
	err := eachEntry(top, "the file", func(key, value *yaml.Node) error {
		if key.Value != "format" {
			return nil
		}
		if value.ShortTag() != "!!int" || value.Decode(&format) != nil || format < 1 {
			return typeMismatch(value, "format", "a positive integer without quotes, such as 1")
		}
		return nil
	})

	switch {
	case err != nil:
		return err
	case format == 0:
		return errNoFormat
	case format > Format:
		return newerFormat(format)
	}

	return nil
}

func checkPlugin(key, plugin *yaml.Node) error {
	kind, name, _ := strings.Cut(key.Value, "/")
	if !pluginhandshake.ValidName(kind) || !pluginhandshake.ValidName(name) {
		return fmt.Errorf("line %d: invalid plugin key %q: expected KIND/NAME, such as worker/mine",
			key.Line, shorten(key.Value))
	}

	checkFiles := only("files", func(platform, binary *yaml.Node) error {
		return checkBinary(key.Value+" for "+shorten(platform.Value), binary)
	})
	return eachEntry(plugin, key.Value, func(field, value *yaml.Node) error {
		if field.Value == "version" {
			return checkString(field, value)
		}
		return checkFiles(field, value)
	})
}

func checkBinary(name string, binary *yaml.Node) error {
	sum := &yaml.Node{Line: binary.Line}
	err := eachEntry(binary, name, func(field, value *yaml.Node) error {
		switch field.Value {
		case "checksum":
			sum = value
		case "source", "omitted", "module-checksum", "go", "go-experiment":
		default: // a later release may add fields
			return nil
		}
		return checkString(field, value)
	})
	if err != nil {
		return err
	}

	if !checksum().MatchString(sum.Value) {
		return fmt.Errorf("line %d: %s has invalid checksum %q: expected sha256: followed by 64 hexadecimal digits",
			sum.Line, name, shorten(sum.Value))
	}
	return nil
}

func checkString(field, value *yaml.Node) error {
	if value.Kind != yaml.ScalarNode || value.Decode(new(string)) != nil {
		return typeMismatch(value, field.Value, "a string")
	}
	return nil
}

// entryCheck validates one entry of a mapping.
type entryCheck func(key, value *yaml.Node) error

// only returns a check that applies check to each entry of the mapping under name.
func only(name string, check entryCheck) entryCheck {
	return func(key, value *yaml.Node) error {
		if key.Value != name {
			return nil
		}
		return eachEntry(value, name, check)
	}
}

// eachEntry applies check to each entry of n, which must be a mapping or empty.
func eachEntry(n *yaml.Node, name string, check entryCheck) error {
	if n.Kind != yaml.MappingNode && (n.Kind != yaml.ScalarNode || n.ShortTag() != "!!null") {
		return typeMismatch(n, name, "a mapping")
	}

	seen := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		var err error
		switch {
		case key.Kind != yaml.ScalarNode || key.ShortTag() == "!!binary":
			err = typeMismatch(key, "a key", "a name")
		case seen[key.Value] != 0:
			err = fmt.Errorf("line %d: duplicate key %q, first used on line %d",
				key.Line, shorten(key.Value), seen[key.Value])
		case key.ShortTag() == "!!merge" && key.Value == "<<":
			err = eachEntry(value, "<<", check)
		default:
			err = check(key, value)
		}

		seen[key.Value] = key.Line
		if err != nil {
			return err
		}
	}

	return nil
}

func typeMismatch(n *yaml.Node, name, want string) error {
	got := fmt.Sprintf("%q", shorten(n.Value))
	switch n.Kind {
	case yaml.MappingNode:
		got = "a mapping"
	case yaml.SequenceNode:
		got = "a list"
	default:
	}
	return fmt.Errorf("line %d: %s must be %s, got %s", n.Line, name, want, got)
}

// shorten prepares text from the file for an error. A bad merge can put a URL anywhere.
func shorten(text string) string { return fmt.Sprintf("%.200s", Source(text)) }
