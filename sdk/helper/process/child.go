package process

import (
	"os"
	"strconv"
)

// CloseExecutable closes the file descriptor that the parent executed this process from,
// if any. It also restores the process name, which ps and top would otherwise show as the
// descriptor number. A child process should call it once, early in main.
func CloseExecutable() {
	if fd, err := strconv.Atoi(os.Getenv(ExecFDEnv)); err == nil && fd > 2 {
		_ = os.NewFile(uintptr(fd), "exec").Close()
		nameProcess(os.Args[0])
	}
	_ = os.Unsetenv(ExecFDEnv)
}
