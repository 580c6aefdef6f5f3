//go:build unix

package gdask_test

import (
	"bufio"
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/sdk/gdask"
)

type processUsage struct {
	CPU      time.Duration
	LiveHeap uint64 // bytes after the latest garbage collection
}

func ownUsage() processUsage {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	return processUsage{CPU: time.Duration(u.Utime.Nano() + u.Stime.Nano()), LiveHeap: live[0].Value.Uint64()}
}

var workerUsage = gdask.Func[processUsage]("usage", ownUsage)

// compareCPU alternates two ways to compute one checksum, and reports the CPU time of all processes.
func compareCPU(b *testing.B, plain func() int64, onCluster func(context.Context, *gdask.Client) int64) {
	b.Helper()

	ctx, c := benchClient(b, cluster.LocalOptions{Workers: 2, Threads: 1})
	usage := func() processUsage {
		workers, err := gdask.Run(ctx, c, workerUsage, gdask.RunOptions{})
		if err != nil {
			b.Fatal(err)
		}

		sum := ownUsage()
		for _, u := range workers {
			sum.CPU += u.CPU
			sum.LiveHeap += u.LiveHeap
		}
		return sum
	}

	runtime.GC() // TestMain has read the executable

	var plainCPU, clusterCPU time.Duration
	for b.Loop() {
		start := ownUsage()
		want := plain()
		plainCPU += ownUsage().CPU - start.CPU

		start = usage()
		got := onCluster(ctx, c)
		clusterCPU += usage().CPU - start.CPU
		if got != want {
			b.Fatalf("the cluster computed %d, and goroutines %d", got, want)
		}
	}

	b.ReportMetric(plainCPU.Seconds()/float64(b.N), "plain-cpu-s")
	b.ReportMetric(clusterCPU.Seconds()/plainCPU.Seconds(), "x-plain")
	b.ReportMetric(float64(usage().LiveHeap)/(1<<20), "live-MiB")
}

// onTwoGoroutines returns f(0) to f(n-1).
func onTwoGoroutines[R any](n int, f func(int) R) []R {
	results := make([]R, n)
	var wg sync.WaitGroup
	for first := range 2 {
		wg.Go(func() {
			for i := first; i < n; i += 2 {
				results[i] = f(i)
			}
		})
	}
	wg.Wait()
	return results
}

func sumOfParts(xs []int64) (sum int64) {
	for _, x := range xs {
		sum += x
	}
	return sum
}

// digest takes about 7 µs.
func digest(i int) int64 {
	sum := [32]byte{byte(i), byte(i >> 8), byte(i >> 16)}
	for range 80 {
		sum = sha256.Sum256(sum[:])
	}
	return int64(sum[0])
}

var digestTask = gdask.Define("digest", func(_ context.Context, i int) (int64, error) { return digest(i), nil })

func BenchmarkStream(b *testing.B) {
	for _, n := range []int{1e6, 1e7} {
		b.Run(strconv.Itoa(n), func(b *testing.B) {
			compareCPU(b, func() int64 {
				return sumOfParts(onTwoGoroutines(2, func(first int) (sum int64) {
					for i := first; i < n; i += 2 {
						sum += digest(i)
					}
					return sum
				}))
			}, func(ctx context.Context, c *gdask.Client) (sum int64) {
				for x, err := range digestTask.Stream(ctx, c, upTo(n)) {
					if err != nil {
						b.Fatal(err)
					}
					sum += x
				}
				return sum
			})
		})
	}
}

type sale struct {
	Customer int64
	At       time.Time
	Product  string
	Cents    int64
}

func readSales(_ context.Context, part gdask.FilePart) (sales []sale, _ error) {
	for line, err := range part.Lines() {
		if err != nil {
			return nil, err
		}

		fields := strings.Split(line, ",")
		s := sale{Product: fields[2]}
		s.Customer, _ = strconv.ParseInt(fields[0], 10, 64)
		s.At, _ = time.Parse(time.RFC3339, fields[1])
		s.Cents, _ = strconv.ParseInt(fields[3], 10, 64)
		sales = append(sales, s)
	}
	return sales, nil
}

// joinSales adds up the sales of the first table that precede the customer's last row in the second.
func joinSales(_ context.Context, tables gdask.Pair[[]sale, []sale]) (cents int64, _ error) {
	last := map[int64]time.Time{}
	for _, s := range tables.Second {
		last[s.Customer] = s.At
	}
	for _, s := range tables.First {
		if s.At.Before(last[s.Customer]) {
			cents += s.Cents
		}
	}
	return cents, nil
}

var (
	readSalesTask = gdask.Define("read-sales", readSales)
	joinSalesTask = gdask.Define("join-sales", joinSales)
	byCustomer    = gdask.DefineKey("by-customer", func(s sale) int64 { return s.Customer })
)

