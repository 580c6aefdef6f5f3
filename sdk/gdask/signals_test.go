package gdask

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestSignals_Coalesced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals := make(chan os.Signal, 2)
		cancelled := make(chan struct{})
		done := make(chan int, 1)
		go func() {
			_, status := awaitSecondInterrupt(signals, func() { close(cancelled) })
			done <- status
		}()

		signals <- syscall.SIGTERM
		<-cancelled
		signals <- syscall.SIGTERM
		signals <- syscall.SIGINT
		synctest.Wait()

		select {
		case <-done:
			t.Fatal("signals that came together count as two")
		case <-time.After(secondInterrupt):
		}

		signals <- syscall.SIGINT
		if got := <-done; got != exitInterrupted {
			t.Errorf("a signal after a second has the exit status %d", got)
		}
	})
}

// The shell and the terminal each send SIGHUP, at different times. After that, the user
// can no longer interrupt a program that fails to exit.
func TestSignals_HangupGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals := make(chan os.Signal, 2)
		cancelled := make(chan struct{})
		done := make(chan int, 1)
		start := time.Now()

		go func() {
			_, status := awaitSecondInterrupt(signals, func() { close(cancelled) })
			done <- status
		}()

		signals <- syscall.SIGHUP
		<-cancelled
		<-time.After(2 * secondInterrupt)

		signals <- syscall.SIGHUP
		if got := <-done; got != exitHungUp || time.Since(start) != hangUpTimeout {
			t.Errorf("exit status %d after %v", got, time.Since(start))
		}
	})
}
