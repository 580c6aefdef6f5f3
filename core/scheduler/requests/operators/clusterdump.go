package operators

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/helper/dump"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/wire"
)

// dumps produces state dumps one at a time, since dumping a large state uses a lot of memory.
type dumps struct {
	lock     chan struct{}     // held while a dump is in progress
	datasets func() []wire.Key // returns the names of published datasets
}

func dumpHandlers(datasets func() []wire.Key) request.Handlers {
	d := &dumps{lock: make(chan struct{}, 1), datasets: datasets}
	return request.Handlers{
		"get_cluster_state":         d.clusterState,
		"dump_state":                d.dumpState,
		"dump_cluster_state_to_url": d.dumpToURL,
	}
}

// clusterState returns the state of the scheduler and all workers in Dask's dump format,
// omitting the fields listed in exclude.
func (d *dumps) clusterState(c *request.Call) (any, error) {
	var state message.OrderedMap
	err := d.withClusterState(c, func(o message.OrderedMap) error {
		state = o
		return nil
	})
	return message.NewResponse(state), err
}

// dumpState is like clusterState but returns only the scheduler's state.
func (d *dumps) dumpState(c *request.Call) (any, error) {
	exclude, err := c.Texts("exclude")
	if err != nil {
		return nil, err
	}

	unlock, err := d.wait(c.Ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()

	state, err := d.dumpScheduler(c, exclude)
	return message.NewResponse(state), err
}

// dumpToURL writes a dump to the configured dump directory. If none is configured, the
// client must write the dump itself.
func (d *dumps) dumpToURL(c *request.Call) (any, error) {
	path, local := strings.CutPrefix(c.Text("url"), "file://")
	switch {
	case c.Options.DumpDirectory == "":
		return nil, message.PythonError("PermissionError", "dump_cluster_state_to_url: writing dumps on the scheduler is "+
			"disabled; set scheduler.dump-directory, or write the dump from the client")
	case !local && strings.Contains(path, "://"):
		return nil, message.PythonError("ValueError",
			"dump_cluster_state_to_url: unsupported URL %q: only files under %s can be written",
			path, c.Options.DumpDirectory)
	}

	if filepath.IsAbs(path) {
		below, err := filepath.Rel(c.Options.DumpDirectory, path)
		if err != nil {
			return nil, err
		}
		path = below
	}

	name, format, err := dump.FileName(path, c.Text("format"))
	if err != nil {
		return nil, message.PythonError("ValueError", "dump_cluster_state_to_url: %v", err)
	}
	return nil, d.writeDump(c, name, format)
}

// writeDump writes the state to a file in the dump directory. Neither the name nor
// symbolic links can escape that directory.
func (d *dumps) writeDump(c *request.Call, name, format string) (err error) {
	directory := c.Options.DumpDirectory
	root, err := os.OpenRoot(directory)
	if err != nil {
		return fmt.Errorf("dump_cluster_state_to_url: %w", err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()

	return d.withClusterState(c, func(state message.OrderedMap) error {
		raw, err := state.MarshalMsg(nil)
		if err != nil {
			return err
		}
		if err := dump.Create(root, name, format, raw); err != nil {
			return fmt.Errorf("dump_cluster_state_to_url: write to %s: %w", directory, err)
		}

		c.Log.Info("dumped state at client's request", "file", name, "directory", directory)
		return nil
	})
}

// withClusterState calls use with the cluster state while holding the dump lock.
func (d *dumps) withClusterState(c *request.Call, use func(state message.OrderedMap) error) error {
	defer c.CancelOnDisconnect()()

	unlock, err := d.wait(c.Ctx)
	if err != nil {
		return err
	}
	defer unlock()

	exclude, err := c.Texts("exclude")
	if err != nil {
		return err
	}

	state, err := d.readClusterState(c, exclude)
	if err != nil {
		return err
	}
	return use(state)
}

// wait blocks until no other dump is in progress.
func (d *dumps) wait(ctx context.Context) (unlock func(), err error) {
	select {
	case d.lock <- struct{}{}:
		return func() { <-d.lock }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("another cluster dump is in progress: %w", context.Cause(ctx))
	}
}

func (d *dumps) readClusterState(c *request.Call, exclude []string) (message.OrderedMap, error) {
	own, err := d.dumpScheduler(c, exclude)
	if err != nil {
		return nil, err
	}

	states, err := callAllWorkers(c, "dump_state", "exclude", exclude)
	if err != nil {
		return nil, err
	}

	versions, err := callAllWorkers(c, "versions")
	if err != nil {
		return nil, err
	}

	for i := range states {
		if o, ok := states[i].Value.(*wire.Opaque); ok {
			states[i].Value = hideConfig(o)
		}
	}

	versions = slices.DeleteFunc(versions, func(f message.Entry) bool {
		_, failed := f.Value.(string)
		return failed
	})

	return message.OrderedMap{
		{"scheduler", own}, {"workers", states},
		{"versions", message.OrderedMap{{"scheduler", ownVersions(c.Scheduler)}, {"workers", versions}}},
	}, nil
}

// hideConfig redacts passwords and tokens in a worker's configuration.
func hideConfig(o *wire.Opaque) any {
	fields, err := message.SplitMap(*o)
	if err != nil || fields["config"].IsNil() {
		return o
	}

	config, err := dump.Decode(fields["config"].Raw)
	if err != nil {
		config = "<failed to decode: " + err.Error() + ">"
	}

	out := message.OrderedMap{}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		value := fields[name]
		if name != "config" {
			out = append(out, message.Entry{name, &value})
			continue
		}

		raw, err := msgp.AppendIntf(nil, secrets.Redact(config))
		if err == nil {
			out = append(out, message.Entry{name, &wire.Opaque{Raw: raw}})
		}
	}

	return out
}
