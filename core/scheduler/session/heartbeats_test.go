package session

import "testing"

func TestHeartbeat_IntervalGrowsWithPeers(t *testing.T) {
	last := 0.0
	for n, want := range map[int]float64{1: 0.5, 10: 0.5, 11: 1, 49: 1, 50: 2, 199: 2, 200: 2, 1000: 6} {
		if got := WorkerHeartbeat(n); got != want {
			t.Errorf("%d peers: every %v s, want %v", n, got, want)
		}
		last = max(last, ClientHeartbeat(n))
	}

	if last != 60 {
		t.Errorf("clients are at most at %v s", last)
	}
}
