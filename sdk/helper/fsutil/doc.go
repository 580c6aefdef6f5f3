// Package fsutil provides file locks, atomic writes, private files and size-limited reads.
package fsutil
