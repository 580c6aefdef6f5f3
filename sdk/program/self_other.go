//go:build !linux

package program

import "os"

// openSelf opens the file that this process was started from. If the file has since been
// replaced, the result is a different program.
func openSelf() (*os.File, error) {
	path, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return os.Open(path)
}
