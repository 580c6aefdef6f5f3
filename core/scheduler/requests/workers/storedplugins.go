package workers

import (
	"context"
	"errors"
	"fmt"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/wire"
)

func (w *Workers) pluginsOf(u *uploads.Upload) *plugins {
	if u.Role == uploads.Nanny {
		return w.nannyPlugins
	}
	return w.plugins
}

// OfferPlugin gives a stored plugin to the workers or nannies that register from now on.
func (w *Workers) OfferPlugin(u *uploads.Upload) {
	w.pluginsOf(u).forPeers(u.Go).add(u, false)
}

// WithdrawPlugin undoes OfferPlugin.
func (w *Workers) WithdrawPlugin(u *uploads.Upload) {
	w.pluginsOf(u).forPeers(u.Go).remove(u.ID)
}

// InstallPlugin sets up a stored plugin on the workers or nannies with the given addresses.
func (w *Workers) InstallPlugin(ctx context.Context, u *uploads.Upload, addresses map[string]bool) error {
	p := w.pluginsOf(u)
	to := peerSet{present: true, started: forwardsLogs(u.Name), only: addresses}
	responses, err := p.sendToPeers(w.scheduler.NewCall(ctx), to, p.setup(u))
	if err != nil {
		return err
	}
	return setupErrors(responses)
}

// UninstallPlugin tears down a stored plugin on all workers or nannies.
func (w *Workers) UninstallPlugin(ctx context.Context, u *uploads.Upload) error {
	p := w.pluginsOf(u)
	to := peerSet{present: true, started: forwardsLogs(u.Name)}
	_, err := p.sendToPeers(w.scheduler.NewCall(ctx), to, p.teardown(u.ID))
	return err
}

// setupErrors joins the errors in the result of sendToPeers.
func setupErrors(responses any) error {
	encoded, err := wire.AppendValue(nil, responses)
	if err != nil {
		return err
	}

	var failures []error
	byAddress := wire.Opaque{Raw: encoded}
	err = byAddress.Each(func(address string, response wire.Opaque) {
		failures = append(failures, setupError(address, response))
	})
	return errors.Join(append(failures, err)...)
}

func setupError(address string, response wire.Opaque) error {
	outcome, _ := response.Field("status")
	if outcome.Text() != "error" {
		return nil
	}

	text, _ := response.Field("exception_text")
	return fmt.Errorf("%s: %s", address, message.Text(text))
}
