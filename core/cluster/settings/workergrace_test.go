package settings

import (
	"testing"
	"time"
)

func TestWorkerGrace_FollowsTCPTimeout(t *testing.T) {
	const tcp = "distributed: {comm: {timeouts: {tcp: 2m}}}\n"
	for yaml, want := range map[string]time.Duration{
		"{}":                                  28 * time.Second,
		"scheduler: {worker-grace: 0}":        -1,
		tcp:                                   2 * time.Minute,
		tcp + "scheduler: {worker-grace: 5s}": 5 * time.Second,
	} {
		if got := options(t, yaml).Scheduler.WorkerGrace; got != want {
			t.Errorf("%s: got %v, want %v", yaml, got, want)
		}
	}
}
