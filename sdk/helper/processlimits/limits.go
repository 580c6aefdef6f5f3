// Package processlimits reads the umask, niceness and resource limits of this process, and starts programs with
// different ones.
package processlimits

// Limits holds values by name: [Umask], [Nice], a resource such as "stack" for its soft limit, and the resource with
// the prefix [Hard] for its hard limit. Unlimited is math.MaxInt64 on every platform.
type Limits map[string]int64

// Names in [Limits].
const (
	Umask = "umask"
	Nice  = "nice"
	Hard  = "hard "
)
