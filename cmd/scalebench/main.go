//go:build linux

// Command scalebench measures what a scheduler process costs with up to 10,000 simulated workers.
// It is run by `make bench-scale`, and is not distributed. core/BENCHMARKS.md describes the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

type options struct {
	sizes, daskSizes []int
	rows             []string
	python           string
	taskTime         time.Duration
	timeout          time.Duration
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()

	if err != nil {
		fmt.Fprintln(os.Stderr, "scalebench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	if len(os.Args) == 3 && os.Args[1] == simulateCommand {
		return simulateWorkers(ctx, os.Args[2])
	}

	o, err := parseOptions()
	if err != nil {
		return err
	}

	var failures []error
	for _, binary := range flag.Args() {
		failures = append(failures, measureScheduler(ctx, o, system{binary: binary}, o.sizes))
	}
	if o.python != "" {
		failures = append(failures, measureScheduler(ctx, o, system{binary: o.python, dask: true}, o.daskSizes))
	}
	return errors.Join(failures...)
}

func parseOptions() (options, error) {
	var names []string
	for _, b := range benchmarks {
		names = append(names, b.name)
	}

	o := options{sizes: []int{10, 100, 1000, 5000, 10_000}, daskSizes: []int{10, 100, 1000}}
	flag.Func("sizes", "numbers of workers", func(s string) error { return parseSizes(s, &o.sizes) })
	flag.Func("dask-sizes", "numbers of workers for Dask's scheduler", func(s string) error { return parseSizes(s, &o.daskSizes) })
	rows := flag.String("rows", strings.Join(names, " "), "benchmarks to run")
	flag.StringVar(&o.python, "python", "", "interpreter with which to measure Dask's scheduler too")
	flag.DurationVar(&o.taskTime, "task-time", 50*time.Millisecond, "duration of a task")
	flag.DurationVar(&o.timeout, "timeout", 2*time.Minute, "time limit for each measurement")
	flag.Parse()

	if flag.NArg() == 0 {
		return o, errors.New("no gdask executable given; run make bench-scale")
	}

	o.rows = splitList(*rows)
	for _, row := range o.rows {
		if !slices.Contains(names, row) {
			return o, fmt.Errorf("unknown row %q; choose from %s", row, strings.Join(names, ", "))
		}
	}
	return o, nil
}

func splitList(s string) []string { return strings.Fields(strings.ReplaceAll(s, ",", " ")) }

func parseSizes(s string, sizes *[]int) error {
	*sizes = nil
	for _, field := range splitList(s) {
		n, err := strconv.Atoi(field)
		if err != nil || n < 2 {
			return fmt.Errorf("%q is not a number of at least 2", field)
		}
		*sizes = append(*sizes, n)
	}
	return nil
}

// measureScheduler prints one table. A missed target is not an error, but a wrong result or a timeout is.
func measureScheduler(ctx context.Context, o options, s system, sizes []int) error {
	t := &table{sizes: sizes}
	var failures []error

	for _, size := range sizes {
		var c *cluster
		for _, b := range benchmarks {
			if !slices.Contains(o.rows, b.name) || (s.dask && !b.onDask) || ctx.Err() != nil {
				continue
			}

			if c != nil && b.removesWorkers {
				c.close()
			}
			if c == nil || b.removesWorkers {
				c = &cluster{system: s, options: o, size: size, table: t}
			}
			fmt.Fprintf(os.Stderr, "%s, %d workers: %s\n", s, size, b.name)

			err := c.measure(ctx, b)
			if err != nil {
				failures = append(failures, fmt.Errorf("%s, %d workers, %s: %w", s, size, b.name, err))
				c.close()
				c = nil
			}
			if errors.Is(err, errNotStarted) {
				break
			}
		}

		if c != nil {
			c.close()
		}
	}

	fmt.Printf("\n%s\n\n", s)
	t.print(os.Stdout)
	return errors.Join(append(failures, ctx.Err())...)
}
