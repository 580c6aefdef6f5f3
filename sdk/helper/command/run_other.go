//go:build !unix

package command

import (
	"context"
	"fmt"
	"runtime"
)

type (
	guard    struct{}
	shutdown struct{}
)

// BeginShutdown does nothing.
func (r *Runner) BeginShutdown() {}

// Run fails, because this platform has no process groups.
func (r *Runner) Run(context.Context, *Command) error {
	return CannotStart(fmt.Errorf("workers on %s cannot run commands; use Linux or macOS", runtime.GOOS))
}

// Close releases the runner's resources.
func (r *Runner) Close() {}
