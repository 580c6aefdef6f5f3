package state

import (
	"fmt"
	"math"
	"testing"
)

// treeOf returns a tree reduction with the given number of leaves and fan-in. Tasks are
// in Dask's order: each comes as soon as possible after its inputs.
func treeOf(leaves, fanIn int) workload {
	w := workload{nbytes: 1000}
	var add func(leaves int) int
	add = func(leaves int) int {
		var inputs []int
		for i := 0; leaves > 1 && i < fanIn; i++ {
			inputs = append(inputs, add(leaves/fanIn))
		}
		w.dependencies = append(w.dependencies, inputs)
		return len(w.dependencies) - 1
	}

	w.wanted = []int{add(leaves)}
	return w
}

// stencil returns a one-dimensional stencil: a row of blocks, each with a task that also
// depends on the two adjacent blocks.
func stencil(blocks int) workload {
	w := workload{nbytes: 1000}
	block := make([]int, blocks)
	for i := range blocks + 1 {
		if i < blocks {
			block[i] = len(w.dependencies)
			w.dependencies = append(w.dependencies, nil)
		}
		if i > 0 {
			w.wanted = append(w.wanted, len(w.dependencies))
			w.dependencies = append(w.dependencies, block[max(0, i-2):min(i+1, blocks)])
		}
	}
	return w
}

// overlappingBlocks returns a square grid of blocks. For each block, a task combines
// slices of it and of all surrounding blocks, and the results are summed.
func overlappingBlocks(size int) workload {
	w := workload{nbytes: 1000}
	add := func(dependencies ...int) int {
		w.dependencies = append(w.dependencies, dependencies)
		return len(w.dependencies) - 1
	}

	blocks := make([]int, 0, size*size)
	sums := make([]int, size)
	join := func(row int) {
		var joined []int
		for column := range size {
			var parts []int
			for i := max(0, row-1); i < min(row+2, size); i++ {
				for j := max(0, column-1); j < min(column+2, size); j++ {
					parts = append(parts, add(blocks[i*size+j]))
				}
			}
			joined = append(joined, add(parts...))
		}
		sums[row] = add(joined...)
	}

	for row := range size {
		for range size {
			blocks = append(blocks, add())
		}
		if row > 0 {
			join(row - 1)
		}
	}

	join(size - 1)
	w.wanted = []int{add(sums...)}
	return w
}

// matrixProduct returns the product of two square block matrices.
func matrixProduct(size int) workload {
	w := workload{nbytes: 1000}
	blocks := map[[3]int]int{}
	block := func(matrix, row, column int) int {
		k := [3]int{matrix, row, column}
		if _, ok := blocks[k]; !ok {
			blocks[k] = len(w.dependencies)
			w.dependencies = append(w.dependencies, nil)
		}
		return blocks[k]
	}

	for row := range size {
		for column := range size {
			var products []int
			for i := range size {
				inputs := []int{block(0, row, i), block(1, i, column)}
				products = append(products, len(w.dependencies))
				w.dependencies = append(w.dependencies, inputs)
			}

			w.wanted = append(w.wanted, len(w.dependencies))
			w.dependencies = append(w.dependencies, products)
		}
	}

	return w
}

// With unlimited slots, workers must not hold many results in memory while waiting for
// each other, and must not be given work on the basis of merely assumed durations.
func TestNeighbors_SharedInputsUnlimitedSlots(t *testing.T) {
	for _, c := range []struct {
		name                     string
		workload                 workload
		maxTransfers, maxResults int
	}{
		{"overlapping blocks", overlappingBlocks(40), 3500, 700},
		{"matrix product", matrixProduct(16), 5500, 500},
	} {
		for _, seconds := range []float64{1e-4, 1e-2} {
			for _, workers := range []int{2, 8} {
				t.Run(fmt.Sprint(c.name, " seconds=", seconds, " workers=", workers), func(t *testing.T) {
					c.workload.seconds = seconds
					r := newClusterRun(t, c.workload, workers, 1, func(c *Config) { c.WorkerSaturation = math.Inf(1) })
					took := r.run().Seconds()
					ideal := seconds * float64(len(c.workload.dependencies)) / float64(workers)
					if took > 1.15*ideal {
						t.Errorf("took %.3f s, and %.3f s if all workers were busy", took, ideal)
					}
					if r.transfers > c.maxTransfers || r.maxResults > c.maxResults {
						t.Errorf("%d values were fetched, want at most %d, and a worker had %d results at a time, want at most %d",
							r.transfers, c.maxTransfers, r.maxResults, c.maxResults)
					}
				})
			}
		}
	}
}

