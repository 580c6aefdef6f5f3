package cluster

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/helper/wait"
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
	return keepPublished(context.WithoutCancel(ctx), addresses, identity, o)
}

const republishInterval = 5 * time.Second

// keepPublished publishes the files again whenever they are gone, as after a logout removes XDG_RUNTIME_DIR.
func keepPublished(ctx context.Context, addresses []string, identity []byte, o security.Options) (func() error, error) {
	remove, err := schedulerfile.Publish(addresses, identity, o)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for wait.Sleep(ctx, republishInterval) == nil {
			if schedulerfile.Find(addresses[0]) != nil {
				continue
			}

			removeNew, err := schedulerfile.Publish(addresses, identity, o)
			if err == nil {
				_ = remove() // only its locks are left
				remove = removeNew
			}
		}
	})

	return func() error {
		cancel()
		wg.Wait()
		return remove()
	}, nil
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
