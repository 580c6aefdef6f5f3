package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/bench"
	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/program"
)

func (a *app) benchCommand() *cobra.Command {
	var (
		processes, threads, reference bool
		sizes                         []string
		o                             bench.Options
	)

	cmd := &cobra.Command{
		Use:   "bench [WORKLOAD ...]",
		Short: "Benchmark a two-worker cluster on this machine",
		Long: "Benchmark a cluster of two single-threaded workers, running either as separate processes or\n" +
			"inside this process. Prints one line of JSON per measurement.\n\n" +
			"Workloads: " + strings.Join(bench.Names(), ", ") + "\n\n" +
			"The last eight test crash recovery, fair sharing and batches against targets, always with separate\n" +
			"processes. They take minutes, and only run if they are named.",
		ValidArgs: bench.Names(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if processes && threads {
				return usagef("--processes and --threads are mutually exclusive")
			}
			if err := checkTargetFlags(cmd, args, o.Scale, threads); err != nil {
				return err
			}

			program.PrepareSelf() // keeps the hashing out of the first measurement

			var err error
			if o.Sizes, err = parseSizes(sizes); err != nil {
				return err
			}
			if o.Executable, err = os.Executable(); err != nil {
				return err
			}

			o.Processes = !threads
			o.Workloads = args
			o.Log = textutil.RawWriter(a.err)
			return a.runBench(cmd, o, reference)
		},
	}

	f := cmd.Flags()
	f.BoolVar(&processes, "processes", false, "run each worker in a separate process (default)")
	f.BoolVar(&threads, "threads", false, "run both workers in this process")
	flagvalue.IntVar(f, &o.Repeats, "repeats", "", 3, "number of times to run each workload; the median is reported")
	f.StringSliceVar(&sizes, "n", nil, "task `counts` for the noop workload (default 1k,10k,100k,1M)")
	f.Float64Var(&o.Scale, "scale", 1,
		"multiply the task and kill counts of the workloads that have targets by this `factor`")
	f.StringVar(&o.WorkerClass, "worker-class", "", "also run the hosts workload on workers of this `class`")
	f.StringVar(&o.Peer, "peer", "", "compare large transfers with this `system`: "+strings.Join(bench.PeerNames(), " or "))
	f.StringVar(&o.Python, "python", "python3", "Python `command` that has the peer's packages installed")
	f.BoolVar(&reference, "reference", false,
		"print a final table comparing the results with Dask's, which were recorded on another machine")
	return cmd
}

// checkTargetFlags rejects flags that do not apply to the workloads.
func checkTargetFlags(cmd *cobra.Command, workloads []string, scale float64, threads bool) error {
	named := slices.ContainsFunc(workloads, hasTarget)
	targets := strings.Join(bench.Targets(), ", ")
	switch {
	case !(scale > 0 && scale <= 100):
		return usagef("invalid --scale value %v: must be greater than 0 and at most 100", scale)
	case !named && cmd.Flags().Changed("scale"):
		return usagef("--scale only applies to these workloads: %s", targets)
	case named && threads:
		return usagef("--threads does not apply to these workloads: %s", targets)
	}
	return nil
}

func hasTarget(workload string) bool { return slices.Contains(bench.Targets(), workload) }

func hasReference(r bench.Record) bool { return r.Reference > 0 }

func (a *app) runBench(cmd *cobra.Command, o bench.Options, reference bool) error {
	lines := json.NewEncoder(a.out)
	var all []bench.Record
	err := bench.Run(cmd.Context(), o, func(r bench.Record) error {
		all = append(all, r)
		return lines.Encode(r)
	})

	// The JSON lines have ratios even without --reference, which could be mistaken for a comparison on this machine.
	if reference || slices.ContainsFunc(all, hasReference) {
		_, _ = fmt.Fprintf(a.err, "\nReference: %s.\n", bench.ReferenceLabel)
	}

	if !reference && o.Peer == "" && !slices.ContainsFunc(o.Workloads, hasTarget) {
		return err
	}

	for _, r := range all {
		_, _ = fmt.Fprintln(a.err, r)
	}
	return err
}

// parseSizes parses numbers such as 1000, 10k and 1M.
func parseSizes(texts []string) ([]int, error) {
	var sizes []int
	for _, t := range texts {
		number := t
		factor := 1
		switch {
		case strings.HasSuffix(t, "k"):
			number = t[:len(t)-1]
			factor = 1000
		case strings.HasSuffix(t, "M"):
			number = t[:len(t)-1]
			factor = 1_000_000
		}

		n, err := strconv.Atoi(number)
		if err != nil || n < 1 || n > 1<<30 {
			return nil, usagef("invalid --n value %q: must be a number such as 1000, 10k or 1M", t)
		}
		sizes = append(sizes, n*factor)
	}

	return sizes, nil
}
