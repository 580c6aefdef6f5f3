package parent

import (
	"errors"
	"syscall"
	"testing"
	"time"
)

func TestBackoff_Delays(t *testing.T) {
	start := time.Unix(1e9, 0)
	failed := errors.New("no such library")
	for name, tt := range map[string]struct {
		uptime   time.Duration
		startErr error
		want     []time.Duration
	}{
		"dies again and again": {time.Second, nil, []time.Duration{0, 200 * time.Millisecond, 200 * time.Millisecond, 200 * time.Millisecond}},
		"dies seldom":          {time.Hour, nil, []time.Duration{0, 0, 0}},
		"does not start":       {0, failed, []time.Duration{100 * time.Millisecond, 200 * time.Millisecond, 400 * time.Millisecond, 800 * time.Millisecond}},
	} {
		var b backoff
		for i, want := range tt.want {
			b.exited(start, tt.uptime, tt.startErr)
			if got := b.next.Sub(start); got != want || !errors.Is(b.startErr, tt.startErr) {
				t.Errorf("%s: the delay %d is %v with %v, want %v", name, i, got, b.startErr, want)
			}
		}

		for range 20 {
			b.exited(start, tt.uptime, tt.startErr)
		}
		if got := b.next.Sub(start); got > startBackoff.Max {
			t.Errorf("%s: the delay grows to %v", name, got)
		}
	}
}

func TestBackoff_TasksWaitOnTransientError(t *testing.T) {
	for cause, waits := range map[error]bool{syscall.EAGAIN: true, syscall.ENOMEM: true, errors.New("no such library"): false} {
		var p Programs
		p.started = map[string]*startedProgram{}
		p.programLocked("x").backoff.exited(time.Now().Add(time.Hour), 0, &StartError{Program: "x", Err: cause})
		if _, wait, err := p.tryReserve("x", forRun, nil); (wait != nil) != waits || (err == nil) != waits {
			t.Errorf("%v: a task waits: %t, and fails with %v", cause, wait != nil, err)
		}
	}
}
