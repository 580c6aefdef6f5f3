//go:build !unix

package main

// checkPrivate does nothing, because the directory inherits its parent's access list.
func checkPrivate(string) error { return nil }
