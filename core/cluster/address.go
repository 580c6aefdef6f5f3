package cluster

import (
	"errors"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/worker"
	workeroptions "github.com/gdask/gdask/sdk/worker/options"
)

// setAddress sets the scheduler's listen address, unless Scheduler.Listen is already set.
// isInProcess is true if all workers run in this process.
func (o *LocalOptions) setAddress(isInProcess bool) error {
	if err := o.readAddresses(); err != nil {
		return err
	}

	hasListenOptions := o.Host != "" || o.Interface != "" || o.Protocol != "" || o.SchedulerPort != 0
	switch {
	case len(o.Scheduler.Listen) > 0 && hasListenOptions:
		return errors.New("cluster: Scheduler.Listen cannot be combined with Host, Interface, Protocol or SchedulerPort")
	case len(o.Scheduler.Listen) > 0:
		return nil
	case o.SchedulerPort < 0 || o.SchedulerPort > 65535:
		return field.Errorf("cluster: invalid %s %d: must be between 1 and 65535, or 0 to pick a free port",
			field.Name("SchedulerPort"), o.SchedulerPort)
	}

	args := comm.ListenArgs{
		Host:        o.Host,
		Interface:   o.Interface,
		Protocol:    o.Protocol,
		DefaultPort: o.SchedulerPort,
		Encryption:  o.Security.RequireEncryption || o.Security.HasCertificates(),
	}
	if isInProcess && !hasListenOptions && !args.Encryption {
		args.Protocol = "inproc"
	}

	scheme := comm.SchemeName(args.Protocol)
	if o.Host == "" && o.Interface == "" && scheme != "unix" && scheme != "inproc" {
		args.Host = "127.0.0.1"
	}

	address, err := args.Address()
	if err != nil {
		return field.Errorf("cluster: %s: %w", o.addressField(), err)
	}

	o.Scheduler.Listen = []string{address}
	return nil
}

// readAddresses normalizes user-supplied addresses to the form that cluster components expect.
func (o *LocalOptions) readAddresses() (err error) {
	if o.Host, err = comm.ReadAddress(o.Host); err != nil {
		return field.Errorf("cluster: %s: %w", field.Name("Host"), err)
	}
	if o.ContactAddress, err = comm.ReadAddress(o.ContactAddress); err != nil {
		return field.Errorf("cluster: %s: %w", field.Name("ContactAddress"), err)
	}

	o.Scheduler.Listen = slices.Clone(o.Scheduler.Listen)
	for i, address := range o.Scheduler.Listen {
		if o.Scheduler.Listen[i], err = comm.ReadAddress(address); err != nil {
			return field.Errorf("cluster: %s: %w", field.Name("Scheduler.Listen"), err)
		}
	}

	if o.Worker.DashboardAddress, err = workeroptions.ReadDashboardAddress(o.Worker.DashboardAddress); err != nil {
		return field.Errorf("cluster: %s: %w", field.Name("Worker.DashboardAddress"), err)
	}

	dashboard, err := options.CompleteDashboardAddress(o.Scheduler.DashboardAddress)
	if err != nil {
		return field.Errorf("cluster: invalid %s %q: %w",
			field.Name("Scheduler.DashboardAddress"), o.Scheduler.DashboardAddress, err)
	}
	if dashboard != "" { // "" means disabled or unset
		o.Scheduler.DashboardAddress, err = comm.ReadWebAddress(o.Scheduler.DashboardAddress)
	}
	return err
}

// addressField returns the option to blame for an invalid address.
func (o *LocalOptions) addressField() field.Name {
	switch {
	case o.Host != "":
		return "Host"
	case o.Interface != "":
		return "Interface"
	}
	return "Protocol"
}

// checkContact rejects a contact address that is incomplete or that no pool would use.
func (o *LocalOptions) checkContact(pools []PoolOptions) error {
	const option field.Name = "ContactAddress"
	switch {
	case o.ContactAddress == "":
		return nil
	case !strings.Contains(o.ContactAddress, "://"):
		return field.Errorf("cluster: %s is %q; include the protocol and port, as in tls://gdask-cluster:8786",
			option, o.ContactAddress)
	case !slices.ContainsFunc(pools, func(p PoolOptions) bool { return !p.onThisMachine() }):
		return field.Errorf("cluster: %s has no effect, because all workers run on this machine; remove it or set %s",
			option, field.Name("Manager"))
	}
	return nil
}

// checkReachable returns an error if worker processes would be unable to connect to the scheduler.
func (o *LocalOptions) checkReachable(isInProcess bool) error {
	if isInProcess || !strings.HasPrefix(o.Scheduler.Listen[0], "inproc:") {
		return nil
	}
	return field.Errorf("cluster: %s uses inproc, which worker processes cannot connect to; "+
		"use tcp or unix, or the %s class in %s",
		field.Name("Scheduler.Listen"), worker.Threadpool, field.Name("WorkerClass"))
}

// WorkerAddress returns the listen address for a worker that joins a running scheduler,
// based on Host, Interface and Protocol. port is a number, a range such as 8000:8100, or
// "". An empty result means that the worker chooses its own address.
func (o LocalOptions) WorkerAddress(scheduler, port string) (string, error) {
	if port == "" && o.Host == "" && o.Interface == "" {
		return "", nil
	}

	scheduler, err := comm.ReadAddress(scheduler)
	if err != nil {
		return "", err
	}

	args := comm.ListenArgs{
		Host:       o.Host,
		Port:       port,
		Interface:  o.Interface,
		Protocol:   o.Protocol,
		Encryption: o.Security.RequireEncryption,
	}
	if args.Host == "" && args.Interface == "" && comm.IsLoopback(scheduler) {
		args.Host = "127.0.0.1"
	}
	if scheme, _, ok := strings.Cut(scheduler, "://"); ok && args.Protocol == "" {
		args.Protocol = scheme
	}
	return args.Address()
}
