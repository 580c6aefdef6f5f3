package cluster

import (
	"context"
	"errors"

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

	p := plan{options: o}
	history, stored, err := p.continueVersions(ctx, workersPython{}, !o.Scheduler.DisableJournal)
	if err != nil {
		return err
	}

	set, err := newPluginSet(p, nil, o.newLog(), nil)
	if err != nil {
		return err
	}
	set.useVersions(history.store, stored)
	server, err := set.newScheduler() //nolint:contextcheck // requests carry their own contexts
	if err != nil {
		return err
	}

	a := newAgent(set, server)
	a.versions = history
	a.status = running // there are no pools to wait for
	if err := a.startScheduler(ctx, func() {}); err != nil {
		a.cancel()
		closeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		_ = errors.Join(set.close(closeCtx), history.close()) // the first error explains more
		return err
	}

	a.publish(ctx)
	a.isUp.Store(true)
	if a.reloader != nil {
		a.wg.Go(a.reloader.watchVersions)
	}
	suspend := use(server, a.Transports())
	return a.stop(suspend) //nolint:contextcheck // it has its own deadline
}
