package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	batchconnect "github.com/gdask/gdask/cmd/gdask/batches/connect"
	"github.com/gdask/gdask/cmd/gdask/service"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/worker"
)

const (
	startTimeout = 2 * time.Minute  // for a cluster, scheduler or worker to start
	closeTimeout = 30 * time.Second // for a cluster, scheduler or worker to shut down
)

func (a *app) clusterCommand() *cobra.Command {
	var pidFile, background string
	cmd := &cobra.Command{
		Use:   "gdask",
		Short: "Run a scheduler, workers and a dashboard on this machine",
		Args:  arguments(0, 0, ""),
		Long: "Run a scheduler, workers and a dashboard on this machine until interrupted with Ctrl-C.\n" +
			"Go and Python programs connect to the address printed at startup.\n\n" +
			"With --state-directory, the cluster survives a crash, and Ctrl-C, SIGTERM and SIGHUP only suspend it:\n" +
			"programs, Slurm jobs and pods wait, and the same command continues where it left off. Use\n" +
			"`gdask stop` to shut such a cluster down.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if background != "" {
				return a.runInBackground(cmd.Context(), background)
			}

			a.noteUnreadFile()
			s, err := a.loadCluster(cmd.Flags())
			if err != nil {
				return err
			}
			return service.WithPidFile(pidFile, func() error { return a.runCluster(cmd.Context(), s, nil) })
		},
	}

	addClusterFlags(cmd.Flags(), &pidFile)
	addGroup(cmd.Flags(), "Logs and files", func(f *pflag.FlagSet) { settings.AddStateFlags(f, "none") })
	showKeys(cmd.Flags(), settings.ClusterFlagKeys())

	cmd.Flags().StringVar(&background, batchconnect.BackgroundFlag, "", "run as the background cluster of `gdask submit`")
	cmd.Flags().Lookup(batchconnect.BackgroundFlag).Hidden = true
	return cmd
}

// runInBackground runs the background cluster of `gdask submit`, whose files are in dir.
func (a *app) runInBackground(ctx context.Context, dir string) error {
	run := func(ctx context.Context, s *settings.Settings, groups *cluster.Groups, started func(*cluster.LocalCluster) error) error {
		if err := a.use(s); err != nil {
			return err
		}

		s, err := a.check(s, checkClusterCertificates) //nolint:contextcheck // it only inspects local files
		if err != nil {
			return err
		}

		// Batch commands start this cluster implicitly, to continue or read its batches.
		s.Options.Scheduler.StartEmpty = false
		s.Options.Scheduler.JournalName = "" // a configured name is another scheduler's
		a.groups = groups
		return a.runCluster(ctx, s, started)
	}
	return batchconnect.ServeInBackground(ctx, dir, run)
}

// loadCluster loads the configuration for commands that use [addClusterFlags].
func (a *app) loadCluster(f *pflag.FlagSet, unsupported ...settings.Unsupported) (*settings.Settings, error) {
	noDashboard, err := f.GetBool("no-dashboard")
	if err != nil {
		return nil, err
	}
	if noDashboard {
		if err := disableDashboard(f); err != nil {
			return nil, err
		}
	}

	s, err := a.load(f, settings.ClusterFlagKeys())
	if err != nil {
		return s, err
	}

	for _, note := range s.PoolNotes() {
		_, _ = fmt.Fprintf(a.err, "gdask: %v\n", note)
	}
	a.warn(s, unsupported...)

	return a.check(s, checkClusterCertificates)
}

// noteUnreadFile is for users who expect a project's file to be found, as other tools find theirs.
func (a *app) noteUnreadFile() {
	if _, err := os.Stat("cluster.yaml"); err == nil && len(a.files) == 0 && a.getenv("GDASK_CONFIG") == "" {
		_, _ = fmt.Fprintln(a.err, "gdask: not reading cluster.yaml; to use it, pass --config cluster.yaml")
	}
}

func checkClusterCertificates(s *settings.Settings) error {
	return s.CheckCertificates(security.Scheduler, security.Worker)
}

// addClusterFlags adds the flags of commands that start a whole cluster.
func addClusterFlags(f *pflag.FlagSet, pidFile *string) {
	addGroup(f, "Number of workers", func(f *pflag.FlagSet) {
		flagvalue.Int(f, "n-workers", 0, "number of workers (default based on the number of cores)")
		flagvalue.Int(f, "threads-per-worker", 0,
			"number of tasks each worker runs concurrently (default based on the number of cores)")
		f.String("adapt", "",
			"scale the number of workers adaptively within this `range`, MINIMUM:MAXIMUM, such as 1:10; 1: means no upper limit")
		f.String("cluster", "",
			"cluster `manager` that starts the workers: local, subprocess, ssh, slurm, slurm-allocation, kubernetes or a plugin (default local)")
		flagvalue.Bool(f, "processes", true, "run each worker in a separate process")
		flagvalue.Bool(f, "no-processes", false, "run all workers in this process")
	})

	addGroup(f, "Workers", settings.AddWorkerFlags, func(f *pflag.FlagSet) {
		f.String("send", "", "`what` workers receive of this machine's Python before they start: code for the project's "+
			"modules, or environment for the installed packages and the interpreter too (default nothing)")
	})
	addGroup(f, "Scheduler and dashboard", func(f *pflag.FlagSet) {
		f.String("name", "", "`name` of the cluster (default random)")
		settings.AddSchedulerFlags(f, "a free port")
		f.Bool("no-dashboard", false, "disable the dashboard; same as --dashboard-address=none")
	})

	addGroup(f, "Network and security", settings.AddListenFlags, func(f *pflag.FlagSet) {
		flagvalue.Bool(f, "security", false,
			"encrypt all connections with generated certificates, which your programs find automatically")
		settings.AddTLSFlags(f)
	})

	addGroup(f, "Logs and files", settings.AddLogFlags, func(f *pflag.FlagSet) {
		service.AddPidFlag(f, pidFile)
	})
	settings.AddDeprecatedFlags(f)
	showKeys(f, settings.ClusterFlagKeys())
}

