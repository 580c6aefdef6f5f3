package machine

import (
	"math"

	"github.com/gdask/gdask/sdk/helper/field"
)

// Counts is a number of workers and the number of threads in each.
type Counts struct {
	Workers int
	Threads int
}

// WorkersFor applies Dask's rule for dividing cores into workers and threads. The workers
// and threads arguments are the user's settings, or 0 if unset; processes is true if each
// worker runs in its own process.
//
// If neither is set, the number of processes is about equal to the number of threads per
// process; without processes, a single worker gets all cores. If only one is set, the
// other is chosen to use all cores.
func WorkersFor(cores, workers, threads int, processes bool) (Counts, error) {
	if workers < 0 || threads < 0 {
		return Counts{}, field.Errorf("%s (%d) and %s (%d) must not be negative; use 0 to derive them from the number of cores",
			field.Name("Workers"), workers, field.Name("Threads"), threads)
	}

	cores = max(cores, 1)

	switch {
	case workers > 0 && threads > 0:
		return Counts{Workers: workers, Threads: threads}, nil
	case workers > 0:
		return Counts{Workers: workers, Threads: ceilDiv(cores, workers)}, nil
	case threads > 0 && processes:
		return Counts{Workers: max(1, cores/threads), Threads: threads}, nil
	case threads > 0:
		return Counts{Workers: 1, Threads: threads}, nil
	case processes:
		return splitCores(cores), nil
	}

	return Counts{Workers: 1, Threads: cores}, nil
}

func ceilDiv(a, b int) int { return (a + b - 1) / b }

// splitCores divides n cores among workers. Up to 4 cores, each gets a single-threaded
// worker. Above that, the number of workers is the smallest divisor of n that is at least
// its square root.
func splitCores(n int) Counts {
	if n <= 4 {
		return Counts{Workers: n, Threads: 1}
	}

	workers := int(math.Ceil(math.Sqrt(float64(n))))
	for n%workers != 0 {
		workers++
	}
	return Counts{Workers: workers, Threads: n / workers}
}
