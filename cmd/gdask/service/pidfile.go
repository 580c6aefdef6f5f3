// Package service provides support for long-running commands: pid files, exiting with a parent
// process, and returning memory to the OS.
package service

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/gdask/gdask/sdk/helper/process"
)

// AddPidFlag adds --pid-file.
func AddPidFlag(f *pflag.FlagSet, file *string) {
	f.StringVar(file, "pid-file", "", "write the process ID to this `file` and remove it on exit")
}

// WithPidFile writes the process ID to file, calls run and removes the file. If file is
// empty, no file is written. The process also shuts down cleanly if the reader of its
// output goes away.
func WithPidFile(file string, run func() error) (err error) {
	defer process.HangUpWithoutReader()()

	if file == "" {
		return run()
	}

	pid := strconv.Itoa(os.Getpid()) + "\n"
	if err := os.WriteFile(file, []byte(pid), 0o644); err != nil {
		return fmt.Errorf("pid file: %w", err)
	}
	defer func() {
		if content, _ := os.ReadFile(file); string(content) == pid { // a successor may have replaced it already
			err = errors.Join(err, os.Remove(file))
		}
	}()
	return run()
}
