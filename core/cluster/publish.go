package cluster

import (
	"context"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
)

// Publish makes a scheduler's token and certificates available to the current user's
// other processes on this machine. A self-signed certificate is shared by all cluster
// components, so in that case clients are given the scheduler's. The caller must call
// withdraw when the scheduler stops.
func Publish(ctx context.Context, s *scheduler.Scheduler, o security.Options) (withdraw func() error, err error) {
	addresses := slices.DeleteFunc(s.Addresses(), func(a string) bool { return strings.HasPrefix(a, "inproc:") })
	if len(addresses) == 0 {
		return func() error { return nil }, nil
	}

	identity, err := s.Identity(ctx)
	if err != nil {
		return nil, err
	}

	if o.Client == (security.Certificate{}) && o.Scheduler.Cert == o.CAFile {
		o.Client = o.Scheduler
	}
	return schedulerfile.Publish(addresses, identity, o)
}
