//go:build !linux && !darwin

package sysusage

// Descendants returns nil, since listing them is too slow on this platform.
func Descendants(int) []int { return nil }

// DescendantsWithoutCommands returns nil, like Descendants.
func DescendantsWithoutCommands(int) []int { return nil }
