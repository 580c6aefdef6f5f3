package pluginprocess

import "golang.org/x/sys/unix"

// dup2 duplicates descriptor from onto to. It uses dup3 because some Linux architectures
// have no dup2.
func dup2(from, to int) error { return unix.Dup3(from, to, 0) }
