//go:build !unix

package parent

// processGroups returns nil because this platform has no process groups.
func processGroups() map[int][]int32 { return nil }
