package config

import "fmt"

// The limits on one source of configuration. The package comment lists them for users.
const (
	maxFileSize = 1 << 20

	// maxDepth is the maximum nesting depth of mappings and lists.
	maxDepth = 100

	// maxKeyLength is the maximum length of a key's full dotted name.
	maxKeyLength = 1000

	// maxValues is the maximum number of values. A value counts once per use of an alias.
	maxValues = 100_000

	// maxExpanded is the maximum total size of those values and of their full dotted names,
	// under which they are stored.
	maxExpanded = 8 << 20

	// maxNamed is the maximum number of user-defined names, such as pools, in one mapping.
	// Each has its own set of keys.
	maxNamed = 1000
)

var (
	errTooLarge = fmt.Errorf("configuration is larger than the limit of %d MiB; remove or shorten some values",
		maxFileSize>>20)
	errTooDeep = fmt.Errorf("values are nested more than %d levels deep; flatten them", maxDepth)
	errLongKey = fmt.Errorf("a key is longer than the limit of %d bytes, including the keys above it; shorten it",
		maxKeyLength)
	errTooMany  = fmt.Errorf("configuration has more than %d values; remove some of them", maxValues)
	errExpanded = fmt.Errorf("keys and values expand to more than %d MiB; use fewer or shorter ones", maxExpanded>>20)
)

// budget tracks how much of the limits a source has used.
type budget struct{ values, bytes int }

// spend accounts for one value, given the lengths of its dotted key and of its text.
func (b *budget) spend(key, text int) error {
	b.values++
	b.bytes += key + text

	switch {
	case key > maxKeyLength:
		return errLongKey
	case b.values > maxValues:
		return errTooMany
	case b.bytes > maxExpanded:
		return errExpanded
	}
	return nil
}
