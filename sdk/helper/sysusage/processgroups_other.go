//go:build !unix

package sysusage

// ProcessGroups returns nil because this platform has no process groups.
func ProcessGroups() map[int][]int { return nil }
