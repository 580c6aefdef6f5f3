//go:build !unix

package process

import (
	"context"
	"errors"
	"os"
	"os/exec"
)

// errUnix is returned by every attempt to start a process. Without process groups, there
// is no way to guarantee that child processes exit.
var errUnix = errors.New(
	"worker and plugin processes require a Unix system; use the in-process threadpool worker class instead")

// Start always fails on this platform.
func Start(c Command) (*Process, error) {
	return nil, &StartError{Name: c.Name, Reason: ReasonSpawn, Err: errUnix}
}

// Output always fails on this platform.
func Output(context.Context, *exec.Cmd) ([]byte, error) { return nil, errUnix }

func signalGroup(int, os.Signal) {}

func exitFrom(*os.ProcessState) Exit { return Exit{Code: -1} }

// CanMake returns true, since access cannot be checked on this platform.
func CanMake(string) bool { return true }
