package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// joinMany adds the workers w0 to w(n-1). It turns off validation, which visits all workers after each event.
func (s *script) joinMany(n int) {
	s.t.Helper()
	s.m.config.Validate = false

	for i := range n {
		s.join(fmt.Sprint("w", i))
	}
	s.skip()
}

func (s *script) countSaid(text string) (n int) {
	for _, line := range s.lines {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

func TestRemoveWorker_LargeClusterTellsOnlyFetchers(t *testing.T) {
	s := newScript(t)
	s.joinMany(2 * maxNotifiedWorkers)
	s.scatter("c", "w0", "x")

	for _, w := range []string{"w1", "w2"} {
		s.do(RequestRefreshWhoHas{Worker: w, RequestRefreshWhoHas: &wire.RequestRefreshWhoHas{Keys: ks("x")}})
	}
	s.replica("w2", "x")
	s.do(ReleaseWorkerData{Worker: "w0", ReleaseWorkerData: &wire.ReleaseWorkerData{Key: wire.StrKey("x")}})
	s.skip()

	s.lose("w3")
	s.expect()

	s.lose("w0")
	s.expect("w1: gone w0")
}

func TestRemoveWorker_LargeClusterTellsShuffleParticipants(t *testing.T) {
	const participants = 3 * maxShuffleDepartures

	s := newScript(t)
	s.joinMany(2 * maxNotifiedWorkers)
	s.submit("shuffle-barrier-s", "shuffle-barrier-s")

	start := StartShuffle{ID: "s", RunID: 1}
	for i := range participants {
		start.OutputWorkers = append(start.OutputWorkers, fmt.Sprint("w", i))
	}
	s.do(start)

	for i, address := range start.OutputWorkers {
		want := 0
		if i < maxShuffleDepartures {
			want = participants - i - 1
		}

		s.skip()
		s.lose(address)
		if got := s.countSaid(": gone "); got != want {
			t.Fatalf("removal %d was reported to %d workers, want %d", i, got, want)
		}
	}
}

// Idle workers in a cluster of this size are silent for longer than unresponsiveAfter.
func TestRetire_ManyWorkersInBoundedSteps(t *testing.T) {
	const workers, retiring = 2000, 1000

	s := newScript(t)
	s.joinMany(workers)

	var group OperationGroup
	for i := range retiring {
		address := fmt.Sprint("w", i)
		s.scatter("c", address, fmt.Sprint("x", i))
		group = append(group, Retire{ID: int64(i + 1), Address: address, Timeout: time.Minute})
	}
	for i := range workers {
		s.do(Heartbeat{Address: fmt.Sprint("w", i)})
	}
	s.now = s.now.Add(unresponsiveAfter + time.Second)

	if w := s.m.workers.list[workers-1]; s.m.replicas.isUnreliable(w) {
		t.Errorf("%s is unreliable, although it has missed no heartbeat", w.address)
	}

	fetches := map[string]wire.Key{}
	for e := Event(group); e != nil; {
		s.m.Apply(s.now, e)
		out := s.m.Drain()
		if n := len(out.WorkerMessages); n > retiring {
			t.Fatalf("one event sent %d messages", n)
		}

		for _, m := range out.WorkerMessages {
			if acquire, ok := m.Msg.(*wire.AcquireReplicas); ok {
				fetches[m.Address] = acquire.WhoHas[0].Key
			}
		}

		e = nil
		if out.OperationsDeferred {
			e = ContinueOperations{}
		}
	}

	for address, k := range fetches {
		if !s.m.workers.byAddress[address].acceptsTasks() {
			t.Fatalf("%v was copied to %s, which is retiring", k, address)
		}
		s.replica(address, k.String())
	}
	if got := strings.Count(s.done(), OperationOK); got != retiring {
		t.Errorf("%d workers retired, want %d", got, retiring)
	}
	s.m.validate()
	s.do(Tick{}) // reports violated invariants
}
