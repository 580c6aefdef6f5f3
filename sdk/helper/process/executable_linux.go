package process

import (
	"fmt"
	"os"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// executesOpenFiles is true because Linux can execute the same open file that was checked.
const executesOpenFiles = true

// executableFromFile returns an executable that runs f even if the file at path has been
// replaced. The process inherits f as descriptor 4, because a script's interpreter needs
// to reopen it.
func executableFromFile(f *os.File, path string, closeFile func()) executable {
	return executable{path: procfs.Self.FDPath(execFD), name: path, file: f, close: closeFile}
}

// ownExecutable returns the running program, even if its file has been replaced since it
// started.
func ownExecutable() (executable, error) {
	self := "/proc/self/exe"
	path, err := os.Executable()
	if err != nil {
		return executable{}, fmt.Errorf("locate current executable: %w", err)
	}

	running, runningErr := os.Stat(self)
	onDisk, onDiskErr := os.Stat(path)
	if runningErr == nil && onDiskErr == nil && os.SameFile(running, onDisk) {
		self = path
	}
	return executable{path: self, name: os.Args[0], close: func() {}}, nil
}
