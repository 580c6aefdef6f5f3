//go:build !unix

package cache

// checkPrivate does nothing, because the directory inherits its parent's access list.
func checkPrivate(string) error { return nil }
