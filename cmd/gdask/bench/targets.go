package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// scaled applies Options.Scale to a count.
func (r *benchmark) scaled(n int) int { return int(math.Ceil(float64(n) * r.Scale)) }

// crashes kills the scheduler at random points of a graph, checks the results, and counts
// the repeated runs.
func (r *benchmark) crashes() error {
	const groupSize = 100
	groups := r.scaled(100_000 / groupSize)
	kills := r.scaled(20)
	n := groups * groupSize
	metrics := []samples{
		{metric: "kills", n: n},
		{metric: "time", unit: "s", n: n},
		{metric: "run twice", unit: "%", n: n, target: "< 1"},
	}

	return r.withProcesses(true, 8, func(c *processCluster) error {
		return r.repeat(1, metrics, func() ([]float64, error) {
			start := time.Now()
			sums := make([]*gdask.Future[int], groups)
			want := make([]int, groups)
			for i := range sums {
				xs := r.newArguments(groupSize)
				leaves := sleep.Map(c.client, xs, 10)
				sums[i] = sum.Submit(c.client, leaves)
				want[i] = (xs[0] + xs[groupSize-1]) * groupSize / 2
				gdask.Release(leaves...) // so that recovery must tell finished tasks from lost ones
			}

			if err := r.killDuring(c, sums, kills); err != nil {
				return nil, err
			}

			got, err := gdask.Gather(r.ctx, sums)
			if err != nil {
				return nil, err
			}
			if !slices.Equal(got, want) {
				return nil, fmt.Errorf("wrong result: got the sums %v, expected %v", got, want)
			}

			took := time.Since(start)
			repeated := -n
			if err := c.client.WaitForWorkers(r.ctx, len(c.workers)); err != nil { // one may still be reconnecting
				return nil, err
			}

			runs, err := gdask.Run(r.ctx, c.client, countSleeps, gdask.RunOptions{})
			for _, count := range runs {
				repeated += count
			}

			if err == nil && (len(runs) != len(c.workers) || repeated < 0) {
				err = fmt.Errorf("the run counts %v do not cover %d tasks on %d workers", runs, n, len(c.workers))
			}
			return []float64{float64(kills), took.Seconds(), 100 * float64(repeated) / float64(n)}, err
		})
	})
}

// killDuring kills and restarts the scheduler shortly after randomly chosen futures finish.
func (r *benchmark) killDuring(c *processCluster, fs []*gdask.Future[int], kills int) error {
	points := rand.Perm(len(fs))[:kills]
	slices.Sort(points)

	for _, finished := range points {
		if err := gdask.Wait(r.ctx, fs[:finished]...); err != nil {
			return err
		}

		sleepErr := wait.Sleep(r.ctx, rand.N(50*time.Millisecond))
		restartErr := c.scheduler.Restart(r.ctx, syscall.SIGKILL, 0)
		if err := errors.Join(sleepErr, restartErr); err != nil {
			return err
		}
	}
	return nil
}

// journal alternates no-op tasks between a scheduler with a journal and one without.
func (r *benchmark) journal() error {
	n := r.scaled(100_000)
	compared := []samples{
		{metric: "rate", unit: "tasks/s", n: n, target: ">= 80"},
		{metric: "latency", unit: "us", n: r.scaled(latencyTasks), target: "<= 110"},
	}

	var metrics []samples
	for _, s := range compared {
		metrics = append(metrics, samples{metric: s.metric + " with", unit: s.unit, n: s.n},
			samples{metric: s.metric + " without", unit: s.unit, n: s.n},
			samples{metric: s.metric + " with/without", unit: "%", n: s.n, target: s.target})
	}

	metrics = append(metrics, samples{metric: "scheduler CPU with", unit: "us/task", n: n},
		samples{metric: "scheduler CPU without", unit: "us/task", n: n})

	return r.withProcesses(true, 1, func(with *processCluster) error {
		return r.withProcesses(false, 1, func(without *processCluster) error {
			return r.repeat(r.Repeats, metrics, func() ([]float64, error) {
				a, err := r.measureNoops(with, n)
				if err != nil {
					return nil, err
				}
				b, err := r.measureNoops(without, n)
				return []float64{
					a.rate, b.rate, 100 * a.rate / b.rate,
					a.latency, b.latency, 100 * a.latency / b.latency,
					a.cpu, b.cpu,
				}, err
			})
		})
	})
}

// noopCosts holds tasks per second, and the median latency and the scheduler's CPU time
// per task in microseconds.
type noopCosts struct{ rate, latency, cpu float64 }

