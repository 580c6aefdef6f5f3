package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// spread plays workers that fetch x from the first holder that they are told of. A worker named "h3.1" is on host "h3".
type spread struct {
	*script
	workers  []string
	fetching [][2]string    // recipient and sender, oldest first
	sent     map[string]int // copies that each host sent to others
	crossed  int
}

func hostOfWorker(address string) string {
	host, _, _ := strings.Cut(address, ".")
	return host
}

func newSpread(t *testing.T, hosts, workersPerHost int, size int64) *spread {
	s := &spread{sent: map[string]int{}}
	s.script = newScript(t, func(c *Config) {
		c.WorkStealing = false
		c.Validate = hosts < 100
	})

	for i := range hosts * workersPerHost {
		address := fmt.Sprintf("h%d.%d", i/workersPerHost, i%workersPerHost)
		s.workers = append(s.workers, address)
		s.do(AddWorker{Address: address, Host: hostOfWorker(address), NThreads: 1, Status: "running"})
	}

	s.data("x", "h0.0", size)
	s.skip()
	return s
}

// useEverywhere submits a task that needs x for each worker.
func (s *spread) useEverywhere() {
	for _, w := range s.workers[1:] {
		s.submit("y"+w, on("y"+w+"<-x", w))
		s.start(w, s.run(w, "y"+w).WhoHas[0].Addresses[0])
	}
}

func (s *spread) start(w, sender string) {
	if sender != w {
		s.fetching = append(s.fetching, [2]string{w, sender})
	}
}

// finishAll completes the transfers, and those that they lead to.
func (s *spread) finishAll() {
	for {
		for _, line := range s.lines {
			if message, holders, ok := strings.Cut(strings.TrimSuffix(line, "]"), " x=["); ok {
				w, _, _ := strings.Cut(message, ":")
				s.start(w, strings.Fields(holders)[0])
			}
		}
		s.skip()

		if len(s.fetching) == 0 {
			return
		}

		w := s.fetching[0][0]
		sender := hostOfWorker(s.fetching[0][1])
		s.fetching = s.fetching[1:]
		if sender != hostOfWorker(w) {
			s.sent[sender]++
			s.crossed++
		}
		s.replica(w, "x")
	}
}

// beat lets time pass while all workers but the silent ones report a transfer.
func (s *spread) beat(d time.Duration, silent ...string) {
	s.now = s.now.Add(d)
	for _, w := range s.workers {
		if !slices.Contains(silent, w) {
			s.do(Heartbeat{Address: w, Metrics: wire.Metrics{Transfer: wire.Transfer{InCount: 1, InBytes: 1e9}}})
		}
	}
	s.wait(0)
}

func TestDistribution_FewCopiesFromEachHost(t *testing.T) {
	for name, begin := range map[string]func(*spread){
		"tasks":     (*spread).useEverywhere,
		"replicate": func(s *spread) { s.do(Replicate{ID: 1, Keys: ks("x"), Timeout: time.Minute}) },
	} {
		for _, shape := range [][2]int{{31, 1}, {8, 4}, {1000, 1}} {
			t.Run(fmt.Sprint(name, shape), func(t *testing.T) {
				s := newSpread(t, shape[0], shape[1], 1e7)
				begin(s)
				s.finishAll()

				if got := len(s.m.WhoHas(ks("x"))[0].Addresses); got != len(s.workers) || s.crossed != shape[0]-1 {
					t.Errorf("%d replicas, of which %d crossed the network", got, s.crossed)
				}
				for host, copies := range s.sent {
					if copies > fanOut {
						t.Errorf("%s sent %d copies", host, copies)
					}
				}
			})
		}
	}
}

func TestDistribution_ValueThatIsNeededAgain(t *testing.T) {
	s := newSpread(t, 31, 1, 1e7)
	for use := range 4 {
		s.useEverywhere()
		s.finishAll()
		if most := slices.Max(slices.Collect(maps.Values(s.sent))); len(s.sent) != 10 || most != fanOut {
			t.Fatalf("in use %d, the copies came from %v", use, s.sent)
		}

		clear(s.sent)
		for _, w := range s.workers[1:] {
			s.finish(w, "y"+w)
			s.release("y" + w)
			s.do(ReleaseWorkerData{Worker: w, ReleaseWorkerData: &wire.ReleaseWorkerData{Key: wire.StrKey("x")}})
		}
		s.skip()
	}
}

func TestDistribution_SmallValuesDoNotWait(t *testing.T) {
	s := newSpread(t, 10, 1, minDistributedBytes-1)
	s.useEverywhere()
	if len(s.fetching) != 9 {
		t.Errorf("transfers: %v", s.fetching)
	}
}

func TestDistribution_WaitingIsNoFault(t *testing.T) {
	s := newSpread(t, 6, 1, 1e9)
	s.useEverywhere()
	s.skip()

	for range 100 { // a slow sender keeps its recipients
		s.beat(time.Second)
		s.askWhoHas("h5.0", "x")
		s.expect("h5.0: who has x=[h5.0]")
	}
	s.expectBrokenLinks(0)
}

func TestDistribution_RecipientFails(t *testing.T) {
	for name, fail := range map[string]func(*spread){
		"silent": func(s *spread) { s.beat(unresponsiveAfter+time.Second, "h1.0") },
		"left": func(s *spread) {
			s.leave("h1.0")
			s.wait(0)
		},
		"no longer needs it": func(s *spread) {
			s.release("yh1.0")
			s.wait(0)
		},
		"does not start": func(s *spread) {
			s.beat(fetchStartTimeout)
			s.do(Heartbeat{Address: "h1.0"})
			s.wait(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSpread(t, 6, 1, 1e7)
			s.useEverywhere()
			fail(s)
			s.said("h4.0: who has x=[h0.0]")
		})
	}
}

func TestDistribution_SenderFails(t *testing.T) {
	s := newSpread(t, 7, 1, 1e7)
	s.useEverywhere()
	s.skip()
	s.replica("h1.0", "x")
	s.expect("h4.0: who has x=[h1.0]", "h5.0: who has x=[h1.0]", "h6.0: who has x=[h1.0]")

	s.askWhoHas("h4.0", "x") // this may have crossed the message above
	s.askWhoHas("h4.0", "x")
	s.expect("h4.0: who has x=[h1.0]", "h4.0: who has x=[h0.0]")
	s.replica("h4.0", "x")

	s.do(MissingData{Worker: "h1.0", Keys: ks("x")}) // it may still be sending
	s.skip()
	s.beat(unresponsiveAfter+time.Second, "h1.0")
	s.expect("h5.0: who has x=[h4.0 h0.0]", "h6.0: who has x=[h4.0 h0.0]")
}

func TestReferenceSet_IndexFollowsRemovals(t *testing.T) {
	workers := make([]worker, 4*maxScannedReferences)
	var l referenceSet[*worker]
	for i := range workers {
		l.add(&workers[i], i)
	}

	removed := map[int]bool{}
	for step := range workers {
		i := step * 63 % len(workers)
		l.remove(l.find(&workers[i]))
		removed[i] = true

		for j := range workers {
			found := l.find(&workers[j])
			if (found == nil) != removed[j] || (found != nil && int(found.index) != j) {
				t.Fatalf("after removing %d: found %v for %d", i, found, j)
			}
		}
	}
}
