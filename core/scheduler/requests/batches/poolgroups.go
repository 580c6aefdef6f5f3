package batches

import (
	"context"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/requests/request"
)

// GroupStarter is implemented by clusters that start pools for batches.
type GroupStarter interface {
	// StartGroup starts a pool group unless it is running.
	StartGroup(ctx context.Context, name string) error

	// DefaultGroup returns the group for new batches that name none.
	DefaultGroup() string
}

func startGroup(c *request.Call, name string) (struct{}, error) {
	if starter, ok := c.Pools().(GroupStarter); ok {
		return struct{}{}, starter.StartGroup(c.Ctx, name)
	}
	return struct{}{}, nil
}

// prepareWorkers starts the pools for a batch with options o, and checks that they can run it.
func prepareWorkers(c *request.Call, reference string, spec []byte, o *batch.Options) (warning string, err error) {
	if o == nil {
		return "", nil
	}

	// A command that was given the address sends no request, which must not move a batch to other workers.
	if starter, ok := c.Pools().(GroupStarter); ok && o.Request.Group == "" {
		err := c.Read(func(l *loop.Loop) {
			if reference == "" || !machine(l).KeepRequest(reference, o) {
				o.Request.Group = starter.DefaultGroup()
			}
		})
		if err != nil {
			return "", err
		}
	}

	if err := prepareJobScript(c, spec, o); err != nil || batch.HasOwnJobs(spec) {
		return "", err
	}

	if o.Request.Group != "" {
		if _, err := startGroup(c, o.Request.Group); err != nil {
			return "", err
		}
	}

	if o.Limit == 0 && o.Request.GPUs == 0 {
		return "", nil
	}
	return query(c, func(l *loop.Loop) (string, error) { return batch.CheckCapacity(l.Machine(), o) })
}
