//go:build unix

package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/process"
)

// caughtSignals receives the signals to forward to the program.
type caughtSignals chan os.Signal

// catchSignals buffers signals for a program that is about to start. After release is
// called, they terminate this process again, and with it the workers. Under nohup, both
// this process and the program continue to ignore SIGHUP.
func catchSignals() caughtSignals {
	passed := append(process.EndSignals(), syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2)
	c := make(caughtSignals, len(passed))
	signal.Reset(process.EndSignals()...) // gdask.Main would exit on the second signal
	signal.Notify(c, passed...)
	return c
}

// release stops catching signals. SIGHUP remains ignored, because the cluster is already
// shutting down and both the shell and the terminal send one.
func (c caughtSignals) release() {
	process.LeaveHangUpsToParent()
	signal.Stop(c)
}

// forwardTo forwards signals to the program until stop is called. Cancellation of ctx is
// forwarded as SIGTERM. It calls onEnd for each signal that asks a process to exit.
func (c caughtSignals) forwardTo(ctx context.Context, program *os.Process, onEnd func()) (stop func()) {
	done := make(chan struct{})
	exited := make(chan struct{})
	go func() {
		defer close(exited)

		cancelled := ctx.Done()
		for {
			select {
			case s := <-c:
				if s != syscall.SIGUSR1 && s != syscall.SIGUSR2 {
					onEnd()
				}
				if !fromTerminal(s) {
					_ = program.Signal(s) // the program may have exited
				}
			case <-cancelled:
				_ = program.Signal(syscall.SIGTERM)
				cancelled = nil
			case <-done:
				return
			}
		}
	}()

	return func() {
		close(done)
		<-exited
	}
}

// fromTerminal reports whether the program has already received s. A terminal sends
// keyboard signals to the whole foreground process group.
func fromTerminal(s os.Signal) bool {
	if s != os.Interrupt && s != syscall.SIGQUIT {
		return false
	}
	foreground, err := unix.IoctlGetInt(int(os.Stdin.Fd()), unix.TIOCGPGRP)
	return err == nil && foreground == unix.Getpgrp()
}

// exitCode returns the exit code that a shell would report: 128 plus the signal number if
// the program was killed by a signal.
func exitCode(s *os.ProcessState) int {
	if status, ok := s.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return 128 + int(status.Signal())
	}
	return s.ExitCode()
}
