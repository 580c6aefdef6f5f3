package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins"
)

// watchMemory runs Watch for ten intervals, feeding it the given memory readings or errors. It
// returns the termination requests and their times.
func watchMemory(t *testing.T, p plugins.WatchedProcess, l hclog.Logger, amounts ...any) (requested []string) {
	t.Helper()

	m := newMemoryMonitor(l)
	m.descendants = func(int) []int { return nil }

	next := 0
	m.sample = func(pid int) (int64, error) {
		if pid != 42 {
			t.Errorf("looked at process %d", pid)
		}

		if next == len(amounts) {
			return 0, nil
		}

		next++
		if err, ok := amounts[next-1].(error); ok {
			return 0, err
		}
		return int64(amounts[next-1].(int)), nil
	}

	ctx, cancel := context.WithTimeout(t.Context(), 10*max(p.Interval, defaultMonitorInterval))
	defer cancel()

	start := time.Now()
	p.Worker = "w-7"
	p.Pid = 42

	m.Watch(ctx, p, func(kill bool) {
		requested = append(requested, fmt.Sprintf("%v kill=%v", time.Since(start), kill))
	})

	return requested
}

func TestWatch_TerminatesThenKills(t *testing.T) {
	type process = plugins.WatchedProcess

	done := errors.New("no such process")
	for name, tt := range map[string]struct {
		process process
		amounts []any
		want    []string
	}{
		"just within its limit": {process{Limit: 1000, Terminate: 0.95}, []any{0, 500, 950}, nil},
		"grows": {
			process{Limit: 1000, Terminate: 0.95},
			[]any{900, 951, 951},
			[]string{"200ms kill=false", "300ms kill=true"},
		},
		"recovers": {process{Limit: 1000, Terminate: 0.95}, []any{990, 10, 10}, []string{"100ms kill=false"}},
		"recovers and grows again": {
			process{Limit: 1000, Terminate: 0.5},
			[]any{501, 400, 500, 600},
			[]string{"100ms kill=false", "400ms kill=true"},
		},
		"cannot be read for a moment": {
			process{Limit: 1000, Terminate: 0.95},
			[]any{done, 990, done, 990},
			[]string{"200ms kill=false", "400ms kill=true"},
		},
		"killed only once": {
			process{Limit: 1000, Terminate: 0.5},
			[]any{600, 600, 600, 600},
			[]string{"100ms kill=false", "200ms kill=true"},
		},
		"another interval": {
			process{Limit: 1000, Terminate: 0.95, Interval: time.Minute},
			[]any{1000},
			[]string{"1m0s kill=false"},
		},
		"switched off": {process{Limit: 1000}, []any{5000, 5000}, nil},
		"no limit":     {process{Terminate: 0.95}, []any{5000, 5000}, nil},
		"large": {
			process{Limit: 1 << 50, Terminate: 0.95},
			[]any{1 << 49, 1 << 50},
			[]string{"200ms kill=false"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if got := watchMemory(t, tt.process, hclog.NewNullLogger(), tt.amounts...); !slices.Equal(got, tt.want) {
					t.Errorf("asked %q, want %q", got, tt.want)
				}
			})
		})
	}
}

// A worker kills its own children when they use too much memory, unless it is hung.
func TestWatch_CountsChildrenAfterDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryMonitor(hclog.NewNullLogger())
		start := time.Now()
		m.descendants = func(int) []int { return []int{43, 44} }

		m.sample = func(pid int) (int64, error) {
			if pid == 44 && time.Since(start) < 5*time.Second {
				return 0, errors.New("no such process")
			}
			return 400, nil
		}

		var requested []string
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		m.Watch(ctx, plugins.WatchedProcess{Pid: 42, Limit: 1000, Terminate: 0.95}, func(kill bool) {
			requested = append(requested, fmt.Sprintf("%v kill=%v", time.Since(start).Truncate(time.Second), kill))
		})
		if want := []string{"8s kill=false", "9s kill=true"}; !slices.Equal(requested, want) {
			t.Errorf("asked %q, want %q", requested, want)
		}
	})
}

func TestWatch_LogsUsagePerProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		watchMemory(t, plugins.WatchedProcess{Limit: 1 << 30, Terminate: 0.95}, hclog.New(&hclog.LoggerOptions{Output: &log}), 1020<<20, 1022<<20)
		for _, want := range []string{"[WARN]", "worker=w-7", "pid=42", `limit="1.00 GiB"`, `resident="1.00 GiB"`,
			`used="100%"`, `allowed="95%"`, "terminating it", "killing it"} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("%s is missing in %s", want, &log)
			}
		}
	})
}