// measureNoops leaves c idle, so that it does not disturb the next measurement.
func (r *benchmark) measureNoops(c *processCluster, n int) (noopCosts, error) {
	r.client = c.client
	warmUpErr := r.warmUp()
	settleErr := c.settle(r.ctx)
	if err := errors.Join(warmUpErr, settleErr); err != nil {
		return noopCosts{}, err
	}

	latencies, err := r.timeResults(inc, r.scaled(latencyTasks))
	if err != nil {
		return noopCosts{}, err
	}

	before, err := c.schedulerCPU()
	if err != nil {
		return noopCosts{}, err
	}

	took, err := r.timeNoops(noop, n)
	if err := errors.Join(err, c.settle(r.ctx)); err != nil {
		return noopCosts{}, err
	}

	after, err := c.schedulerCPU()
	return noopCosts{rate: rate(n, took), latency: median(latencies), cpu: (after - before) * 1e6 / float64(n)}, err
}

// recovery compares the time to recover pending tasks with the time to submit them.
func (r *benchmark) recovery() error {
	n := r.scaled(1_000_000)
	metrics := []samples{
		{metric: "submission", unit: "s", n: n},
		{metric: "recovery", unit: "s", n: n},
		{metric: "recovery/submission", unit: "%", n: n, target: "<= 200"},
	}

	return r.withProcesses(true, 1, func(c *processCluster) error {
		return r.repeat(1, metrics, func() ([]float64, error) {
			xs := r.newArguments(n)
			start := time.Now()
			fs := sleep.Map(c.client, xs, int(time.Hour.Milliseconds()))
			defer gdask.Release(fs...)

			err := r.awaitPending(n)
			submission := time.Since(start).Seconds()
			if err := errors.Join(err, c.sync(r.ctx)); err != nil {
				return nil, err
			}

			start = time.Now()
			if err := c.scheduler.Restart(r.ctx, syscall.SIGKILL, 0); err != nil {
				return nil, err
			}

			err = r.awaitPending(n)
			recovery := time.Since(start).Seconds()
			return []float64{submission, recovery, 100 * recovery / submission}, err
		})
	})
}

// awaitPending waits until the scheduler has n unfinished tasks. Recovered tasks only count
// once the workers are back.
func (r *benchmark) awaitPending(n int) error {
	ctx, cancel := context.WithTimeout(r.ctx, 10*time.Minute)
	defer cancel()

	for {
		s, err := r.client.Admin().Status(ctx) // may fail until the client has reconnected
		if err == nil && s.Tasks.Unfinished() >= n {
			return nil
		}
		if sleepErr := wait.Sleep(ctx, 20*time.Millisecond); sleepErr != nil {
			return fmt.Errorf("waiting for %d pending tasks: %w", n, errors.Join(sleepErr, err))
		}
	}
}

// journalSize measures the state directory while tasks finish and are released.
func (r *benchmark) journalSize() error {
	const batches = 100
	batch := r.scaled(100_000)
	metrics := []samples{
		{metric: "final", unit: "MB", n: batches * batch, target: "< 150"},
		{metric: "peak", unit: "MB", n: batches * batch},
	}

	return r.withProcesses(true, 1, func(c *processCluster) error {
		return r.repeat(1, metrics, func() (_ []float64, err error) {
			sampleCtx, stop := context.WithCancel(r.ctx)
			peak := make(chan float64)
			go func() {
				largest := 0.0
				for wait.Sleep(sampleCtx, 10*time.Millisecond) == nil {
					largest = max(largest, c.journalMB())
				}
				peak <- largest
			}()

			for i := 0; i < batches && err == nil; i++ {
				_, err = r.timeNoops(noop, batch)
			}

			err = errors.Join(err, c.settle(r.ctx))
			stop()
			final := c.journalMB()
			return []float64{final, max(final, <-peak)}, err
		})
	})
}

// sharing measures how long a small program waits while a large one occupies all threads.
func (r *benchmark) sharing() error {
	n := r.scaled(2000)
	return r.withProcesses(true, 2, func(c *processCluster) error {
		small, err := gdask.NewClient(r.ctx, c.scheduler.Address)
		if err != nil {
			return err
		}

		metrics := []samples{{metric: "two tasks", unit: "s", n: n, target: "< 0.5"}}
		err = r.repeat(r.Repeats, metrics, func() ([]float64, error) {
			large := sleep.Map(c.client, r.newArguments(n), 100)
			defer gdask.Release(large...)

			waitErr := gdask.Wait(r.ctx, large[0])
			sleepErr := wait.Sleep(r.ctx, rand.N(100*time.Millisecond))
			if err := errors.Join(waitErr, sleepErr); err != nil {
				return nil, err
			}

			start := time.Now()
			fs := sleep.Map(small, r.newArguments(2), 10)
			defer gdask.Release(fs...)

			_, err := gdask.Gather(r.ctx, fs)
			return []float64{time.Since(start).Seconds()}, err
		})
		return errors.Join(err, small.Close())
	})
}