// runCluster runs a cluster until ctx is done or the scheduler stops. started may be nil.
func (a *app) runCluster(ctx context.Context, s *settings.Settings, started func(*cluster.LocalCluster) error) error {
	if err := s.CheckJournal(true); err != nil {
		return err
	}

	cluster.MarkStandalone()

	journaled := s.Options.Scheduler.StateDirectory != "" && !s.Options.Scheduler.DisableJournal
	return a.withCluster(ctx, s, journaled, func(lc *cluster.LocalCluster) error {
		if started != nil {
			if err := started(lc); err != nil {
				return errors.Join(err, lc.Suspend()) //nolint:contextcheck // it has its own deadline
			}
		}

		a.banner(ctx, lc, journaled)
		defer service.FreeMemoryWhenIdle(ctx)()

		select {
		case <-ctx.Done():
			if journaled {
				_, _ = fmt.Fprintf(a.err,
					"gdask: suspending the cluster; run the same command to continue. To shut it down and cancel its jobs, "+
						"run `gdask stop %s` while it is running\n", lc.SchedulerAddress())
				a.warnRemainingJobs(lc, s)
				return lc.Suspend() //nolint:contextcheck // ctx is done, and Suspend has its own deadline
			}
			_, _ = fmt.Fprintln(a.err, "gdask: shutting down; interrupt again to kill")
		case <-lc.Done():
			_, _ = fmt.Fprintln(a.err, "gdask: shutting down because the scheduler stopped")
		}

		return nil
	})
}

// warnRemainingJobs names the setting that keeps jobs running after a signal. It may come
// from a file that was written for `gdask scheduler`.
func (a *app) warnRemainingJobs(lc *cluster.LocalCluster, s *settings.Settings) {
	timeout := cmp.Or(s.Options.Worker.DeathTimeout, worker.DefaultDeathTimeout)
	for _, p := range lc.Pools() {
		// SSH workers exit with their connection.
		if cluster.StartsHere(p.Manager) || p.Manager == "ssh" || len(p.Workers) == 0 {
			continue
		}
		_, _ = textutil.SafeFprintf(a.err,
			"gdask: warning: not cancelling %s on %s, because scheduler.state-directory is set; workers keep their "+
				"results for %v (cluster.death-timeout) and then exit. To have signals cancel jobs, set scheduler.journal to false\n",
			units.Count(len(p.Workers), "job"), p.Manager, timeout)
	}
}

// withCluster starts a cluster, calls use and closes the cluster. Unless journaled is set,
// the cluster ignores the state directory.
func (a *app) withCluster(
	ctx context.Context, s *settings.Settings, journaled bool, use func(*cluster.LocalCluster) error,
) error {
	return a.start(ctx, s, func(s *settings.Settings, started func()) error {
		return a.runClusterFor(ctx, s, journaled, func(lc *cluster.LocalCluster) error {
			started()
			return use(lc)
		})
	})
}

func (a *app) runClusterFor(
	ctx context.Context, s *settings.Settings, journaled bool, use func(*cluster.LocalCluster) error,
) error {
	s.MayAddPools = a.groups != nil
	o, err := s.StartOptions()
	if err != nil {
		return err
	}

	o.Logger = a.logger(s)
	o.Source = s.Source(a.completeOptions)
	o.Scheduler.DisableJournal = !journaled

	if journaled && s.HasTemporaryCertificates() {
		if err := persistCertificatesAt(&o, o.Logger, true); err != nil {
			return err
		}
	}

	reader := a.graphReader(s, o.Logger)
	o.Scheduler.GraphReader = reader

	startCtx, cancel := withStartTimeout(ctx, &o, cmp.Or(a.startTimeout, startTimeout))
	defer cancel()

	var lc *cluster.LocalCluster
	if a.program != nil {
		lc, err = a.program.startCluster(startCtx, o)
	} else {
		lc, err = cluster.LocalWithGroups(startCtx, o, a.groups)
	}
	if err != nil {
		if ctx.Err() != nil { // the original error only reports the cancellation
			err = errors.New("interrupted during cluster startup")
		}
		return errors.Join(err, closeWithTimeout(ctx, reader.Close))
	}

	acceptedwork.Disown(lc) // a command stops on request; only `gdask run` waits, and does so itself
	err = use(lc)
	closeErr := lc.Close() //nolint:contextcheck // it has its own deadline

	// After Suspend, Close returns the same error again.
	if !errors.Is(err, closeErr) {
		err = errors.Join(err, closeErr)
	}
	return errors.Join(err, closeWithTimeout(ctx, reader.Close))
}

// withStartTimeout limits the start of a cluster. Sending Python to its workers can take any time, so
// then only each step is limited, and the pools give up on jobs that stop making progress.
func withStartTimeout(ctx context.Context, o *cluster.LocalOptions, timeout time.Duration) (context.Context, context.CancelFunc) {
	if o.Send != "" {
		return context.WithCancel(ctx)
	}
	return o.WithStartTimeout(ctx, timeout)
}

// closeWithTimeout calls closePart with a timeout of closeTimeout, even if ctx is already done.
func closeWithTimeout(ctx context.Context, closePart func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	return closePart(ctx)
}
