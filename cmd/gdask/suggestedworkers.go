package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gdask/gdask/cmd/gdask/operate"
	"github.com/gdask/gdask/core/cluster/settings"
	"github.com/gdask/gdask/plugins"
)

// withSuggestedWorkers returns a plan with as many workers as the class suggests, unless the user set a number.
func (a *app) withSuggestedWorkers(
	ctx context.Context, s *settings.Settings, classes *plugins.WorkerClasses, o workerCommandFlags, plan *workerPlan,
) (*workerPlan, error) {
	// The cluster classes of the Python package, which set this variable, run one command per worker.
	isForPython := slices.ContainsFunc(a.environ, func(v string) bool { return strings.HasPrefix(v, "GDASK_PYTHON_WORKER_NUMBERED=") })
	if isForPython || (o.hasWorkers && o.workers != "auto") {
		return plan, nil
	}

	n, err := classes.SuggestWorkers(ctx, plan.class)
	if err != nil || n == 0 {
		return plan, err
	}

	o.workers = strconv.Itoa(n)
	if plan, err = o.plan(s, plan.workers[0].Scheduler, a.logger(s)); err != nil {
		return nil, fmt.Errorf("the worker class suggests --nworkers=%d: %w", n, err)
	}
	return plan, nil
}

// pythonCountCommand tells Python's cluster classes how many workers to start; see
// sdk/python/gdask/_clusters/pythonworker.py.
func (a *app) pythonCountCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:    "python-worker-count",
		Short:  "Print the number of workers that the worker class suggests, or 0",
		Hidden: true,
		Args:   arguments(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			s, err := a.load(cmd.Flags(), settings.WorkerFlagKeys())
			if s == nil { // the start of the cluster reports errors in other keys
				return err
			}

			classes, err := a.newWorkerClasses(s)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, closeWithTimeout(cmd.Context(), classes.Close)) }()

			n, err := classes.SuggestWorkers(cmd.Context(), s.Options.WorkerClass)
			if err != nil {
				return err
			}
			return operate.WriteJSON(a.out, n)
		},
	}

	addGroup(cmd.Flags(), "Workers", settings.AddWorkerFlags)
	return cmd
}
