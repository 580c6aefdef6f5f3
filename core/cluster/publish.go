package cluster

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
)

var standalone atomic.Bool

// MarkStandalone declares that this process exists only to run its schedulers. `gdask submit`
// uses other schedulers only if it is told to, because they exit with their program.
func MarkStandalone() { standalone.Store(true) }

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

	identity, err = withOrigin(identity)
	if err != nil {
		return nil, err
	}

	if o.Client == (security.Certificate{}) && o.Scheduler.Cert == o.CAFile {
		o.Client = o.Scheduler
	}
	return schedulerfile.Publish(addresses, identity, o)
}

func withOrigin(identity []byte) ([]byte, error) {
	var fields map[string]any
	if err := json.Unmarshal(identity, &fields); err != nil {
		return nil, err
	}

	origin := schedulerfile.CurrentOrigin(os.Getenv)
	origin.InProgram = !standalone.Load()
	fields["gdask_origin"] = origin
	return json.Marshal(fields)
}
