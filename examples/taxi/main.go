// Taxi reads taxi rides from many files, groups them by day of the week, and computes the
// median and 95th percentile ride duration. It runs the same functions twice: first in a
// plain loop, then on a cluster. Run it from this directory:
//
//	go run .
//
// The program starts its own cluster. An optional configuration file selects the worker
// class, which can come from a plugin:
//
//	gdask plugin install ../worker-minimal
//	go run . cluster.yaml
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/clusterconfig"
	"github.com/gdask/gdask/sdk/gdask"
)

// These functions run on workers.
var (
	writeTask = gdask.Define("write", write)
	countTask = gdask.Define("count", count)
	mergeTask = gdask.Define("merge", merge)
)

func main() { cluster.Main(run) }

func run(ctx context.Context) error {
	client, err := connect(ctx, os.Args[1:])
	if err != nil {
		return err
	}
	defer client.Close()

	dir, err := os.MkdirTemp("", "taxi")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	return compare(ctx, client, dir, 64, 15_000)
}

// connect starts the cluster described by the first of files. If files is empty, it
// connects to GDASK_SCHEDULER_ADDRESS or, if that is unset, starts a cluster with default
// options.
func connect(ctx context.Context, files []string) (*gdask.Client, error) {
	if len(files) == 0 {
		return gdask.NewClient(ctx)
	}
	return gdask.NewClient(ctx, clusterconfig.File(files[0]))
}

// compare generates the given number of files and rides per file. It aggregates them both
// in a loop and on the cluster, and prints the timings and the result.
func compare(ctx context.Context, client *gdask.Client, dir string, files, rides int) error {
	fmt.Println("Connected to", client)
	fmt.Printf("Generating %d compressed CSV files with %d taxi rides each\n", files, rides)

	var samples []Sample
	for i := range files {
		samples = append(samples, Sample{Dir: dir, Number: i, Rides: rides})
	}
	written, err := gdask.Gather(ctx, writeTask.Map(ctx, client, samples))
	if err != nil {
		return err
	}
	parts := slices.Concat(written...)

	start := time.Now()
	inLoop, err := countInLoop(ctx, parts)
	if err != nil {
		return err
	}
	loopTime := time.Since(start)
	fmt.Printf("Plain loop: %5.1f s\n", loopTime.Seconds())

	start = time.Now()
	week, err := countOnCluster(ctx, client, parts)
	if err != nil {
		return err
	}
	clusterTime := time.Since(start)
	fmt.Printf("Cluster:    %5.1f s\n", clusterTime.Seconds())

	if week != inLoop {
		return errors.New("cluster result does not match loop result")
	}
	fmt.Printf("Results match. Speedup: %.1fx\n\n%v", loopTime.Seconds()/clusterTime.Seconds(), week)
	return nil
}

func countInLoop(ctx context.Context, parts []gdask.FilePart) (Week, error) {
	var weeks []Week
	for _, part := range parts {
		week, err := count(ctx, part)
		if err != nil {
			return Week{}, err
		}
		weeks = append(weeks, week)
	}
	return merge(ctx, weeks)
}

// countOnCluster submits one task per file, and merges the results on the workers.
func countOnCluster(ctx context.Context, client *gdask.Client, parts []gdask.FilePart) (Week, error) {
	weeks := countTask.Map(ctx, client, parts)
	return gdask.Reduce(ctx, client, mergeTask, weeks).Result(ctx)
}
