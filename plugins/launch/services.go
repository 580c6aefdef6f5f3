package launch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// service is a gRPC service and its supported versions. Each version has its own name,
// such as gdask.worker.v1.Worker.
type service struct {
	versions []string // supported versions, most preferred first
	method   string   // a method present in every version
}

// servicesOf returns the services that gdask uses for a plugin kind.
func servicesOf(kind string) []service {
	base := service{[]string{pluginhandshake.PluginV1}, "Configure"}
	switch kind {
	case pluginhandshake.KindWorker:
		return []service{base, {[]string{pluginhandshake.WorkerV1}, "Start"}}
	case pluginhandshake.KindComm:
		return []service{base, {[]string{pluginhandshake.CommV1}, "Serve"}}
	case pluginhandshake.KindCluster:
		return []service{base, {[]string{pluginhandshake.ClusterV1}, "Submit"}}
	}
	return []service{base}
}

// chooseServices returns the best mutually supported version of each service.
//
// Up to 0.1, gdask ignored the plugin's service list, so the list may be missing or
// inaccurate. An unlisted service is treated as missing only if probing for it also
// fails.
func (p *Process) chooseServices(ctx context.Context, d *pluginv1.DescribeResponse) (use []string, err error) {
	for _, s := range servicesOf(p.spec.Kind) {
		best := slices.IndexFunc(s.versions, func(name string) bool { return slices.Contains(d.Services, name) })
		if best < 0 {
			best = slices.IndexFunc(s.versions, func(name string) bool { return p.serves(ctx, name, s.method) })
		}
		if best < 0 {
			return nil, s.missing(d)
		}
		use = append(use, s.versions[best])
	}
	return use, nil
}

// serves reports whether the plugin implements a method. It sends a malformed message, so
// the call has no side effects.
func (p *Process) serves(ctx context.Context, service, method string) bool {
	unreadable := &emptypb.Empty{}
	unreadable.ProtoReflect().SetUnknown([]byte{0xff})
	err := p.conn.Invoke(ctx, "/"+service+"/"+method, unreadable, &emptypb.Empty{})
	return status.Code(err) != codes.Unimplemented
}

// versionError reports that gdask and a plugin have no version in common, and which one
// to update.
type versionError struct{ text string }

func (e *versionError) Error() string { return e.text }

func isVersionError(err error) bool {
	_, ok := errors.AsType[*versionError](err)
	return ok
}

var serviceName = lazyregexp.New(`^(.+\.)v([0-9]+)(\..+)$`)

// missing returns the error for a plugin that has no supported version of the service.
func (s service) missing(d *pluginv1.DescribeResponse) error {
	known := serviceName().FindStringSubmatch(s.versions[0])
	var others []string
	newer := false
	for _, name := range d.Services {
		if has := serviceName().FindStringSubmatch(name); has != nil && has[1] == known[1] && has[3] == known[3] {
			others = append(others, name)
			newer = newer || isNewer(has[2], known[2])
		}
	}

	knows := fmt.Sprintf("this gdask (%s) supports %s", sdk.Version, strings.Join(s.versions, " and "))
	switch {
	case len(others) == 0:
		return &versionError{fmt.Sprintf("plugin version %s does not serve %s; update the plugin",
			d.Version, s.versions[0])}
	case newer:
		update := "update gdask"
		if d.SdkVersion != "" && d.SdkVersion != sdk.Version {
			update += " to " + d.SdkVersion + " or newer"
		}
		return &versionError{fmt.Sprintf("plugin version %s supports only %s, but %s; %s, or use an older version of the plugin",
			d.Version, strings.Join(others, " and "), knows, update)}
	}

	return &versionError{fmt.Sprintf("plugin version %s supports only %s, but %s; update the plugin",
		d.Version, strings.Join(others, " and "), knows)}
}

// isNewer compares two version numbers. A non-numeric version counts as newer, since all
// older versions are numeric.
func isNewer(version, than string) bool {
	a, err := strconv.Atoi(version)
	b, _ := strconv.Atoi(than)
	return err != nil || a > b
}
