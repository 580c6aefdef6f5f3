package gdask

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/helper/lifeline"
	"github.com/gdask/gdask/sdk/helper/process"
)

const (
	// secondInterrupt is the minimum delay before another signal counts as a second
	// interrupt. Tools such as timeout signal a process and then its process group, which
	// should count only once.
	secondInterrupt = time.Second

	// hangUpTimeout is how long a program has to exit after SIGHUP. With the terminal
	// gone, the user cannot send a second interrupt.
	hangUpTimeout = time.Minute

	// exitInterrupted is the exit code that shells use for a program killed by SIGINT.
	exitInterrupted = 130

	// exitHungUp is the exit code that shells use for a program killed by SIGHUP.
	exitHungUp = 129
)

// interruptible returns a context that is cancelled by the first termination signal. A
// second interrupt exits the process immediately; worker processes detect this and exit
// too.
func interruptible() (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, process.EndSignals()...)

	go func() { // exits when signals is closed
		message, status := awaitSecondInterrupt(signals, func() {
			acceptedwork.Abort(acceptedwork.ErrInterrupted) // before the program reacts by closing its cluster
			cancel()
			announceClosing()
		})
		if status != 0 {
			_, _ = fmt.Fprintln(os.Stderr, "gdask: "+message)
			os.Exit(status) //nolint:forbidigo // Main acts as the program's main function
		}
	}()

	return ctx, func() {
		signal.Stop(signals)
		close(signals)
		cancel()
	}
}

var interruptsSilenced atomic.Bool

// SilenceInterrupts suppresses the message that [Main] prints on an interrupt. It is
// intended for the gdask command, which prints its own, and for workers that are stopped
// by their cluster.
func SilenceInterrupts() { interruptsSilenced.Store(true) }

// announceClosing acknowledges the signal, since some programs take a long time to react to it.
func announceClosing() {
	if interruptsSilenced.Load() {
		return
	}

	// In a pipeline, the interrupt may also have killed the reader.
	restore := lifeline.IgnoreBrokenPipes()
	defer restore()

	_, _ = fmt.Fprintln(os.Stderr, "gdask: shutting down; interrupt again to kill")
}

// awaitSecondInterrupt calls cancel on the first signal. It returns a message and exit
// code when the process must exit immediately: on an interrupt at least secondInterrupt
// after the first signal, or hangUpTimeout after SIGHUP. It returns code 0 if the channel
// is closed. A repeated SIGHUP is ignored, because the shell and the terminal each send
// one.
func awaitSecondInterrupt(signals <-chan os.Signal, cancel func()) (message string, status int) {
	var firstSignalAt time.Time
	var hangUpExpired <-chan time.Time
	for {
		select {
		case sig, ok := <-signals:
			switch {
			case !ok:
				return "", 0
			case sig == syscall.SIGHUP && hangUpExpired == nil:
				hangUpExpired = time.After(hangUpTimeout)
			case sig != syscall.SIGHUP && !firstSignalAt.IsZero() && time.Since(firstSignalAt) >= secondInterrupt:
				return "killed by a second interrupt", exitInterrupted
			}

			if firstSignalAt.IsZero() {
				firstSignalAt = time.Now()
				cancel()
			}

		case <-hangUpExpired:
			return fmt.Sprintf("killed: did not exit within %v of SIGHUP", hangUpTimeout), exitHungUp
		}
	}
}
