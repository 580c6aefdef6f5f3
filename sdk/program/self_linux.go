package program

import "os"

// openSelf opens the running executable, even if its file has since been deleted or
// replaced, as happens with "go run" and rebuilds.
func openSelf() (*os.File, error) { return os.Open("/proc/self/exe") }
