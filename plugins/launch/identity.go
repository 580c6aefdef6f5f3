package launch

import (
	"context"
	"fmt"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/helper/buildid"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// description caches a plugin's Describe response.
type description struct {
	mu       sync.Mutex
	response *pluginv1.DescribeResponse
}

func (p *Process) describe(ctx context.Context) (*pluginv1.DescribeResponse, error) {
	p.description.mu.Lock()
	defer p.description.mu.Unlock()

	if p.description.response != nil {
		return p.description.response, nil
	}

	resp, err := pluginv1.NewPluginClient(p.conn).Describe(ctx, &pluginv1.DescribeRequest{})
	switch {
	case status.Code(err) == codes.Unimplemented:
		return nil, &versionError{fmt.Sprintf("plugin does not serve %s, which this gdask (%s) requires; "+
			"update whichever of the two is older", pluginhandshake.PluginV1, buildid.Release())}
	case err != nil:
		return nil, fmt.Errorf("describe: %w", err)
	}

	p.description.response = resp
	return resp, nil
}

// Description returns what a configured plugin reported, or nil if the plugin is this program.
func (p *Process) Description() *pluginv1.DescribeResponse {
	p.description.mu.Lock()
	defer p.description.mu.Unlock()
	return p.description.response
}

// Version returns the version that the plugin reported, or "" if the plugin is this program.
func (p *Process) Version() string { return p.Description().GetVersion() }

// identify queries the plugin's identity and returns the services that gdask will use. It
// returns a *process.StartError if the plugin does not match the Spec or has no supported
// version of a service. The query is skipped if the plugin is this program.
func (p *Process) identify(ctx context.Context) (services []string, err error) {
	if p.spec.Path == "" {
		return nil, nil
	}

	startFailed := func(err error) error {
		reason := process.ReasonHandshake
		if isVersionError(err) {
			reason = process.ReasonVersion
		}
		return p.StartFailed(ctx, reason, err)
	}

	d, err := p.describe(ctx)
	if err != nil {
		return nil, startFailed(err)
	}
	if err := p.spec.checkIdentity(d.Kind, d.Name, d.Version); err != nil {
		return nil, startFailed(err)
	}

	services, err = p.chooseServices(d)
	if err != nil {
		return nil, startFailed(err)
	}
	return services, nil
}

// usesSDK reports whether the plugin is known to shut down gracefully when its
// lifeline closes. For other plugins, closing it could interrupt a shutdown in progress.
func (p *Process) usesSDK() bool {
	p.description.mu.Lock()
	defer p.description.mu.Unlock()
	return p.spec.Path == "" || p.description.response.GetSdkVersion() != ""
}

// checkIdentity returns an error if the reported kind, name and version do not match the Spec.
func (s Spec) checkIdentity(kind, name, version string) error {
	if s.AnyName {
		name = s.Name
	}

	if err := CheckIdentity(s.Path, s.Kind, s.Name, kind, name); err != nil {
		return err
	}
	if !catalog.HasVersion(version, s.Version) {
		return fmt.Errorf("%s is version %s, but the configuration requires %s; "+
			"install that version or change plugins.%s.%s.version",
			s.Path, version, s.Version, s.Kind, s.Name)
	}
	return nil
}

// CheckIdentity returns an error if the file at path, found under the given kind and
// name, identifies as a different plugin.
func CheckIdentity(path, kind, name, reportedKind, reportedName string) error {
	switch {
	case reportedKind != kind:
		return fmt.Errorf("%s identifies as a plugin of kind %q, not %q", path, reportedKind, kind)
	case reportedName != name:
		return fmt.Errorf("%s identifies as the %s plugin %q, not %q; rename the file to %s, or set it as plugins.%s.%s.cmd",
			path, kind, reportedName, name, pluginhandshake.BinaryName(kind, reportedName), kind, name)
	}
	return nil
}
