package cluster

import (
	"slices"
	"strings"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler/statefile"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/security"
)

// newEncryptedPlan is like newPlan, but generates certificates if workers may start on other hosts, because tasks
// carry credentials and data. This is the only place that decides so, for all launchers.
//
// A cluster with groups cannot know its workers yet. If it listens on loopback, it keeps the faster tcp there, and
// uses the certificates for the address that it adds for jobs.
func newEncryptedPlan(o LocalOptions, m machine.Capacity, hasGroups bool) (plan, error) {
	pools, _ := o.pools() // newPlan reports the errors
	isRemote := slices.ContainsFunc(pools, func(p PoolOptions) bool { return !p.onThisMachine() })

	scheme := o.chosenScheme()
	hasChosen := (scheme != "" && scheme != "tls") || o.Security.HasCertificates() || o.Security.AllowUnauthenticated
	if hasChosen || (!isRemote && !hasGroups) {
		return newPlan(o, m)
	}

	listen, _ := o.SchedulerOptions() // newPlan reports an invalid address
	if !isRemote && scheme == "" && !o.Security.RequireEncryption && slices.ContainsFunc(listen.Listen, comm.IsLoopback) {
		o.Protocol = comm.DefaultScheme
	} else {
		o.Security.RequireEncryption = true
	}

	certificates, err := security.Temporary()
	if err != nil {
		return plan{}, err
	}
	o.Security = withCertificates(o.Security, certificates)

	p, err := newPlan(o, m)
	p.generatedCertificates = true
	return p, err
}

// chosenScheme returns a protocol that the options name, or "". It is tls only if they name no other.
func (o *LocalOptions) chosenScheme() string {
	schemes := []string{comm.SchemeName(o.Protocol)}
	for _, address := range append([]string{o.Host, o.ContactAddress}, o.Scheduler.Listen...) {
		if scheme, _, ok := strings.Cut(address, "://"); ok {
			schemes = append(schemes, scheme)
		}
	}

	chosen := ""
	for _, scheme := range schemes {
		if scheme != "" && (chosen == "" || chosen == "tls") {
			chosen = scheme
		}
	}
	return chosen
}

// continuePrevious gives p the identity and the certificates of the cluster's earlier process. o has the options of p as given.
func (p *plan) continuePrevious(o LocalOptions) error {
	if err := p.options.chooseIdentity(); err != nil {
		return err
	}

	// Even if it no longer has remote pools, their workers must reconnect to hand over their results.
	if !p.generatedCertificates && o.chosenScheme() == "" && p.options.wasEncrypted() {
		o.Protocol = "tls"
		o.Scheduler.StateDirectory = p.options.Scheduler.StateDirectory
		encrypted, err := newEncryptedPlan(o, machine.LocalCapacity(), true)
		if err != nil {
			return err
		}

		*p = encrypted
		if err := p.options.chooseIdentity(); err != nil {
			return err
		}
	}
	return p.keepCertificates()
}

// wasEncrypted reports whether the cluster continues a journal that was served with generated certificates.
func (o *LocalOptions) wasEncrypted() bool {
	if !o.hasJournal() || o.Security.HasCertificates() || o.Security.AllowUnauthenticated {
		return false
	}

	directory, _ := statefile.Directory(o.Scheduler.StateDirectory) // fails only for the default directory
	entry, err := o.journalEntry()
	return err == nil && entry.HasState() && strings.HasPrefix(entry.Address, "tls://") &&
		pathExists(statefile.CertificatesPath(directory, entry.CertificatesAddress(entry.Listen)))
}

// journalEntry returns the entry that chooseIdentity has selected.
func (o *LocalOptions) journalEntry() (statefile.Entry, error) {
	return statefile.Choose(statefile.Query{Base: o.Scheduler.StateDirectory, Name: o.Scheduler.JournalName, Addresses: o.Scheduler.Listen})
}

// keepCertificates replaces generated certificates with the ones from the cluster's earlier process, which its jobs and
// clients still use. It must follow chooseIdentity.
func (p *plan) keepCertificates() error {
	o := &p.options
	if !p.generatedCertificates || !o.hasJournal() {
		return nil
	}

	directory, _ := statefile.Directory(o.Scheduler.StateDirectory) // fails only for the default directory
	entry, err := o.journalEntry()
	if err != nil {
		return err
	}

	kept, renewed, err := security.KeptTemporary(statefile.CertificatesPath(directory, entry.CertificatesAddress(o.Scheduler.JournalOwner.Listen)))
	if err != nil { // as on a full disk, which the journal also survives
		o.Logger.Warn("failed to save the cluster's certificates; after a restart, its jobs and clients cannot reconnect", "error", err)
		return nil
	}
	if renewed != nil {
		o.Logger.Warn("workers and programs using the old certificates cannot connect", "error", renewed)
	}

	o.Security = withCertificates(o.Security, kept)
	o.shareSecurity()
	for i := range p.pools {
		p.pools[i].worker.Security = o.Worker.Security
	}
	return nil
}

func withCertificates(o, from security.Options) security.Options {
	o.CAFile = from.CAFile
	o.Client = from.Client
	o.Scheduler = from.Scheduler
	o.Worker = from.Worker
	return o
}
