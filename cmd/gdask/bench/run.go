package bench

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/worker"
)

// Options configures a benchmark run. The zero value runs all workloads in this process.
type Options struct {
	// Processes runs each of the two workers in a separate process.
	Processes bool

	// Workloads lists the workloads to run. If empty, all of them run except [Targets].
	Workloads []string

	// Sizes lists the task counts for the noop workload. The default is 1k, 10k, 100k and 1M.
	Sizes []int

	// Repeats is the number of runs per workload, of which the median is reported. The
	// default is 3. The noop workload runs only once for a million tasks or more.
	Repeats int

	// Scale multiplies the task and kill counts of [Targets]. The default is 1.
	Scale float64

	// Log receives the errors that scheduler and worker processes log.
	Log io.Writer

	// Executable is the path of the gdask command.
	Executable string

	// WorkerClass is an optional additional class on which the hosts workload runs tasks.
	WorkerClass string

	// Peer optionally selects a system, "dask" or "ray", to compare the transfer workload
	// with. If set, transfer is the only workload that runs by default.
	Peer string

	// Python is the Python command that has the peer's packages installed.
	Python string
}

// workload is a named benchmark.
type workload struct {
	name    string
	workers int // cluster size; 0 if the workload starts its own or needs none
	run     func(*benchmark) error
}

func workloads() []workload {
	return []workload{
		{"startup", 0, (*benchmark).startup},
		{"noop", 2, (*benchmark).noop},
		{"latency", 2, (*benchmark).latency},
		{"chain", 2, (*benchmark).chain},
		{"tree", 2, (*benchmark).tree},
		{"fan", 2, (*benchmark).fan},
		{"transfer", transferWorkers, (*benchmark).transfer},
		{"hosts", 2, (*benchmark).hosts},
		{"protocols", 0, (*benchmark).protocols},
		{"memory", 0, (*benchmark).memory},
		{"crashes", 0, (*benchmark).crashes},
		{"journal", 0, (*benchmark).journal},
		{"recovery", 0, (*benchmark).recovery},
		{"journal-size", 0, (*benchmark).journalSize},
		{"sharing", 0, (*benchmark).sharing},
		{"commands", 0, (*benchmark).commands},
		{"array", 0, (*benchmark).array},
		{"command-crashes", 0, (*benchmark).commandCrashes},
	}
}

// Targets returns the workloads that are compared with a target. They take minutes, so
// they only run if they are named.
func Targets() []string {
	return []string{"crashes", "journal", "recovery", "journal-size", "sharing", "commands", "array", "command-crashes"}
}

// Names returns the workload names in the order they run.
func Names() []string {
	var names []string
	for _, w := range workloads() {
		names = append(names, w.name)
	}
	return names
}

// benchmark runs workloads sequentially.
type benchmark struct {
	Options
	ctx          context.Context
	emit         func(Record) error
	name         string
	client       *gdask.Client
	cluster      *cluster.LocalCluster
	lastArgument int    // see newArguments
	data         []byte // the client's large value during transfer benchmarks
}

// Run runs the workloads and calls emit for each measurement. It stops if emit returns an error.
func Run(ctx context.Context, o Options, emit func(Record) error) error {
	if o.Repeats <= 0 {
		o.Repeats = 3
	}

	o.Scale = cmp.Or(o.Scale, 1)
	if len(o.Sizes) == 0 {
		o.Sizes = []int{1000, 10_000, 100_000, 1_000_000}
	}

	if o.Peer != "" {
		if err := checkPeer(ctx, o.Peer, o.Python); err != nil {
			return err
		}

		if len(o.Workloads) == 0 {
			o.Workloads = []string{"transfer"}
		}

		if !slices.Contains(o.Workloads, "transfer") {
			return fmt.Errorf("--peer %s only applies to the transfer workload; add transfer to %s",
				o.Peer, strings.Join(o.Workloads, ", "))
		}
	}

	for _, name := range o.Workloads {
		if !slices.Contains(Names(), name) {
			return fmt.Errorf("unknown workload %q; available workloads: %s%s",
				name, strings.Join(Names(), ", "), textutil.DidYouMean(name, Names()))
		}
	}

	if len(o.Workloads) == 0 {
		o.Workloads = slices.DeleteFunc(Names(), func(name string) bool { return slices.Contains(Targets(), name) })
	}

	r := &benchmark{Options: o, ctx: ctx, emit: emit}
	for _, w := range workloads() {
		if !slices.Contains(o.Workloads, w.name) {
			continue
		}
		r.name = w.name
		if err := r.runWorkload(w); err != nil { //nolint:contextcheck // closing a cluster has its own deadline
			return fmt.Errorf("workload %s: %w", w.name, err)
		}
	}

	return nil
}

// runWorkload runs a workload, starting a new cluster for it if it needs one.
func (r *benchmark) runWorkload(w workload) error {
	if w.workers == 0 {
		return w.run(r)
	}
	if err := r.startCluster(w.workers); err != nil {
		return err
	}

	err := r.warmUp()
	if err == nil {
		err = w.run(r)
	}

	closeErr := r.closeCluster()
	if err == nil {
		err = closeErr
	}
	return err
}

func (r *benchmark) mode() string {
	if r.Processes {
		return "processes"
	}
	return "threads"
}

func (r *benchmark) startCluster(workers int) error {
	o := cluster.LocalOptions{Workers: workers, Threads: 1, Scheduler: scheduler.Options{DashboardAddress: "none"}}
	o.WorkerClass = worker.Subprocess // whatever the configuration selects
	if !r.Processes {
		o.WorkerClass = worker.Threadpool
	}

	var err error
	r.cluster, err = cluster.Local(r.ctx, o)
	if err != nil {
		return err
	}
	if r.client, err = gdask.NewClient(r.ctx, r.cluster); err != nil {
		_ = r.cluster.Close() // report the client's error instead
		return err
	}
	return nil
}

func (r *benchmark) closeCluster() error {
	err := r.client.Close()
	closeErr := r.cluster.Close()
	if err == nil {
		err = closeErr
	}
	return err
}

// warmUp runs some tasks so that connection setup is not measured.
func (r *benchmark) warmUp() error {
	_, err := r.timeNoops(noop, 1000)
	return err
}

// repeat calls f the given number of times and emits the results. f returns one value per
// element of figures.
func (r *benchmark) repeat(times int, metrics []samples, f func() ([]float64, error)) error {
	for range times {
		values, err := f()
		if err != nil {
			return err
		}
		for i := range metrics {
			metrics[i].values = append(metrics[i].values, values[i])
		}
	}

	for _, s := range metrics {
		if err := r.emit(s.record(r.name, r.mode())); err != nil {
			return err
		}
	}
	return nil
}

// newArguments returns n numbers that no task has used yet. Repeating an argument would
// produce the same task, which would not run again.
func (r *benchmark) newArguments(n int) []int {
	xs := make([]int, n)
	for i := range xs {
		r.lastArgument++
		xs[i] = r.lastArgument
	}
	return xs
}

func rate(n int, d time.Duration) float64 { return float64(n) / d.Seconds() }

func microseconds(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
