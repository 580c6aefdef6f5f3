//go:build !unix

package fsutil

// TryLockFD succeeds without excluding anyone. Most locks only protect open files from
// removal, which this platform already prevents.
func TryLockFD(int, LockMode) error { return nil }

// UnlockFD does nothing on this platform.
func UnlockFD(int) {}