func writeSales(b *testing.B, size, count int) []gdask.FilePart {
	b.Helper()

	file, err := os.Create(filepath.Join(b.TempDir(), "sales.csv"))
	if err != nil {
		b.Fatal(err)
	}
	defer file.Close()

	w := bufio.NewWriter(file)
	random := rand.New(rand.NewPCG(1, uint64(size)))
	partSize := int64(size/count + 1)
	for size > 0 {
		at := time.Unix(1.7e9+random.Int64N(1e7), 0).UTC().Format(time.RFC3339)
		n, err := fmt.Fprintf(w, "%d,%s,product-%d,%d\n", random.IntN(1e6), at, random.IntN(1e4), random.IntN(1e5))
		if err != nil {
			b.Fatal(err)
		}
		size -= n
	}
	if err := w.Flush(); err != nil {
		b.Fatal(err)
	}

	parts, err := gdask.SplitLines(file.Name(), partSize)
	if err != nil {
		b.Fatal(err)
	}
	return parts
}

func shuffleInProcess(parts []gdask.FilePart, n int) [][]sale {
	pieces := onTwoGoroutines(len(parts), func(i int) [][]sale {
		sales, _ := readSales(context.Background(), parts[i])
		split := make([][]sale, n)
		for _, s := range sales {
			target := int(s.Customer) % n
			split[target] = append(split[target], s)
		}
		return split
	})

	return onTwoGoroutines(n, func(i int) []sale {
		var own [][]sale
		for _, split := range pieces {
			own = append(own, split[i])
		}
		return slices.Concat(own...)
	})
}

func BenchmarkShuffle(b *testing.B) {
	for _, n := range []int{16, 160} {
		b.Run(strconv.Itoa(n), func(b *testing.B) { benchmarkShuffle(b, n) })
	}
}

// benchmarkShuffle joins two tables, each of which has as many parts as partitions.
func benchmarkShuffle(b *testing.B, partitions int) {
	b.Helper()
	first, second := writeSales(b, 160e6, partitions), writeSales(b, 40e6, partitions)

	compareCPU(b, func() int64 {
		left, right := shuffleInProcess(first, partitions), shuffleInProcess(second, partitions)
		return sumOfParts(onTwoGoroutines(partitions, func(i int) int64 {
			cents, _ := joinSales(b.Context(), gdask.Pair[[]sale, []sale]{First: left[i], Second: right[i]})
			return cents
		}))
	}, func(ctx context.Context, c *gdask.Client) int64 {
		shuffle := func(parts []gdask.FilePart) []*gdask.Future[[]sale] {
			tables := readSalesTask.Map(ctx, c, parts)
			defer gdask.Release(tables...)
			return gdask.Shuffle(ctx, c, byCustomer, tables, partitions)
		}

		left, right := shuffle(first), shuffle(second)
		var joined []*gdask.Future[int64]
		for i := range partitions {
			joined = append(joined, gdask.AfterBoth(ctx, c, joinSalesTask, left[i], right[i]))
			gdask.Release(left[i], right[i])
		}

		sums, err := gdask.Gather(ctx, joined)
		if err != nil {
			b.Fatal(err)
		}
		return sumOfParts(sums)
	})
}

type labeledPoint struct {
	ID          int
	Coordinates []float64
}

func makePoints(_ context.Context, part int) ([]labeledPoint, error) {
	random := rand.New(rand.NewPCG(2, uint64(part)))
	points := make([]labeledPoint, 50_000)
	for i := range points {
		points[i] = labeledPoint{ID: i, Coordinates: []float64{random.Float64(), random.Float64(), random.Float64(), random.Float64()}}
	}
	return points, nil
}

// assignPoints is the costly half of a step of k-means. It adds up the indexes of the nearest centers.
func assignPoints(_ context.Context, in gdask.Pair[[]labeledPoint, []labeledPoint]) (sum int64, _ error) {
	for _, p := range in.First {
		nearest, least := 0, math.Inf(1)
		for i, center := range in.Second {
			distance := 0.0
			for d, x := range p.Coordinates {
				distance += (x - center.Coordinates[d]) * (x - center.Coordinates[d])
			}
			if distance < least {
				nearest = i
				least = distance
			}
		}
		sum += int64(nearest)
	}
	return sum, nil
}

var (
	makePointsTask   = gdask.Define("make-points", makePoints)
	assignPointsTask = gdask.Define("assign-points", assignPoints)
)

func BenchmarkKMeans(b *testing.B) {
	const parts, steps, clusters = 8, 40, 8
	candidates, _ := makePoints(b.Context(), parts)
	centers := func(step int) []labeledPoint { return candidates[step*clusters:][:clusters] }

	compareCPU(b, func() (sum int64) {
		points := onTwoGoroutines(parts, func(i int) []labeledPoint {
			part, _ := makePoints(b.Context(), i)
			return part
		})
		for step := range steps {
			sum += sumOfParts(onTwoGoroutines(parts, func(i int) int64 {
				n, _ := assignPoints(b.Context(), gdask.Pair[[]labeledPoint, []labeledPoint]{First: points[i], Second: centers(step)})
				return n
			}))
		}
		return sum
	}, func(ctx context.Context, c *gdask.Client) (sum int64) {
		points := makePointsTask.Map(ctx, c, sequence(parts))
		defer gdask.Release(points...)
		for step := range steps {
			var assigned []*gdask.Future[int64]
			for _, part := range points {
				assigned = append(assigned, gdask.AfterWith(ctx, c, assignPointsTask, part, centers(step)))
			}
			sums, err := gdask.Gather(ctx, assigned)
			if err != nil {
				b.Fatal(err)
			}
			sum += sumOfParts(sums)
		}
		return sum
	})
}
