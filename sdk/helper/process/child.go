package process

import (
	"os"
	"strconv"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// CloseExecutable closes the file descriptor that the parent executed this process from,
// if any. It also restores the process name, which ps and top would otherwise show as the
// descriptor number. A child process should call it once, early in main.
func CloseExecutable() {
	if fd, err := strconv.Atoi(os.Getenv(ExecFDEnv)); err == nil && fd > 2 && isExecutedFile(fd) {
		_ = os.NewFile(uintptr(fd), "exec").Close()
		nameProcess(os.Args[0])
	}
	_ = os.Unsetenv(ExecFDEnv)
}

// isExecutedFile reports whether a descriptor is this process's executable. A launcher can pass on the variable without
// the descriptor, whose number then belongs to another file, such as one of the Go runtime.
func isExecutedFile(fd int) bool {
	file, err := os.Stat(procfs.Self.FDPath(fd))
	if err != nil {
		return false
	}

	own, err := os.Stat("/proc/self/exe")
	return err == nil && os.SameFile(file, own)
}
