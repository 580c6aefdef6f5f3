package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/chaos"
)

// systemCommands returns the commands that are specific to this operating system.
func (a *app) systemCommands() []*cobra.Command { return []*cobra.Command{a.chaosCommand()} }

func (a *app) chaosCommand() *cobra.Command {
	var o chaos.Options
	var verbose bool
	cmd := &cobra.Command{
		Use: "chaos", Short: "Run random graphs on this machine under faults and check the results", Args: arguments(0, 0, ""),
		Long: "Run random graphs on a scheduler and worker processes of this machine while workers are\n" +
			"killed, stopped for a while and short of memory, and their connections are cut. Every other\n" +
			"worker runs the tasks in program hosts, which are killed and stopped, too. Fails when\n" +
			"a result differs from that of a sequential run, or when a process, file, goroutine or\n" +
			"directory is left at the end.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if o.Executable, err = os.Executable(); err != nil {
				return err
			}
			o.Out = a.err
			if verbose {
				o.WorkerLog = a.err
			}
			report, err := chaos.Run(cmd.Context(), o)
			if err != nil {
				return fmt.Errorf("seed %d: %w", report.Seed, err)
			}
			_, _ = fmt.Fprintln(a.out, report)
			return nil
		},
	}
	f := cmd.Flags()
	f.DurationVar(&o.Duration, "duration", 0, "start new graphs for this long (default 1m)")
	f.IntVar(&o.Tasks, "tasks", 0, "number of tasks in each graph (default 1000)")
	f.IntVar(&o.Workers, "workers", 0, "number of worker processes (default 4)")
	f.StringVar(&o.MemoryLimit, "memory-limit", "", "memory limit of each worker (default 256MiB)")
	f.DurationVar(&o.Pause, "pause", 0, "average time between two faults (default 600ms)")
	f.StringSliceVar(&o.Faults, "faults", nil, "only faults of these kinds, such as \"kill program host,freeze worker\" (default all)")
	f.Uint64Var(&o.Seed, "seed", 0, "seed of the random graphs and faults; the same seed repeats them (default from the clock)")
	f.BoolVar(&verbose, "verbose", false, "print the output of the workers, each fault, and why results are not there")
	return cmd
}
