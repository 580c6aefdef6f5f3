//go:build !linux

package sharedmemory

import "github.com/gdask/gdask/sdk/helper/procfs"

// ExternalBytes returns 0, since this platform has no shared memory.
func ExternalBytes(int, procfs.Status) int64 { return 0 }
