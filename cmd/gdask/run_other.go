//go:build !unix

package main

import (
	"context"
	"os"
)

// caughtSignals is empty on this platform, where the program receives interrupts directly.
type caughtSignals struct{}

func catchSignals() caughtSignals { return caughtSignals{} }

func (caughtSignals) release() {}

// forwardTo kills the program when ctx is done.
func (caughtSignals) forwardTo(ctx context.Context, program *os.Process, _ func()) (stop func()) {
	after := context.AfterFunc(ctx, func() { _ = program.Kill() })
	return func() { after() }
}

func exitCode(s *os.ProcessState) int { return s.ExitCode() }
