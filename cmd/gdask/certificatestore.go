package main

import (
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/statefile"
	"github.com/gdask/gdask/sdk/security"
)

// persistCertificates reuses the temporary certificates of the previous scheduler,
// so that workers and clients can reconnect.
func persistCertificates(o *cluster.LocalOptions, log hclog.Logger) error {
	return persistCertificatesAt(o, log, false)
}

// persistCertificatesAt implements persistCertificates. A cluster, unlike a scheduler,
// remembers a port that it chose itself.
func persistCertificatesAt(o *cluster.LocalOptions, log hclog.Logger, isCluster bool) error {
	scheduler, err := o.SchedulerOptions()
	if err != nil {
		return err
	}
	if (scheduler.StateDirectory == "" || scheduler.DisableJournal) && strings.HasSuffix(scheduler.Listen[0], ":0") {
		return nil // no scheduler will continue this one
	}

	directory, err := statefile.Directory(o.Scheduler.StateDirectory)
	if err != nil {
		return err
	}

	if isCluster {
		scheduler.JournalOwner = statefile.Owner{IsCluster: true, GivenName: o.Name}
	}
	entry, err := statefile.Choose(options.JournalQuery(&scheduler, scheduler.Listen[0]))
	if err != nil {
		return err
	}

	path := statefile.CertificatesPath(directory, entry.CertificatesAddress(scheduler.Listen[0]))
	if scheduler.StateDirectory == "" {
		path = statefile.MigrateCertificates(path)
	}

	certs, renewed, err := security.KeptTemporary(path)
	if err != nil {
		return err
	}
	if renewed != nil {
		log.Warn("workers and programs using the old certificates cannot connect", "error", renewed)
	}

	o.Security.CAFile = certs.CAFile
	o.Security.Client = certs.Client
	o.Security.Scheduler = certs.Scheduler
	o.Security.Worker = certs.Worker
	return nil
}
