package progress

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

func TestEstimate_WithinFactorOfTwo(t *testing.T) {
	for name, c := range map[string]struct {
		seconds, spread, overhead float64
		laterThreads              int
	}{
		"steady":        {1, 0, 0, 4},
		"mixed":         {1, 0.9, 0, 4},
		"overhead":      {1e-5, 0, 0.05, 4},
		"more workers":  {1, 0, 0, 16},
		"fewer workers": {1, 0, 0, 1},
	} {
		var w Tracker
		now := time.Unix(1, 0)
		random := rand.New(rand.NewPCG(1, 2))
		prefixes := []Prefix{{Unfinished: 500}, {Unfinished: 500}} // the second starts after the first

		for range 1000 {
			w.Begin(now)
		}

		estimates := map[time.Time]float64{}
		for i := range 1000 {
			threads := 4
			p := &prefixes[i/500]
			if i >= 80 {
				threads = c.laterThreads
			}

			s := c.seconds * (1 + c.spread*(2*random.Float64()-1))
			now = now.Add(time.Duration((s + c.overhead) / float64(threads) * 1e9))
			w.Sample(now, threads)
			w.End(now)
			p.Add(Tally{Done: 1, Runs: 1, Seconds: s})
			p.Unfinished--

			if i >= 100 && i < 980 {
				estimates[now], _ = w.SecondsLeft(now, prefixes, threads)
			}
		}

		for at, got := range estimates {
			if want := now.Sub(at).Seconds(); got < want/2 || got > 2*want {
				t.Fatalf("%s: estimated %g s, took %g s", name, got, want)
			}
		}
		if w.Begin(now) {
			t.Errorf("%s: a rescheduled task starts new work", name)
		}

		w.End(now)
		if !w.Begin(now.Add(time.Millisecond)) {
			t.Errorf("%s: the next graph continues the work", name)
		}
	}
}

func TestEstimate_UnmeasuredPrefixes(t *testing.T) {
	for name, c := range map[string]struct {
		later   Prefix
		seconds float64
		guess   bool
	}{
		"few":        {Prefix{Unfinished: 10}, 30, false},
		"many":       {Prefix{Unfinished: 100}, 120, true},
		"nearly all": {Prefix{Unfinished: 300}, 0, false},
		"ran before": {Prefix{Unfinished: 300, Earlier: 0.01}, 23, false},
	} {
		var w Tracker
		start := time.Unix(1, 0)
		w.Begin(start)
		w.Sample(start.Add(20*time.Second), 1)
		first := Prefix{Done: 20, Runs: 20, Seconds: 20, Unfinished: 20}
		if seconds, guess := w.SecondsLeft(start.Add(20*time.Second), []Prefix{first, c.later}, 1); math.Round(seconds) != c.seconds || guess != c.guess {
			t.Errorf("%s: got %g s, guess %v", name, seconds, guess)
		}
	}
}
