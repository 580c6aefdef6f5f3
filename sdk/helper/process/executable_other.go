//go:build !linux

package process

import (
	"fmt"
	"os"
)

// executesOpenFiles is false because the executed file may differ from the one that was checked.
const executesOpenFiles = false

// executableFromFile returns an executable that runs by path, since this platform cannot
// execute an open file. A user with write access to the directory can swap the file after
// its checksum has been verified.
func executableFromFile(_ *os.File, path string, closeFile func()) executable {
	return executable{path: path, name: path, close: closeFile}
}

// ownExecutable returns the file that the program was started from.
func ownExecutable() (executable, error) {
	path, err := os.Executable()
	if err != nil {
		return executable{}, fmt.Errorf("locate current executable: %w", err)
	}
	return executable{path: path, name: os.Args[0], close: func() {}}, nil
}
