//go:build unix

package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/helper/pluginprocess"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// Environment variables for the "services" helper mode: the services that the plugin
// implements besides the base one, and the services that it advertises.
const (
	servedEnv = "LAUNCH_TEST_SERVED"
	saidEnv   = "LAUNCH_TEST_SAID"
)

const workerV2 = "gdask.worker.v2.Worker"

// serveServices acts as a plugin from a newer or older release.
func serveServices() {
	started := func(any, context.Context, func(any) error, grpc.UnaryServerInterceptor) (any, error) {
		return nil, errors.New("started")
	}

	err := pluginprocess.Serve(pluginprocess.Service{
		Description: &pluginv1.DescribeResponse{
			Kind:       "worker",
			Name:       "helper",
			Version:    "2.0.1",
			SdkVersion: "9.1.0",
			Services:   strings.Fields(os.Getenv(saidEnv)),
		},
		Config: &class{},
		Register: func(s *grpc.Server, _ hclog.Logger) {
			for name := range strings.FieldsSeq(os.Getenv(servedEnv)) {
				s.RegisterService(&grpc.ServiceDesc{
					ServiceName: name,
					HandlerType: (*any)(nil),
					Methods:     []grpc.MethodDesc{{MethodName: "Start", Handler: started}},
				}, nil)
			}
		},
		Stop: func(context.Context, string) error { return nil },
	})
	if err != nil {
		panic(err)
	}
}

func TestServices_HighestCommonVersion(t *testing.T) {
	update := fmt.Sprintf("plugin version 2.0.1 supports only %%s, but this gdask (%s) supports gdask.worker.v1.Worker; update ",
		sdk.Version)
	for _, c := range []struct{ served, said, refused string }{
		{pluginhandshake.WorkerV1, pluginhandshake.PluginV1 + " " + pluginhandshake.WorkerV1, ""},
		{workerV2 + " " + pluginhandshake.WorkerV1, pluginhandshake.PluginV1 + " " + workerV2 + " " + pluginhandshake.WorkerV1, ""},
		{workerV2, pluginhandshake.PluginV1 + " " + workerV2, fmt.Sprintf(update, workerV2) + "gdask to 9.1.0 or newer"},
		{"gdask.worker.v0.Worker", pluginhandshake.PluginV1 + " gdask.worker.v0.Worker", fmt.Sprintf(update, "gdask.worker.v0.Worker") + "the plugin"},
		{workerV2, pluginhandshake.PluginV1, "does not serve gdask.worker.v1.Worker; update the plugin"},
	} {
		s, _ := spec(t, "services")
		s.Env = append(s.Env, servedEnv+"="+c.served, saidEnv+"="+c.said)
		s.Path, _ = os.Executable()

		p, err := StartConfigured(t.Context(), s)
		if err == nil {
			p.Close()
		}

		_, described := Describe(t.Context(), s)
		if c.refused == "" {
			if err != nil || described != nil {
				t.Errorf("%+v: %v, %v", c, err, described)
			}
			continue
		}

		for _, err := range []error{err, described, Validate(t.Context(), s)} {
			if failed, ok := errors.AsType[*process.StartError](err); !ok ||
				failed.Reason != process.ReasonVersion || !strings.Contains(err.Error(), c.refused) {
				t.Errorf("%+v: %v", c, err)
			}
		}
	}
}

func TestHandshake_VersionMismatch(t *testing.T) {
	for line, want := range map[string]string{
		"1|2|unix|/s|grpc":   "supports only version 2 of the handshake, but this gdask (" + sdk.Version + ") requires version 1; update gdask",
		"1|0|unix|/s|grpc":   "version 0 of the handshake, but this gdask (" + sdk.Version + ") requires version 1; update the plugin",
		"2|1|unix|/s|grpc|x": "version 2 of the go-plugin protocol",
	} {
		s, _ := spec(t, "line")
		s.Path, _ = os.Executable()
		s.Env = append(s.Env, saidEnv+"="+line)
		_, err := Start(t.Context(), s)
		if failed, ok := errors.AsType[*process.StartError](err); !ok || failed.Reason != process.ReasonVersion ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", line, err, want)
		}
	}
}

func TestHandshake_WithoutTLS(t *testing.T) {
	s, _ := spec(t, "plain")
	s.Path, _ = os.Executable()
	s.MTLS = true
	s.Env = append(s.Env, "LAUNCH_TEST_WITHOUT_TLS=1")

	_, err := Start(t.Context(), s)
	if err == nil || !strings.Contains(err.Error(), "does not use TLS") ||
		!strings.Contains(err.Error(), "plugins.worker.helper.mtls: auto") {
		t.Errorf("with mtls: on: got %v", err)
	}

	s.TLSOptional = true
	p, err := Start(t.Context(), s)
	if err != nil {
		t.Fatalf("with mtls: auto: %v", err)
	}
	defer p.Close()

	if err := p.Configure(t.Context(), nil, "info"); err != nil {
		t.Error(err)
	}
}
