//go:build !unix

package program

import "os"

// The locks only protect open files from removal, which this platform already prevents.

func lockShared(*os.File) bool    { return true }
func lockExclusive(*os.File) bool { return true }
