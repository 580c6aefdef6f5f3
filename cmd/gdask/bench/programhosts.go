package bench

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/otherbuild"
)

const hostedTasks = 10_000

// hostedFunctions holds the functions from functions.go as provided by a program other
// than the worker's.
type hostedFunctions struct {
	noop, inc, consume *gdask.Function[int]
	produce            *gdask.Function[[]byte]
}

// functionsOf returns the functions of another build of this command.
func functionsOf(path string) hostedFunctions {
	p := gdask.ProgramFile(path)
	return hostedFunctions{
		noop:    gdask.FuncOf[int](p, "gdask.bench.noop"),
		inc:     gdask.FuncOf[int](p, "gdask.bench.inc"),
		consume: gdask.FuncOf[int](p, "gdask.bench.consume"),
		produce: gdask.FuncOf[[]byte](p, "gdask.bench.produce"),
	}
}

// hosts compares functions that run in program hosts with functions compiled into the
// worker, in alternating runs.
func (r *benchmark) hosts() error {
	dir, err := os.MkdirTemp("", "gdask-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	path := filepath.Join(dir, "gdask-copy")
	if err := otherbuild.Copy(r.Executable, path, "bench"); err != nil {
		return err
	}

	f := functionsOf(path)
	if _, err := r.timeNoops(f.noop, 1000); err != nil { // starts the program hosts
		return err
	}

	noops := func(f *gdask.Function[int]) func() (float64, error) {
		return func() (float64, error) {
			d, err := r.timeNoops(f, hostedTasks)
			return rate(hostedTasks, d), err
		}
	}

	latency := func(f *gdask.Function[int]) func() (float64, error) {
		return func() (float64, error) {
			took, err := r.timeResults(f, latencyTasks)
			if err != nil {
				return 0, err
			}
			return took[latencyTasks/2], nil
		}
	}

	large := func(produce *gdask.Function[[]byte], consume *gdask.Function[int]) func() (float64, error) {
		return func() (float64, error) {
			d, err := r.move(produce, consume, bigBlock, 1)
			return rate(bigBlock, d) / 1e6, err
		}
	}

	if err := r.compare("noop", "tasks/s", hostedTasks, noops(noop), noops(f.noop)); err != nil {
		return err
	}
	if err := r.compare("latency", "us", latencyTasks, latency(inc), latency(f.inc)); err != nil {
		return err
	}
	if err := r.compare("large", "MB/s", 0, large(produce, consume), large(f.produce, f.consume)); err != nil {
		return err
	}
	if r.WorkerClass == "" {
		return nil
	}

	return r.hostsWithClass(noops(noop), f)
}

// hostsWithClass compares this cluster's workers with workers of a third-party class.
func (r *benchmark) hostsWithClass(inWorker func() (float64, error), f hostedFunctions) (err error) {
	originalClient := r.client
	c, err := cluster.Local(r.ctx, cluster.LocalOptions{
		Workers:     2,
		Threads:     1,
		WorkerClass: r.WorkerClass,
		Scheduler:   scheduler.Options{DashboardAddress: "none"},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	client, err := gdask.NewClient(r.ctx, c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()

	hosted := func() (float64, error) {
		r.client = client
		defer func() { r.client = originalClient }()
		d, err := r.timeNoops(f.noop, hostedTasks)
		return rate(hostedTasks, d), err
	}
	if _, err := hosted(); err != nil { // starts the program hosts
		return err
	}
	return r.compare("noop under "+r.WorkerClass, "tasks/s", hostedTasks, inWorker, hosted)
}

// compare alternates a measurement between the worker's own process and program hosts.
func (r *benchmark) compare(name, unit string, n int, inWorker, hosted func() (float64, error)) error {
	metrics := []samples{
		{metric: name + " in worker", unit: unit, n: n},
		{metric: name + " in host", unit: unit, n: n},
		{metric: name + " host/worker", unit: "%", n: n},
	}

	return r.repeat(r.Repeats, metrics, func() ([]float64, error) {
		a, err := inWorker()
		if err != nil {
			return nil, err
		}
		b, err := hosted()
		return []float64{a, b, 100 * b / a}, err
	})
}
