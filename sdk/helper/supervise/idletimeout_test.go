package supervise

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleTimeout_OnlyWithoutActivity(t *testing.T) {
	const timeout = 20 * time.Second
	for name, c := range map[string]struct {
		work func(seconds int) usage // cumulative usage at the given time
		ends time.Duration           // 0 means never
	}{
		"does nothing":         {func(int) usage { return usage{} }, timeout},
		"computes":             {func(s int) usage { return usage{total: time.Duration(s) * time.Second} }, 0},
		"gets a core at times": {func(s int) usage { return usage{total: time.Duration(s/15) * time.Second} }, 0},
		"a thread is busy":     {func(s int) usage { return usage{threads: threads("1", 0, "2", s)} }, 0},
		"new threads are busy": {func(s int) usage { return usage{threads: threads(string(rune(s)), 1)} }, 0},
		"reads from its disk":  {func(s int) usage { return usage{faults: s} }, 0},
		"has a timer":          {func(s int) usage { return usage{total: time.Duration(s) * 10 * time.Millisecond} }, timeout},
		"hangs after a minute": {func(s int) usage { return usage{total: time.Duration(min(s, 60)) * time.Second} }, time.Minute + timeout},
		"its thread has ended": {func(s int) usage { return usage{threads: threads("1", 1+3/(s+1))} }, timeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				s := system{
					suspendState: func(int) (uint64, bool) { return 0, false },
					readUsage:    func(int) usage { return c.work(int(time.Since(start).Seconds())) },
				}

				ctx, cancel := s.withIdleTimeout(t.Context(), timeout, func() int { return 7 }, nil)
				defer cancel()

				select {
				case <-ctx.Done():
				case <-time.After(time.Hour):
				}

				err := context.Cause(ctx)
				if c.ends == 0 {
					if err != nil {
						t.Errorf("ended after %v: %v", time.Since(start), err)
					}
					return
				}

				if took := time.Since(start); took != c.ends || !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("ended after %v, want %v: %v", took, c.ends, err)
				}
				if err == nil || !strings.Contains(err.Error(), "process 7 has been idle for 20s") {
					t.Errorf("the error is %v", err)
				}
			})
		})
	}
}

// threads builds a map of busy times from alternating thread IDs and seconds.
func threads(idsAndSeconds ...any) map[string]time.Duration {
	m := map[string]time.Duration{}
	for i := 0; i < len(idsAndSeconds); i += 2 {
		m[idsAndSeconds[i].(string)] = time.Duration(idsAndSeconds[i+1].(int) * int(time.Second))
	}
	return m
}

func TestIdleTimeout_ReportsStoppedProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := system{suspendState: func(int) (uint64, bool) { return 1, true }, readUsage: func(int) usage { return usage{} }}
		ctx, cancel := s.withIdleTimeout(t.Context(), time.Minute, func() int { return 7 }, nil)
		defer cancel()
		<-ctx.Done()
		if err := context.Cause(ctx); !strings.Contains(err.Error(), "process 7 has been suspended for 1m0s") {
			t.Errorf("the error is %v", err)
		}
	})
}

func TestIdleTimeout_AllowsWaitingForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := system{suspendState: func(int) (uint64, bool) { return 0, false }, readUsage: func(int) usage { return usage{} }}
		requested := 0
		ctx, cancel := s.withIdleTimeout(t.Context(), time.Minute, func() int { return 7 }, func(context.Context) bool {
			requested++
			return requested < 3
		})
		defer cancel()

		begin := time.Now()
		<-ctx.Done()
		if waited := time.Since(begin); requested != 3 || waited != 3*time.Minute {
			t.Errorf("it was asked %d times in %v", requested, waited)
		}
	})
}
