package worker

import (
	"context"
	"errors"

	"github.com/gdask/gdask/sdk/worker/internal/instance"
)

// internalsHolder is an unexported name under which Class embeds an instance.Holder.
type internalsHolder = instance.Holder

// exposeInternals makes [instance.InternalsOf] work for the class. Its options must be final.
func (c *Class) exposeInternals() {
	o := &c.opts
	c.internalsHolder = instance.Hold(instance.Internals{
		NewInstance:      c.newInstance,
		ServeLayer:       c.serveLayer,
		SetDefaultLogger: c.setDefaultLogger,
		NeedsOwnEngine:   o.ownEngine || o.registry != nil || o.transports != nil || o.hasPythonSetup(),
		RequiresPython:   o.python.Required,
	})
}

// newInstance builds an executor and calls its Setup method, as a starting worker would.
func (c *Class) newInstance(ctx context.Context) (*instance.Instance, error) {
	s := newStack(InfoFrom(ctx).Environment)
	if err := s.setUp(ctx, c, nil); err != nil {
		return nil, errors.Join(err, s.teardown())
	}

	table, err := combineRuntimes(s.middlewares)
	if err != nil {
		return nil, errors.Join(err, s.teardown())
	}

	return &instance.Instance{
		Execute:          s.executeFunc(),
		OneCallPerThread: s.oneCallPerThread(),
		Runtimes:         table.Names(),
		Table:            table,
		Pause:            func(paused bool) { s.pause(paused, InfoFrom(ctx).Logger) },
		Metrics:          s.metricsFunc(),
		Teardown:         s.teardown,
	}, nil
}
