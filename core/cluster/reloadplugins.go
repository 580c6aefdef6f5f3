package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/admissionplugin"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// protocolTimeout limits the replacement of a comm plugin.
	protocolTimeout = time.Minute

	// probeTimeout is how long a new comm plugin has to carry a request. It leaves most of the workers' grace period
	// for going back to the old one.
	probeTimeout = 8 * time.Second
)

// policy is one admission plugin of a revision.
type policy struct {
	admission.Stage
	owner *pluginSet
	index int // in the owner's stages
}

func (v *revision) policies() (policies []policy) {
	for i, stage := range v.admission.Stages() {
		policies = append(policies, policy{Stage: stage, owner: v.pluginSet, index: i})
	}
	return policies
}

func (p policy) file() *plugins.File { return p.owner.admission.Started("", p.Name) }

func (p policy) process() *admissionplugin.Plugin { return p.Plugin.(*admissionplugin.Plugin) }

func (p policy) digest() string {
	return digestOf(p.Name, p.Timeout, p.AcceptOnFailure, p.owner.admission.SettingsDigest(p.Name), p.file().Checksum())
}

func (p policy) isEquivalent(other policy) bool { return p.digest() == other.digest() }

// usePolicies starts the revision's policies that do not run yet, and then switches the scheduler to all of them.
func (r *reloader) usePolicies(ctx context.Context, v *revision) error {
	if v.consulted == nil {
		wanted := v.policies()
		for i, p := range wanted {
			if same := slices.IndexFunc(r.started, p.isEquivalent); same >= 0 && !v.replacesAll {
				wanted[i] = r.started[same]
				continue
			}

			if err := v.admission.StartStage(ctx, p.index); err != nil {
				return err
			}
			r.started = append(r.started, p)
		}
		v.consulted = wanted
	}

	// A process that has restarted may have picked up an install. Revisions share it, so it must be told which file is v's.
	for i, p := range v.consulted {
		own := v.policyFiles[i]
		plugins.Pin(p.owner.admission, p.Name, own)
		if own.Equal(p.file()) {
			continue
		}
		if err := p.process().Restart(ctx, "its version was rejected"); err != nil {
			return err
		}
	}

	// The program's own stages precede the plugins.
	stages := slices.Clone(r.options.Scheduler.Admission)
	for _, p := range v.consulted {
		stages = append(stages, p.Stage)
	}

	r.progressMu.Lock()
	defer r.progressMu.Unlock()

	if !slices.Equal(r.policies, v.consulted) {
		r.policies = v.consulted
		r.scheduler.SetAdmission(stages)
	}
	return nil
}

func (r *reloader) stopUnusedPolicies(ctx context.Context) (err error) {
	for _, p := range r.started {
		if !slices.Contains(r.policies, p) {
			err = errors.Join(err, p.owner.admission.StopStage(ctx, p.index))
		}
	}
	r.started = slices.Clone(r.policies)
	return err
}

// protocolName returns the scheduler's protocol if the cluster runs a plugin for it, and otherwise "".
func (r *reloader) protocolName() string {
	if name := comm.SchemeName(r.scheduler.Address()); r.base.protocols.Runs(name) {
		return name
	}
	return ""
}

// checkNewPolicies fails if a policy that has not been accepted refuses everything, including the canaries that would join.
func (r *reloader) checkNewPolicies() error {
	policies, _ := r.runningPlugins()
	for _, p := range policies {
		if !p.owner.promoted && p.owner.stored == nil && !p.AcceptOnFailure && p.process().KeepsFailing() {
			return fmt.Errorf("the new admission plugin %s does not work: %s", p.Name, secrets.RedactText(p.process().Problem()))
		}
	}
	return nil
}

func (r *reloader) protocolDigest(protocols *plugins.CommPlugins) string {
	name := r.protocolName()
	return digestOf(protocols.SettingsDigest(name), protocols.Started("", name).Checksum())
}

func (r *reloader) replacesProtocol(running *plugins.CommPlugins, v *revision) bool {
	name := r.protocolName()
	hasOtherSettings := running.SettingsDigest(name) != v.protocols.SettingsDigest(name)
	return name != "" && (v.replacesAll || hasOtherSettings || !running.Started("", name).Equal(v.protocolFile))
}

// useProtocol replaces the comm plugin if the revision has another. A later reload cannot interrupt it, because
// the cluster may be unreachable until it is done.
func (r *reloader) useProtocol(ctx context.Context, v *revision, o status.ReloadOptions) error {
	previous := r.protocols
	plugins.Pin(v.protocols, r.protocolName(), v.protocolFile)
	if !r.replacesProtocol(previous, v) {
		plugins.Pin(previous, r.protocolName(), v.protocolFile) // as for a policy
		return nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), protocolTimeout)
	defer cancel()
	defer context.AfterFunc(r.ctx, cancel)() //nolint:contextcheck // closing the cluster aborts it

	name := r.protocolName()
	redactor := configjson.NewRedactor(v.options.Plugins.Protocols[name].Config)
	if !o.NoSurge && !v.isRevert() {
		if err := v.protocols.Try(ctx, r.scheduler.Address(), v.options.Security); err != nil {
			return fmt.Errorf("the new comm plugin %s does not work: %w; if it only cannot run next to the old one, "+
				"reload with --no-surge", name, redactor.Error(err))
		}
	}

	if err := r.base.protocols.Replace(ctx, name, v.protocols); err != nil {
		return fmt.Errorf("comm plugin %s could not be replaced: %w", name, err)
	}
	if err := r.probeScheduler(ctx); err != nil {
		err = fmt.Errorf("the new comm plugin %s did not reach the scheduler within %v: %w", name, probeTimeout, redactor.Error(err))
		return errors.Join(err, r.base.protocols.Replace(ctx, name, previous))
	}

	r.progressMu.Lock()
	defer r.progressMu.Unlock()
	r.protocols = v.protocols
	return nil
}

// probeScheduler sends a request as a worker would. The scheduler needs a moment to listen through a new plugin.
func (r *reloader) probeScheduler(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	role := security.Worker
	if len(r.base.pools) == 0 { // a scheduler without pools may have only its own certificate
		role = security.Scheduler
	}
	transports, err := r.base.protocols.Transports().WithSecurity(r.options.Security, role)
	if err != nil {
		return err
	}
	request, err := wire.NewRequest("ncores")
	if err != nil {
		return err
	}

	connections := wire.NewPool(transports.Dial, wire.Settings{WriteTimeout: probeTimeout, Access: transports.Access()}, 1)
	defer func() { _ = connections.Close() }()

	for {
		_, err := connections.CallRaw(ctx, r.scheduler.Address(), request)
		_, hasResponded := errors.AsType[*wire.RemoteError](err)
		if err == nil || hasResponded {
			return nil
		}
		if wait.Sleep(ctx, pollInterval) != nil {
			return err
		}
	}
}
