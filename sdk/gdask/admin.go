package gdask

import (
	"context"
	"errors"
	"runtime"
	"runtime/debug"

	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/helper/dump"
)

// Admin provides administrative access to a cluster. Its methods inspect the cluster and
// make changes that affect all clients. Obtain one from [Client.Admin].
type Admin struct{ c *Client }

// Admin returns the administrative handle for the client's cluster.
func (c *Client) Admin() Admin { return Admin{c} }

// SchedulerInfo returns the scheduler's identity, as Dask calls it: nested maps with its
// type, id, address, services, start time, workers and totals.
func (a Admin) SchedulerInfo(ctx context.Context) (map[string]any, error) {
	return a.c.client.SchedulerInfo(ctx)
}

// WriteSchedulerFile writes a file from which Go and Python clients and workers can read
// the scheduler's address; see ClientOptions.SchedulerFile. It fails if the client was
// created from a scheduler file or has already written one.
func (a Admin) WriteSchedulerFile(ctx context.Context, path string) error {
	return a.c.client.WriteSchedulerFile(ctx, path)
}

// Versions holds version information for each component of a cluster. Each component's
// map has the keys "host" and "packages".
type Versions struct {
	Client, Scheduler map[string]any
	Workers           map[string]map[string]any // keyed by address
}

// Versions returns the versions of the client, the scheduler and the workers.
// Incompatible components never appear, because they refuse to connect. Unresponsive
// workers are omitted.
func (a Admin) Versions(ctx context.Context) (Versions, error) {
	v := Versions{
		Client: map[string]any{
			"host":     map[string]any{"OS": runtime.GOOS, "machine": runtime.GOARCH},
			"packages": map[string]any{"gdask": Version(), "go": runtime.Version()},
		},
		Workers: map[string]map[string]any{},
	}

	reply, err := a.c.client.Call(ctx, "versions")
	if err != nil {
		return v, err
	}
	v.Scheduler = mapOf(reply.Raw)

	err = a.c.callWorkers(ctx, "versions", nil, func(worker string, reply []byte) {
		v.Workers[worker] = mapOf(reply)
	})
	return v, err
}

// mapOf decodes a msgpack map. It returns nil for any other value.
func mapOf(raw []byte) map[string]any {
	v, _ := dump.Decode(raw) // nil on error
	m, _ := v.(map[string]any)
	return m
}

// modulePath is this module's path as it appears in build info.
const modulePath = "github.com/gdask/gdask"

// Version returns the version of gdask linked into this program, or "devel" if the build
// info does not record one.
func Version() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "devel"
	}

	for _, m := range append(info.Deps, &info.Main) {
		if m.Path == modulePath && m.Version != "" && m.Version != "(devel)" {
			return m.Version
		}
	}
	return "devel"
}

// Cancel cancels the tasks behind fs even if other clients still want their results.
// Every client's futures for those tasks fail with a [*CancelledError]. To cancel only
// this client's futures, use the [Cancel] function.
func (a Admin) Cancel(fs ...AnyFuture) { cancelFutures(fs, true) }

// Shutdown stops the scheduler and all workers, which fails every client's futures, and
// then closes this client. It does not wait for fire-and-forget tasks or batches.
// The context applies only to the request to the scheduler; [Client.Close] has its own timeout.
func (a Admin) Shutdown(ctx context.Context) error {
	acceptedwork.Disown(a.c.cluster) // its Close must not wait
	if a.c.ownCluster != nil {
		return a.c.Close()
	}

	reply, err := a.c.client.Call(ctx, "terminate", "reply", true)
	if missed, ok := reply.Field("missed"); ok {
		a.c.logger.Warn("absent workers missed the shutdown, and exit after their death timeout", "workers", missed.Text())
	}
	return errors.Join(err, a.c.Close())
}
