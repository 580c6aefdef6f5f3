//go:build unix

package request

import "syscall"

// maxOpenFiles returns the process's limit on file descriptors.
func maxOpenFiles() int64 {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return 0
	}
	return int64(min(limit.Cur, 1<<20))
}
