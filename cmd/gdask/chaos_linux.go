package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/chaos"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// systemCommands returns the commands that are specific to this operating system.
func (a *app) systemCommands() []*cobra.Command { return []*cobra.Command{a.chaosCommand()} }

func (a *app) chaosCommand() *cobra.Command {
	var o chaos.Options
	var verbose bool
	cmd := &cobra.Command{
		Use:   "chaos",
		Short: "Run random graphs on this machine while injecting faults",
		Args:  arguments(0, 0, ""),
		Long: "Run random graphs on a local scheduler and worker processes while killing workers, freezing\n" +
			"them, starving them of memory and cutting their connections. Half of the workers run their\n" +
			"tasks in program hosts, which are also killed and frozen. The scheduler is killed or stopped,\n" +
			"and restarted. The command fails if a result differs from a sequential run, if a queue item is\n" +
			"lost or duplicated, if a lock has two holders, if a fire-and-forget task does not run, or if a\n" +
			"process, file, goroutine or directory is leaked.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if o.Executable, err = os.Executable(); err != nil {
				return err
			}

			o.Out = a.err
			if verbose {
				o.WorkerLog = textutil.RawWriter(a.err)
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
	f.DurationVar(&o.Duration, "duration", 0, "how long to keep starting new graphs (default 1m)")
	f.IntVar(&o.Tasks, "tasks", 0, "number of tasks in each graph (default 1000)")
	f.IntVar(&o.Workers, "workers", 0, "number of worker processes (default 4)")
	f.StringVar(&o.MemoryLimit, "memory-limit", "", "memory limit of each worker (default 256MiB)")
	f.DurationVar(&o.FaultInterval, "pause", 0, "average time between faults (default 600ms)")
	f.StringSliceVar(&o.Faults, "faults", nil,
		"inject only these faults, such as \"kill program host,freeze worker\" (default all)")
	f.Uint64Var(&o.Seed, "seed", 0, "random seed; reuse it to repeat the same graphs and faults (default from the clock)")
	f.BoolVar(&verbose, "verbose", false, "print worker output, each fault, and the reasons for missing results")
	return cmd
}
