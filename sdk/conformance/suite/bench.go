package suite

import (
	"context"
	"fmt"
	"time"
)

// benchRules report the plugin's performance.
var benchRules = []rule{
	{name: "bench/start", measures: true, check: benchStart},
	{name: "bench/control", measures: true, check: with((*env).startPlugin, benchControl)},
	{name: "bench/tasks", measures: true, check: benchTasks},
	{name: "bench/data", measures: true, check: benchData},
}

func benchStart(ctx context.Context, e *env) error {
	start := time.Now()
	p, err := e.startPlugin(ctx)
	if err != nil {
		return err
	}
	if err := p.health(ctx); err != nil {
		return err
	}

	e.logf("time from start to first response: %v", time.Since(start).Round(100*time.Microsecond))
	return nil
}

func benchControl(ctx context.Context, e *env, p *plugin) error {
	const calls = 200
	start := time.Now()

	for range calls {
		if err := p.health(ctx); err != nil {
			return err
		}
	}

	e.logf("round trip on the control connection: %v", (time.Since(start) / calls).Round(time.Microsecond))
	return nil
}

func benchTasks(ctx context.Context, e *env) error {
	p, s, err := e.startWithSpecs(ctx)
	if err != nil {
		return err
	}

	const tasks = 1000
	start := time.Now()

	for i := range tasks {
		if err := p.session.compute(fmt.Sprint("bench-", i), s.Runtime, s.Quick); err != nil {
			return err
		}
	}

	for i := range tasks {
		if _, err := p.session.waitForResult(ctx, fmt.Sprint("bench-", i)); err != nil {
			return err
		}
	}

	verb := "done"
	if !s.canRun {
		verb = "refused"
	}

	e.logf("tasks %s with one slot: %.0f per second", verb, tasks/time.Since(start).Seconds())
	return nil
}

func benchData(ctx context.Context, e *env) error {
	p, s, err := e.startWithSpecs(ctx)
	if err != nil {
		return err
	}
	if !s.canRun || len(s.Large.Raw) == 0 {
		return fmt.Errorf("the worker class has no task that produces a large result")
	}

	if err := p.produce(ctx, "large", s.Runtime, s.Large); err != nil {
		return err
	}

	start := time.Now()
	v, err := p.session.value(ctx, "large")
	if err != nil {
		return err
	}

	e.logf("transfer rate from worker to peer: %.0f MiB/s", float64(v.Nbytes())/(1<<20)/time.Since(start).Seconds())
	return nil
}
