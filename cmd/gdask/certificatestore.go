package main

import (
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler/statefile"
	"github.com/gdask/gdask/sdk/security"
)

// persistCertificates reuses the temporary certificates of the previous scheduler at the
// same address, so that workers and clients can reconnect.
func persistCertificates(o *cluster.LocalOptions, log hclog.Logger) error {
	return persistCertificatesAt(o, log, false)
}

// persistCertificatesAt implements persistCertificates. keepsPort is set for a cluster, which
// remembers a port that it chose itself.
func persistCertificatesAt(o *cluster.LocalOptions, log hclog.Logger, keepsPort bool) error {
	scheduler, err := o.SchedulerOptions()
	if err != nil {
		return err
	}
	if !keepsPort && strings.HasSuffix(scheduler.Listen[0], ":0") {
		return nil // peers cannot reconnect to a random port
	}

	directory, err := statefile.Directory(o.Scheduler.StateDirectory)
	if err != nil {
		return err
	}

	certs, renewed, err := security.KeptTemporary(statefile.CertificatesPath(directory, scheduler.Listen[0]))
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
