package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/cmd/gdask/settings"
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
