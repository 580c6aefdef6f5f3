package bench

import (
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

// Task counts of the workloads.
const (
	latencyTasks = 1000
	chainTasks   = 1000
	treeLeaves   = 1 << 13
	fanWidth     = 10_000
	largeSize    = 1_000_000 // noop runs only once at this size or above
)

// startup measures how long a cluster takes to start and to shut down.
func (r *benchmark) startup() error {
	metrics := []samples{{metric: "start", unit: "ms"}, {metric: "close", unit: "ms"}}
	return r.repeat(r.Repeats, metrics, func() ([]float64, error) {
		start := time.Now()
		if err := r.startCluster(2); err != nil {
			return nil, err
		}

		if err := r.client.WaitForWorkers(r.ctx, 2); err != nil {
			return nil, err
		}

		started := time.Since(start)
		start = time.Now()
		err := r.closeCluster()
		return []float64{microseconds(started) / 1000, microseconds(time.Since(start)) / 1000}, err
	})
}

// noop measures the throughput of no-op tasks.
func (r *benchmark) noop() error {
	for _, n := range r.Sizes {
		times := r.Repeats
		if n >= largeSize {
			times = 1
		}

		err := r.repeat(times, []samples{{metric: "rate", unit: "tasks/s", n: n}}, func() ([]float64, error) {
			d, err := r.timeNoops(noop, n)
			return []float64{rate(n, d)}, err
		})
		if err != nil {
			return err
		}
	}

	return nil
}

// timeNoops returns the time from submitting n calls to f until all have finished.
func (r *benchmark) timeNoops(f *gdask.Function[int], n int) (time.Duration, error) {
	xs := r.newArguments(n)
	start := time.Now()
	fs := f.Map(r.client, xs)
	err := gdask.Wait(r.ctx, fs...)
	took := time.Since(start)

	if err == nil {
		err = fs[n-1].Exception(r.ctx)
	}

	gdask.Release(fs...)
	return took, err
}

// latency measures the time from submission to result, one task at a time, and compares
// it with a TCP round trip to a worker.
func (r *benchmark) latency() error {
	metrics := []samples{
		{metric: "p50", unit: "us", n: latencyTasks},
		{metric: "p99", unit: "us", n: latencyTasks},
		{metric: "raw round trip", unit: "us", n: roundTrips},
		{metric: "p50 in round trips", unit: "x", n: latencyTasks},
	}

	return r.repeat(r.Repeats, metrics, func() ([]float64, error) {
		took, err := r.timeResults(inc, latencyTasks)
		if err != nil {
			return nil, err
		}
		raw, err := r.measureRoundTrip()
		p50 := took[latencyTasks/2]
		return []float64{p50, took[latencyTasks*99/100], raw, p50 / raw}, err
	})
}

// timeResults runs f n times and returns the sorted submit-to-result latencies in
// microseconds.
func (r *benchmark) timeResults(f *gdask.Function[int], n int) ([]float64, error) {
	took := make([]float64, 0, n)
	for _, x := range r.newArguments(n) {
		start := time.Now()
		result := f.Submit(r.client, x)
		if _, err := result.Result(r.ctx); err != nil {
			return nil, err
		}
		took = append(took, microseconds(time.Since(start)))
		result.Release()
	}

	slices.Sort(took)
	return took, nil
}

// chain measures the time per task when each task depends on the previous one.
func (r *benchmark) chain() error {
	return r.repeat(r.Repeats, []samples{{metric: "per task", unit: "us", n: chainTasks}}, func() ([]float64, error) {
		start := time.Now()
		fs := []*gdask.Future[int]{inc.Submit(r.client, r.newArguments(1)[0])}
		for len(fs) < chainTasks {
			fs = append(fs, inc.Submit(r.client, fs[len(fs)-1]))
		}

		r.lastArgument += chainTasks
		_, err := fs[len(fs)-1].Result(r.ctx)
		took := time.Since(start)
		gdask.Release(fs...)
		return []float64{microseconds(took) / chainTasks}, err
	})
}

// compareWithNoops alternates between graph, which returns its task rate, and the same
// number of independent no-op tasks.
func (r *benchmark) compareWithNoops(tasks int, graph func() (float64, error)) error {
	metrics := []samples{
		{metric: "rate", unit: "tasks/s", n: tasks},
		{metric: "rate of noop", unit: "tasks/s", n: tasks},
		{metric: "of noop", unit: "%", n: tasks},
	}

	return r.repeat(r.Repeats, metrics, func() ([]float64, error) {
		got, err := graph()
		if err != nil {
			return nil, err
		}
		d, err := r.timeNoops(noop, tasks)
		plain := rate(tasks, d)
		return []float64{got, plain, 100 * got / plain}, err
	})
}

// tree benchmarks a pairwise reduction.
func (r *benchmark) tree() error {
	const tasks = 2*treeLeaves - 1
	return r.compareWithNoops(tasks, func() (float64, error) {
		xs := r.newArguments(treeLeaves)
		start := time.Now()
		all := noop.Map(r.client, xs)
		for level := all; len(level) > 1; {
			var left, right []*gdask.Future[int]
			for i := 0; i < len(level); i += 2 {
				left = append(left, level[i])
				right = append(right, level[i+1])
			}
			level = add.Map(r.client, left, right)
			all = append(all, level...)
		}

		_, err := all[len(all)-1].Result(r.ctx)
		took := time.Since(start)
		gdask.Release(all...)
		return rate(tasks, took), err
	})
}

// fan benchmarks a fan-out from one task to many, followed by a fan-in to one.
func (r *benchmark) fan() error {
	const tasks = fanWidth + 2
	return r.compareWithNoops(tasks, func() (float64, error) {
		xs := r.newArguments(fanWidth)

		start := time.Now()
		one := noop.Submit(r.client, r.newArguments(1)[0])
		wide := shift.Map(r.client, one, xs)
		last := sum.Submit(r.client, wide)
		_, err := last.Result(r.ctx)
		took := time.Since(start)

		last.Release()
		one.Release()
		gdask.Release(wide...)
		return rate(tasks, took), err
	})
}
