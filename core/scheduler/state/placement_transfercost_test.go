package state

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// mapOverlap returns the graph of a stencil over a square grid of blocks: each block is joined with
// slices of its neighbors, and the results are reduced by row.
func mapOverlap(size int) workload {
	var w workload
	add := func(prefix string, dependencies ...int) int {
		w.dependencies = append(w.dependencies, dependencies)
		w.prefixes = append(w.prefixes, prefix)
		return len(w.dependencies) - 1
	}

	blocks := map[[2]int]int{}
	block := func(row, column int) int {
		if _, ok := blocks[[2]int{row, column}]; !ok {
			blocks[[2]int{row, column}] = add("block")
		}
		return blocks[[2]int{row, column}]
	}

	for row := range size {
		var results []int
		for column := range size {
			parts := []int{block(row, column)}
			for i := max(0, row-1); i < min(row+2, size); i++ {
				for j := max(0, column-1); j < min(column+2, size); j++ {
					if i != row || j != column {
						parts = append(parts, add("slice", block(i, j)))
					}
				}
			}
			results = append(results, add("apply", add("joined", parts...)))
		}
		w.wanted = append(w.wanted, add("sum", results...))
	}
	return w
}

func TestLocality_StencilMovesOnlyBorders(t *testing.T) {
	const size = 12

	for _, blockBytes := range []int64{720e3, 8e6} {
		for _, hosts := range []int{2, 4, 8} {
			for _, preempted := range []float64{0, 0.1} {
				t.Run(fmt.Sprint("bytes=", blockBytes, " hosts=", hosts, " preempted=", preempted), func(t *testing.T) {
					r := newClusterRun(t, mapOverlap(size), 0, 0)
					for i := range hosts {
						r.join(AddWorker{Address: fmt.Sprint("w", i), Host: fmt.Sprint("h", i), NThreads: 1})
					}

					random := rand.New(rand.NewPCG(1, 2))
					busy := 0.0
					r.secondsOf = func(k wire.Key) float64 {
						passes := map[string]float64{"block": 3, "joined": 1, "apply": 5}[k.Prefix()]
						seconds := 2e-4 + passes*float64(blockBytes)/1e9
						if random.Float64() < preempted {
							seconds += 0.1 * random.Float64()
						}

						busy += seconds
						return seconds
					}

					r.nbytesOf = func(k wire.Key) int64 {
						if k.Prefix() == "block" || k.Prefix() == "joined" {
							return blockBytes
						}
						return blockBytes / 500
					}

					took := r.run().Seconds()
					if share := float64(r.fetchedBytes) / float64(size*size*blockBytes); share > 0.05 {
						t.Errorf("%.0f%% of the array moved", 100*share)
					}
					if ideal := busy / float64(hosts); took > 1.3*ideal+0.3 {
						t.Errorf("took %.2f s, and %.2f s if all workers were busy", took, ideal)
					}
				})
			}
		}
	}
}

func TestLocality_OneHostCopiesOnlyForLongTasks(t *testing.T) {
	for duration, want := range map[time.Duration]string{time.Millisecond: "a1", time.Minute: "a2"} {
		s := twoHosts(t, "a2")
		s.submit("slice-0", "slice-0")
		s.timed("a2", "slice-0", duration)

		s.submit("slice-1", "slice-1<-in")
		s.run(want, "slice-1")
	}
}

// A step that nothing is known about must not wait in the queue, where later steps would pass it.
func TestLocality_OneHostQueuesOnlyLoads(t *testing.T) {
	s := newScript(t)
	s.join("u", "v")

	definitions := []any{"load-0"}
	var parts []string
	for i := range 4 * maxWaitingAtInputs {
		definitions = append(definitions, fmt.Sprintf("slice-%d<-load-0", i))
		parts = append(parts, fmt.Sprint("slice-", i))
	}
	for i := 1; i < 20; i++ {
		definitions = append(definitions, fmt.Sprint("load-", i))
		parts = append(parts, fmt.Sprint("load-", i))
	}
	s.submit("sum", append(definitions, "sum<-"+strings.Join(parts, ","))...)

	holder := s.where("load-0")
	s.finish(holder, "load-0", 8e6)
	for i := range 4 * maxWaitingAtInputs {
		s.run(holder, fmt.Sprint("slice-", i))
	}
}

// Each worker that runs ahead has its own border of blocks that wait for their neighbors.
func TestLocality_OneHostKeepsStencilTogether(t *testing.T) {
	const size, blockBytes = 12, 8e6

	r := newClusterRun(t, mapOverlap(size), 0, 0)
	for i := range 2 {
		r.join(AddWorker{Address: fmt.Sprint("w", i), Host: "h", NThreads: 1, MemoryLimit: 16e9})
	}

	r.seconds = 0.01
	r.nbytesOf = func(k wire.Key) int64 {
		if k.Prefix() == "block" || k.Prefix() == "joined" {
			return blockBytes
		}
		return blockBytes / 500
	}

	var peak int64
	r.finished = func(wire.Key) { peak = max(peak, r.m.workers.list[0].nbytes+r.m.workers.list[1].nbytes) }
	r.run()

	if blocks := peak / blockBytes; blocks > 2*size {
		t.Errorf("the workers held %d blocks at a time, and a row has %d", blocks, size)
	}
}

// twoHosts returns a cluster in which a1 holds a large input and is busy, and the others are idle.
func twoHosts(t *testing.T, others ...string) *script {
	t.Helper()

	s := newScript(t)
	for _, name := range append([]string{"a1"}, others...) {
		s.do(AddWorker{Address: name, Host: name[:1], NThreads: 1, Status: statusRunning})
	}

	s.data("in", "a1", 5e6)
	s.submit("busy", onWorker("busy", "a1"))
	return s
}

func TestLocality_PrefersIdleWorkerOnSameHost(t *testing.T) {
	names := []string{"a2"}
	for i := range 50 {
		names = append(names, fmt.Sprint("b", i))
	}

	for _, definitions := range [][]any{{"x<-in"}, {"y<-in", "x<-y"}} {
		s := twoHosts(t, names...)
		s.submit("x", definitions...)
		if s.load("a2") != 1 {
			t.Errorf("%v: the other worker on the input's host has %v", definitions, s.m.Processing("a2"))
		}
	}
}

func TestLocality_WaitIsLimited(t *testing.T) {
	s := twoHosts(t, "b1")
	s.submit("x", "y<-in", "x<-y")
	if got := s.where("y"); got != "a1" {
		t.Fatalf("y is on %q", got)
	}

	s.skip()
	s.wait(tickInterval * 2)
	s.expect("a1: give up y")

	s.yields("a1", "y", "ready")
	if got := s.where("y"); got != "b1" {
		t.Errorf("y is on %q", got)
	}
}
