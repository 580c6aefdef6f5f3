package state

import (
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func (s *script) askWhoHas(worker, key string) {
	s.t.Helper()
	s.do(RequestRefreshWhoHas{Worker: worker, RequestRefreshWhoHas: &wire.RequestRefreshWhoHas{Keys: ks(key)}})
}

// keepFetching lets time pass while the workers report a transfer in progress.
func (s *script) keepFetching(d time.Duration, workers ...string) {
	s.t.Helper()
	s.now = s.now.Add(d)
	for _, w := range workers {
		s.do(Heartbeat{Address: w, Metrics: wire.Metrics{Transfer: wire.Transfer{InCount: 1}}})
	}
	s.wait(0)
}

func (s *script) expectBrokenLinks(want int) {
	s.t.Helper()
	s.wait(0)
	if got, _ := s.m.BrokenLinks(10); len(got) != want {
		s.t.Fatalf("broken links: %v, want %d", got, want)
	}
}

// failedFetch returns a cluster in which v has just failed to fetch x from u, for y.
func failedFetch(t *testing.T, allowed ...string) *script {
	s := newScript(t, func(c *Config) { c.WorkStealing = false })
	s.join("u", "v")
	s.data("x", "u", 10)
	s.submit("y", on("y<-x", allowed...))
	s.askWhoHas("v", "x")
	s.skip()
	return s
}

func TestBrokenLinks_Cleared(t *testing.T) {
	for name, end := range map[string]func(*script){
		"healed":  func(s *script) { s.do(LinkReport{From: "v", To: "u", Healed: true}) },
		"left":    func(s *script) { s.leave("u") },
		"expired": func(s *script) { s.wait(2 * relayedLifetime) },
	} {
		t.Run(name, func(t *testing.T) {
			s := failedFetch(t, "v")
			s.do(LinkReport{From: "v", To: "u"})
			s.expectBrokenLinks(1)
			s.contains(strings.Join(s.m.Explain(ks("y")[0]), "\n"), "worker v cannot reach worker u; the scheduler relays")

			end(s)
			s.expectBrokenLinks(0)
		})
	}
}

func TestBrokenLinks_BusyOrSilentHolder(t *testing.T) {
	s := failedFetch(t, "v")
	for range 100 {
		s.keepFetching(150*time.Millisecond, "u", "v")
		s.askWhoHas("v", "x")
	}
	s.expectBrokenLinks(0)

	s = failedFetch(t, "v")
	s.keepFetching(6*time.Second, "v")
	s.expectBrokenLinks(0)
}

func TestRerouting_MoveTask(t *testing.T) {
	s := failedFetch(t, "v", "w")
	s.join("w")
	s.keepFetching(6*time.Second, "u", "v")
	s.askWhoHas("v", "x")
	s.wait(0)
	s.yields("v", "y", "waiting")
	s.said("w: compute y")
}

func TestRerouting_ThirdWorker(t *testing.T) {
	s := failedFetch(t, "v")
	s.join("w")
	s.keepFetching(6*time.Second, "u", "v", "w")
	s.askWhoHas("v", "x")
	s.expect("v: who has x=[v]", "w: fetch x=[u]")

	s.replica("w", "x")
	s.runManager()
	s.askWhoHas("v", "x")
	s.expect("v: who has x=[w]")
}

func TestRerouting_AfterFirstTimeout(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.data("x", "u", 10)
	s.submit("y", on("y<-x", "v"))
	s.keepFetching(0, "u", "v", "w")
	s.keepFetching(30*time.Second, "u", "v", "w")
	s.expectBrokenLinks(0) // it may be a slow transfer

	s.skip()
	s.askWhoHas("v", "x")
	s.expect("v: who has x=[v]", "w: fetch x=[u]")

	s.replica("w", "x")
	s.askWhoHas("v", "x")
	s.expectBrokenLinks(1) // the wait does not count against w too

	s.data("z", "v", 10)
	s.skip()
	s.askWhoHas("u", "z")
	s.expect("u: who has z=[u]", "w: fetch z=[v]")
}

func TestRerouting_NoneUntilHealed(t *testing.T) {
	s := failedFetch(t, "v")
	s.keepFetching(0, "u", "v")
	s.keepFetching(4*time.Second, "u", "v")
	if !s.m.WaitsForTransfers() {
		t.Error("the time left is estimated for stalled work")
	}

	s.keepFetching(2*time.Second, "u", "v")
	s.expectBrokenLinks(0) // its retry may be a slow transfer
	s.askWhoHas("v", "x")
	s.expect("v: who has x=[u]")
	s.expectBrokenLinks(1)

	s.replica("v", "x")
	s.expectBrokenLinks(0)
}

func TestBrokenLinks_CountedBetweenTicks(t *testing.T) {
	s := failedFetch(t, "v")
	s.do(LinkReport{From: "v", To: "u"})
	s.expectBrokenLinks(1)

	s.do(LinkReport{From: "v", To: "u", Healed: true})
	if _, others := s.m.BrokenLinks(0); others != 0 {
		t.Errorf("%d links are still counted", others)
	}
}

func TestSlowShuffle_NamesWorker(t *testing.T) {
	s := newScript(t, noFailFast)
	s.join("w")
	s.submit("out1 out2", shuffleTasks...)
	s.startShuffle("s", "in1")

	for want, elapsed := range []float64{59, 61} {
		s.do(Heartbeat{Address: "w", Executing: []KeyDuration{{Key: wire.StrKey("in1"), Seconds: elapsed}}})
		if got := s.m.SlowShuffle(); len(got) != want {
			t.Fatalf("after %v seconds: %v", elapsed, got)
		}
	}
	s.contains(s.m.SlowShuffle()[0].Text, "worker w has spent over a minute on one input of shuffle s")
}
