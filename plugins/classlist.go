package plugins

import "strings"

// SplitClasses returns the names in a list of worker classes such as "audit,cache,gpu",
// outermost first. A single name is a list of one.
func SplitClasses(list string) []string {
	names := strings.Split(list, ",")
	for i, name := range names {
		names[i] = strings.TrimSpace(name)
	}
	return names
}
