package plugins

import (
	"context"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/launch"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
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
	if spec.StartTimeout <= 0 {
		spec.StartTimeout = describeTimeout
	}
	if !spec.Logger.IsDebug() { // the error includes the last lines of output
		spec.Logger = hclog.NewNullLogger()
	}
	return launch.Describe(ctx, spec)
}

// versions queries plugins for their versions and caches the results. It is used when
// several files match a plugin's name.
type versions struct {
	kind string
	spec func(catalog.Entry) (launch.Spec, error)

	mu    sync.Mutex // held while querying a plugin
	known map[string]knownVersion
}

// knownVersion is a cached version, valid until the file changes.
type knownVersion struct {
	file    os.FileInfo
	version string
}

// of returns the version of the named plugin's executable at path.
func (v *versions) of(name, path string) (string, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	file, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	k, ok := v.known[path]
	if ok && os.SameFile(k.file, file) && k.file.ModTime().Equal(file.ModTime()) && k.file.Size() == file.Size() {
		return k.version, nil
	}
	spec, err := v.spec(catalog.Entry{Kind: v.kind, Name: name, Path: path})
	if err != nil {
		return "", err
	}
	spec.Version, spec.StartTimeout = "", describeTimeout
	d, err := launch.Describe(context.Background(), spec)
	if err != nil {
		return "", err
	}
	v.known[path] = knownVersion{file, d.Version}
	return d.Version, nil
}
