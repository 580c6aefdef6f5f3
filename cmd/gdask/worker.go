package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/cmd/gdask/service"
	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/worker"
)

func (a *app) workerCommand() *cobra.Command {
	var o workerCommandFlags
	cmd := &cobra.Command{
		Use:     "worker [ADDRESS]",
		Version: versionText(),
		Short:   "Run workers for a scheduler",
		Long: "Run workers for the scheduler at ADDRESS. If ADDRESS is omitted, it is read from --scheduler-file,\n" +
			"GDASK_SCHEDULER_ADDRESS or DASK_SCHEDULER_ADDRESS.\n\n" +
			"The command exits when all workers have exited. On Ctrl-C, the workers first hand their data over\n" +
			"to other workers. Workers that lose their scheduler keep their results and wait for a new one at\n" +
			"the same address. They exit with an error after --death-timeout (default 5 minutes). If the\n" +
			"scheduler is shut down with `gdask stop`, they exit immediately.",
		Args: arguments(0, 1, "a scheduler address"),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.hasWorkers = cmd.Flags().Changed("nworkers")
			o.hasProtocol = cmd.Flags().Changed("protocol")
			if err := a.takeSnapshot(); err != nil {
				return err
			}

			s, err := a.load(cmd.Flags(), settings.WorkerFlagKeys())
			if err != nil {
				return err
			}

			s, err = a.check(s, func(s *settings.Settings) error {
				return errors.Join(s.CheckCertificates(security.Worker), s.Options.RejectSend("gdask worker runs on this machine's Python"))
			})
			if err != nil {
				return err
			}

			if warning := poolClassWarning(&s.Options); warning != "" {
				_, _ = textutil.SafeFprintf(a.err, "gdask: warning: %s; pass --worker-class\n", warning)
			}

			if a.getenv(process.LifelineEnv) == "" { // a Python program applies these keys, and shows the warnings
				a.warn(s, settings.WithoutPools)
			}

			ctx, stop, err := service.CancelOnParentExit(cmd.Context())
			if err != nil {
				return err
			}
			defer stop()

			// Start over whenever a new scheduler replaces the file before a worker has joined.
			for {
				found, err := o.findScheduler(ctx, a, s, args)
				if err == nil {
					err = service.WithPidFile(o.pidFile, func() error { return a.runWorkers(ctx, s, found, &o) })
				}
				if !errors.Is(err, schedulerfile.ErrReplaced) {
					return err
				}
			}
		},
	}

	f := cmd.Flags()
	o.addTo(f)
	addGroup(f, "Workers", settings.AddWorkerFlags)
	addGroup(f, "Security", settings.AddTLSFlags)
	addGroup(f, "Logs and files", settings.AddLogFlags, func(f *pflag.FlagSet) {
		service.AddPidFlag(f, &o.pidFile)
	})

	showKeys(f, settings.WorkerFlagKeys())
	return cmd
}

// runWorkers runs workers until ctx is done or the last one exits. It returns
// schedulerfile.ErrReplaced if the scheduler was replaced before a worker could join it.
func (a *app) runWorkers(
	ctx context.Context, s *settings.Settings, found *schedulerfile.File, o *workerCommandFlags,
) (err error) {
	plan, err := o.plan(s, found.Address, a.logger(s))
	if err != nil {
		return err
	}

	classes, err := a.newWorkerClasses(s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeWithTimeout(ctx, classes.Close)) }()
	defer service.FreeMemoryWhenIdle(ctx)()

	if plan, err = a.withSuggestedWorkers(ctx, s, classes, *o, plan); err != nil {
		return err
	}

	if s.Options.Scheduler.Programs.Senders == options.Nobody {
		if err := a.rejectClientCode(ctx, classes, plan.class, plan.workers); err != nil {
			return err
		}
	}

	startCtx, stop := found.UntilReplaced(ctx)
	defer stop()

	running := make([]worker.Handle, len(plan.workers))
	for i := range running {
		if found.Path != "" {
			plan.workers[i].SchedulerFile, _ = filepath.Abs(found.Path) // a plugin has another working directory
		}

		running[i], err = a.startWorker(startCtx, classes, plan.class, plan.workers[i])
		switch {
		case err != nil && ctx.Err() != nil: // an interrupt is not a failure
			return waitForWorkers(ctx, running[:i])
		case err != nil && errors.Is(context.Cause(startCtx), schedulerfile.ErrReplaced):
			return schedulerfile.ErrReplaced
		case errors.Is(err, context.DeadlineExceeded):
			return schedulerfile.Unreachable(found.Path, err)
		case err != nil:
			return err
		}

		_, _ = fmt.Fprintf(a.out, "Worker at: %s (process %d)\n", running[i].Address(), running[i].Pid())
	}

	stop()
	return waitForWorkers(ctx, running)
}

// rejectClientCode applies programs.senders: nobody to workers, whose scheduler may have another configuration.
func (a *app) rejectClientCode(
	ctx context.Context, classes *plugins.WorkerClasses, class string, workers []worker.StartOptions,
) error {
	for i := range workers {
		limit, err := classes.RuntimesWithoutClientCode(ctx, class, workers[i])
		if err != nil {
			return err
		}

		if i == 0 && len(limit) != len(workers[i].Runtimes) {
			_, _ = fmt.Fprintln(a.err,
				"gdask: programs.senders is nobody, so the workers start no Python or commands for clients; "+
					"to allow them, list them in --runtimes")
		}
		workers[i].Runtimes = limit
	}
	return nil
}

func (a *app) startWorker(
	ctx context.Context, classes *plugins.WorkerClasses, class string, o worker.StartOptions,
) (worker.Handle, error) {
	timeout := cmp.Or(o.DeathTimeout, worker.DefaultDeathTimeout)
	limit := max(timeout, a.settings.Options.Plugins.WorkerStartTimeout(class))
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	for _, name := range plugins.SplitClasses(class) {
		if _, err := classes.Resolve(name); err != nil {
			return nil, err
		}
	}

	stopWarning := logs.WhenSlow(min(3*time.Second, timeout/10), func() {
		_, _ = fmt.Fprintf(a.err, "gdask: no worker has joined scheduler %s yet; retrying for up to %v; "+
			"check that it is running, and prints this address as \"Scheduler at\"\n", o.Scheduler, limit)
	})
	defer stopWarning()

	w, err := classes.StartWorker(ctx, class, class == worker.Threadpool, o)
	switch {
	case err == nil:
		return w, nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return nil, fmt.Errorf("%s worker failed to join scheduler %s within %v: %w%s",
			class, o.Scheduler, limit, err, cluster.StartTimeoutAdvice(class))
	case errors.Is(err, context.DeadlineExceeded): // the worker's own timeout expired first
		return nil, fmt.Errorf("%s worker failed to join scheduler %s within %v: %w", class, o.Scheduler, timeout, err)
	}
	return nil, fmt.Errorf("%s worker failed to join scheduler %s: %w", class, o.Scheduler, err)
}

// waitForWorkers blocks until ctx is done or all workers have exited. It returns the
// errors of the workers that exited.
func waitForWorkers(ctx context.Context, running []worker.Handle) error {
	var errs []error
	for _, w := range running {
		select {
		case <-w.Done():
			errs = append(errs, w.Err())
		case <-ctx.Done():
			return errors.Join(errs...)
		}
	}
	return errors.Join(errs...)
}
