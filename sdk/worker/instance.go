package worker

import (
	"context"

	"github.com/gdask/gdask/sdk/helper/usermetrics"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/instance"
)

// Instance builds an executor and calls its Setup method, as a starting worker would. It
// is intended for use by package workertest.
func (c *Class) Instance(ctx context.Context) (*instance.Instance, error) {
	ex, err := c.executor(ctx)
	if err != nil {
		return nil, err
	}

	commands := newCommands(ex, InfoFrom(ctx).Environment)
	table := c.runtimes(ex, commands)
	inst := &instance.Instance{
		OneCallPerThread: c.opts.oneCall,
		Runtimes:         table.Names(),
		Table:            table,
		Teardown: func() error {
			commands.runner.Close()
			return teardown(ex)
		},
	}

	if ex != nil {
		inst.Execute = func(ctx context.Context, run *exec.Run) (any, error) { return c.execute(ctx, ex, run) }
	}
	if p, ok := ex.(Pause); ok {
		inst.Pause = p.Pause
	}
	if m, ok := ex.(Metrics); ok {
		inst.Metrics = func(ctx context.Context) []usermetrics.Metric { return metricsOf(ctx, m) }
	}

	return inst, nil
}