func TestNeighbors_Colocated(t *testing.T) {
	for _, c := range []struct {
		name         string
		workload     workload
		maxTransfers int // per worker
	}{
		{"tree", treeOf(4096, 8), 25},
		{"binary tree", treeOf(2048, 2), 25},
		{"stencil", stencil(1000), 50},
	} {
		for _, saturation := range []float64{1.1, math.Inf(1)} {
			for _, seconds := range []float64{1e-4, 1e-2} {
				for _, workers := range []int{2, 8} {
					t.Run(fmt.Sprint(c.name, " saturation=", saturation, " seconds=", seconds, " workers=", workers), func(t *testing.T) {
						c.workload.seconds = seconds
						r := newClusterRun(t, c.workload, workers, 1, func(c *Config) { c.WorkerSaturation = saturation })
						took := r.run().Seconds()
						if r.transfers > c.maxTransfers*workers {
							t.Errorf("%d values were fetched, want at most %d", r.transfers, c.maxTransfers*workers)
						}
						if r.steals > 0 {
							t.Errorf("%d tasks were stolen from workers that have their inputs", r.steals)
						}
						if ideal := seconds * float64(len(c.workload.dependencies)) / float64(workers); took > 1.3*ideal {
							t.Errorf("took %.3f s, and %.3f s if all workers were busy", took, ideal)
						}
						if c.workload.wanted[0] == len(c.workload.dependencies)-1 && r.maxResults > 60 {
							t.Errorf("a worker had %d results at a time", r.maxResults)
						}
					})
				}
			}
		}
	}
}

// With unlimited slots, all tasks are assigned up front, in equal shares per thread.
func TestNeighbors_EvenShares(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkerSaturation = math.Inf(1) })
	s.do(AddWorker{Address: "big", NThreads: 3, Status: "running"})
	s.do(AddWorker{Address: "small", NThreads: 1, Status: "running"})

	s.submit("x", "a", "b", "c", "d", "e", "f", "g", "h", "x<-a,b,c,d,e,f,g,h")
	if big, small := s.load("big"), s.load("small"); big != 6 || small != 2 {
		t.Errorf("the worker with three threads has %d tasks and the one with one thread %d", big, small)
	}
	if a, b := s.where("a"), s.where("b"); a != b {
		t.Errorf("a runs on %s and b on %s", a, b)
	}
}

func TestNeighbors_StoppedWorkerLosesClaim(t *testing.T) {
	for name, stop := range map[string]func(s *script){
		"paused": func(s *script) { s.status("v", "paused") },
		"gone":   func(s *script) { s.leave("v") },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			s.join("v", "w")

			s.submit("x", "a", "b", "c", "d", "e", "f", "x<-a,b,c,d,e,f")
			if s.where("a") != "v" || s.where("d") != "w" {
				t.Fatalf("a runs on %s and d on %s", s.where("a"), s.where("d"))
			}

			stop(s)
			s.join("u")
			if s.where("a") != "u" && s.where("b") != "u" { // the paused worker keeps task a
				t.Errorf("a runs on %q, and b on %q", s.where("a"), s.where("b"))
			}
		})
	}
}

// An idle worker does not sit out just because other workers have claimed the remaining tasks.
func TestNeighbors_IdleWorkerTakesClaim(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")
	s.submit("x", "a", "b", "c", "d", "x<-a,b,c,d")
	s.finish("w", "c")
	s.finish("w", "d")
	if got := s.where("b"); got != "w" {
		t.Errorf("b runs on %q, and w has nothing to do", got)
	}
}

// A task with an unshared input goes to the busy worker that holds it instead of one that
// would have to fetch it, but not ahead of higher-priority tasks.
func TestNeighbors_WaitNearInputs(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")
	s.submit("y z p q r", "a", "b", "p", "y<-a", "q", "r", "z<-b")

	s.finish("w", "b")
	if s.where("p") != "w" || s.where("z") != "w" {
		t.Errorf("p runs on %q and z on %q", s.where("p"), s.where("z"))
	}
	if got := s.m.Processing("w"); len(got) != 2 {
		t.Errorf("w has %v", got)
	}
}

// A worker that holds the input of a ready dependent runs that dependent before producing
// more results.
func TestNeighbors_DependentsBeforeOtherClaims(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")

	s.submit("x1 x2 x3 x4", "a", "x1<-a", "b", "x2<-b", "c", "x3<-c", "d", "x4<-d")
	if s.where("a") != "v" || s.where("c") != "w" {
		t.Fatalf("a runs on %q and c on %q", s.where("a"), s.where("c"))
	}

	s.finish("w", "c")
	if s.where("x3") != "w" || s.load("w") != 1 {
		t.Errorf("x3 runs on %q, and w has %v", s.where("x3"), s.m.Processing("w"))
	}
}

func TestWaitingAtInputs_UrgentTaskIsNotQueued(t *testing.T) {
	s := newScript(t)
	s.join("u")
	s.data("in", "u", 10)

	definitions := []any{"first<-in", "second<-first", "third<-first"}
	wanted := "second third"
	for i := range 2 * maxWaitingAtInputs {
		s.data(fmt.Sprint("in-", i), "u", 10)
		definitions = append(definitions, fmt.Sprintf("later-%d<-in-%d", i, i))
		wanted += fmt.Sprint(" later-", i)
	}
	s.join("v")
	s.submit("busy", onWorker("busy", "v"))
	s.submit(wanted, definitions...)

	s.finish("u", "first")
	s.states("second processing", "third processing", "later-15 queued")
}
