package supervise

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitUnready_ReturnsOnExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		launcher := newFakeLauncher()
		s := launcher.start(t, launcher.settings())
		defer stop(t, s)

		first := <-launcher.launched
		time.AfterFunc(time.Second, func() { first.exitWith(1, "") })

		// The second call finds that the process has already been replaced.
		for _, want := range []time.Duration{time.Second, 0} {
			start := time.Now()
			err := s.AwaitUnready(t.Context(), first.pid, time.Minute)
			if err != nil || time.Since(start) != want {
				t.Errorf("got %v after %v, want nil after %v", err, time.Since(start), want)
			}

			if err := s.AwaitReady(t.Context()); err != nil {
				t.Fatal(err)
			}
			checkState(t, s, Ready, 2, 1)
		}
	})
}

func TestAwaitUnready_ProcessKeepsRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		launcher := newFakeLauncher()
		s := launcher.start(t, launcher.settings())
		defer stop(t, s)

		start := time.Now()
		err := s.AwaitUnready(t.Context(), 1, time.Minute)
		if err != nil || time.Since(start) != time.Minute {
			t.Errorf("got %v after %v, want nil after the timeout", err, time.Since(start))
		}

		err = s.AwaitUnready(timeout(t, time.Second), 1, time.Minute)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the context's error", err)
		}
	})
}
