package worker

import (
	"context"
	"errors"

	"github.com/gdask/gdask/sdk/worker/internal/instance"
)

// Instance builds an executor and calls its Setup method, as a starting worker would. It
// is intended for use by package workertest.
func (c *Class) Instance(ctx context.Context) (*instance.Instance, error) {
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
