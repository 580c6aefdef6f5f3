package plugins

import (
	"context"
	"encoding/json"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
	"github.com/gdask/gdask/sdk/worker"
)

// describeTimeout is how long a plugin may be idle before it describes itself.
const describeTimeout = 10 * time.Second

// Describe starts a temporary plugin process and returns its description. If a normal
// start would fail before the plugin is configured, Describe fails with the same error.
func (l *launcher[C]) Describe(ctx context.Context, e catalog.Entry) (*pluginv1.DescribeResponse, error) {
	spec, err := l.launchSpec(e)
	if err != nil {
		return nil, err
	}

	spec.Locate = nil // the caller asks about this very file
	if spec.StartTimeout <= 0 {
		spec.StartTimeout = describeTimeout
	}
	if !spec.Logger.IsDebug() { // the error includes the last lines of output
		spec.Logger = hclog.NewNullLogger()
	}
	return launch.Describe(ctx, spec)
}

// Version returns the version that an external plugin reports, or "" if it does not start.
func (l *launcher[C]) Version(ctx context.Context, e catalog.Entry) string {
	d, _ := l.descriptions.of(e.Path, e.Name, func() (*pluginv1.DescribeResponse, error) { return l.Describe(ctx, e) })
	return d.GetVersion()
}

// DescribeClass returns the description of a worker class, whether it is built in or a
// plugin, or of a list of classes unless they conflict. A plugin is started for this only
// once, unless its file changes.
func (c *WorkerClasses) DescribeClass(ctx context.Context, class string) (worker.Description, error) {
	list, err := c.resolveList(class)
	if err != nil {
		return worker.Description{}, err
	}

	plan, err := c.planList(ctx, list)
	if err != nil {
		return worker.Description{}, err
	}
	return plan.description, nil
}

func (c *WorkerClasses) describeBuiltin(plugin catalog.Entry) worker.Description {
	if plugin.Python != nil {
		return DescribePythonClass(plugin)
	}
	if builtin := c.builtins[plugin.Name]; builtin != nil {
		return builtin.Describe()
	}

	return worker.Description{ // Dask's own workers
		Kind:         worker.Kind,
		Name:         plugin.Name,
		Runtimes:     []string{"python"},
		Capabilities: []string{pluginhandshake.CapabilityPythonNanny},
	}
}

func descriptionOf(d *pluginv1.DescribeResponse) worker.Description {
	described := worker.Description{
		Kind:           d.Kind,
		Name:           d.Name,
		Version:        d.Version,
		Capabilities:   d.Capabilities,
		Runtimes:       d.Runtimes,
		ConfigSchema:   json.RawMessage(d.ConfigSchema),
		RuntimeSchemas: map[string]json.RawMessage{},
	}
	for name, schema := range d.RuntimeSchemas {
		described.RuntimeSchemas[name] = json.RawMessage(schema)
	}
	return described
}

// DescribePythonClass returns the description of an entry whose Python field is set.
func DescribePythonClass(e catalog.Entry) worker.Description {
	d := worker.Description{
		Kind:         worker.Kind,
		Name:         e.Name,
		Version:      e.Python.Version,
		ConfigSchema: e.Python.Schema,
		Runtimes:     []string{"go", "python", "command"},
		Capabilities: []string{pluginhandshake.CapabilityPythonNanny},
	}
	if e.Python.Dask != "" {
		d.Runtimes = []string{"python"}
	}
	return d
}

// versionOf returns the version of the named plugin's executable at path. It is used when
// several files match a plugin's name.
func (l *launcher[C]) versionOf(name, path string) (string, error) {
	d, err := l.descriptions.of(path, name, func() (*pluginv1.DescribeResponse, error) {
		spec, err := l.launchSpec(catalog.Entry{Kind: l.catalog.Kind, Name: name, Path: path})
		if err != nil {
			return nil, err
		}
		spec.Version = ""
		spec.Locate = nil
		spec.StartTimeout = describeTimeout
		return launch.Describe(context.Background(), spec)
	})
	return d.GetVersion(), err
}

// descriptions caches the descriptions of plugin executables.
type descriptions struct {
	mu    sync.Mutex                      // held while querying a plugin
	cache map[[2]string]cachedDescription // by path and name, since arguments differ by name
}

// cachedDescription is a cached description, valid until the file changes.
type cachedDescription struct {
	file        os.FileInfo
	description *pluginv1.DescribeResponse
}

// of returns the description of the named plugin at path, calling query if it is not cached.
func (c *descriptions) of(
	path, name string, query func() (*pluginv1.DescribeResponse, error),
) (*pluginv1.DescribeResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	info, err := os.Stat(path)
	if err != nil {
		return query() // its error explains a missing file better
	}

	key := [2]string{path, name}
	cached, ok := c.cache[key]
	if ok && os.SameFile(cached.file, info) &&
		cached.file.ModTime().Equal(info.ModTime()) && cached.file.Size() == info.Size() {
		return cached.description, nil
	}

	d, err := query()
	if err != nil {
		return nil, err
	}

	if c.cache == nil {
		c.cache = map[[2]string]cachedDescription{}
	}
	c.cache[key] = cachedDescription{file: info, description: d}
	return d, nil
}
