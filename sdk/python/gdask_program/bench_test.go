//go:build python

package gdaskprogram_test

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/gdask"
)

var (
	touch = gdask.FuncOf[float64](onCluster, "touch")

	countUp = gdask.Func[[]float64]("countUp", func(n int) []float64 {
		x := make([]float64, n)
		for i := range x {
			x[i] = float64(i)
		}
		return x
	})
)

// BenchmarkArrays measures passing 100 MB to a Python function that reads every page. The
// producer is either a Python function on another worker or a Go function on the same
// worker.
func BenchmarkArrays(b *testing.B) {
	const length = 100_000_000 / 8
	ctx, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
	defer cancel()
	c, err := gdask.NewClient(ctx, cluster.LocalOptions{Workers: 2, Threads: 1, Scheduler: scheduler.Options{DashboardAddress: "none"}})
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	pids, err := gdask.Run(ctx, c, process, gdask.RunOptions{}, 0)
	if err != nil {
		b.Fatal(err)
	}
	workers := slices.Sorted(maps.Keys(pids))
	on := func(i int) gdask.Options { return gdask.Options{Impure: true, Workers: workers[i : i+1]} }
	for name, start := range map[string]func() *gdask.Future[[]float64]{
		"from=Python": func() *gdask.Future[[]float64] { return ramp.With(on(0)).Submit(c, length) },
		"from=Go":     func() *gdask.Future[[]float64] { return countUp.With(on(1)).Submit(c, length) },
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(8 * length)
			for range b.N {
				b.StopTimer()
				made := start()
				if err := made.Exception(ctx); err != nil {
					b.Fatal(err)
				}
				b.StartTimer()
				read := touch.With(on(1)).Submit(c, made)
				if _, err := read.Result(ctx); err != nil {
					b.Fatal(err)
				}
				gdask.Release(made)
				gdask.Release(read)
			}
		})
	}
}
