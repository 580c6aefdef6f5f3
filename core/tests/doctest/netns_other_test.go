//go:build manual && unix && !linux

package doctest

import "testing"

// useOwnNetwork is supported only on Linux.
func useOwnNetwork(*testing.T) bool { return false }
