package cluster

import (
	"context"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/comm"
)

// RunScheduler runs a scheduler whose workers are started by others, as `gdask scheduler` does. It ignores the options
// for workers and pools. ctx limits the start.
//
// Once the scheduler listens, RunScheduler calls use, and stops the scheduler when that returns. If use asks to suspend,
// workers and clients wait for the next scheduler at the same address.
func RunScheduler(ctx context.Context, o LocalOptions, use func(*scheduler.Scheduler, *comm.Set) (suspend bool)) error {
	o.Logger = o.logger()
	o.shareSecurity()
	if err := o.setAddress(false); err != nil {
		return err
	}

	set, err := newPluginSet(plan{options: o}, nil, o.newLog(), nil)
	if err != nil {
		return err
	}
	server, err := set.newScheduler() //nolint:contextcheck // requests carry their own contexts
	if err != nil {
		return err
	}

	a := newAgent(set, server)
	a.status = running // there are no pools to wait for
	if err := a.startScheduler(ctx, func() {}); err != nil {
		a.cancel()
		closeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		_ = set.close(closeCtx) // the first error explains more
		return err
	}

	a.publish(ctx)
	suspend := use(server, a.Transports())
	return a.stop(suspend) //nolint:contextcheck // it has its own deadline
}
