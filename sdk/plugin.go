package sdk

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/buildid"
	"github.com/gdask/gdask/sdk/helper/pluginprocess"
	"github.com/gdask/gdask/sdk/internal/service"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	admissionv1 "github.com/gdask/gdask/sdk/proto/gdask/admission/v1"
	clusterv1 "github.com/gdask/gdask/sdk/proto/gdask/cluster/v1"
	commv1 "github.com/gdask/gdask/sdk/proto/gdask/comm/v1"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// A Plugin is a class that a process can serve: a *worker.Class, a [WorkerClass], a
// *comm.Class, a *clustermanager.Class or an *admission.Class.
type Plugin interface {
	// Kind returns the plugin kind: "worker", "comm", "cluster", "admission" or "graph".
	Kind() string

	// Name returns the name that users select the class by.
	Name() string
}

// A Description holds a plugin's metadata. It is printed as JSON by the "describe"
// command and returned by the Describe RPC.
type Description struct {
	Kind         string          `json:"kind"`                    // plugin kind, such as "worker"
	Name         string          `json:"name"`                    // name that users select it by
	Version      string          `json:"version"`                 // semantic version of the plugin
	SDKVersion   string          `json:"sdk_version,omitempty"`   // empty for plugins in other languages
	Services     []string        `json:"services"`                // gRPC services, such as gdask.worker.v1.Worker
	Capabilities []string        `json:"capabilities,omitempty"`  // optional features
	ConfigSchema json.RawMessage `json:"config_schema,omitempty"` // JSON schema, if it takes a configuration
	Runtimes     []string        `json:"runtimes,omitempty"`      // task runtimes that its workers support, such as "go"

	// RuntimeSchemas holds the JSON schema of each runtime that a worker class defines, by name.
	RuntimeSchemas map[string]json.RawMessage `json:"runtime_schemas,omitempty"`
}

// Describe returns the description of p.
func Describe(p Plugin) (Description, error) {
	d, _, err := newService(p)
	return d, err
}

// newService returns a class's description and the service that its process provides.
func newService(p Plugin) (Description, *pluginprocess.Service, error) {
	if !pluginhandshake.ValidName(p.Name()) {
		return Description{}, nil, fmt.Errorf("invalid plugin name %q: must be a lowercase letter followed by up to 62 "+
			"letters, digits and dashes", p.Name())
	}

	if c, ok := p.(*worker.Class); ok {
		if err := c.Err(); err != nil {
			return Description{}, nil, fmt.Errorf("worker class %s: %w", c.Name(), err)
		}
	}

	d, s := serviceOf(p)
	if s == nil {
		return Description{}, nil, fmt.Errorf("SDK %s cannot serve %T as a %q plugin; it supports worker classes, comm "+
			"protocols, cluster managers and admission plugins", buildid.Release(), p, p.Kind())
	}

	d.Kind = p.Kind()
	d.Name = p.Name()
	d.Version = cmp.Or(d.Version, "0.0.0")
	d.SDKVersion = buildid.Release()
	s.Description = d.proto()
	return d, s, nil
}

// serviceOf returns a class's partial description and its service. The service is nil if
// the class does not belong to any plugin kind.
func serviceOf(p Plugin) (Description, *pluginprocess.Service) {
	switch c := p.(type) {
	case *comm.Class:
		d := c.Describe()
		protocol := service.NewCommServer(c)
		description := describe(pluginhandshake.CommV1, d.Version, d.Capabilities, d.ConfigSchema)
		return description, &pluginprocess.Service{
			Config:      c,
			Stop:        protocol.StopAll,
			AwaitUnused: protocol.AwaitUnused,
			Register: func(s *grpc.Server, l hclog.Logger) {
				protocol.SetLogger(l)
				commv1.RegisterCommServer(s, protocol)
			},
		}
	case *clustermanager.Class:
		d := c.Describe()
		manager := service.NewClusterServer(c)
		description := describe(pluginhandshake.ClusterV1, d.Version, d.Capabilities, d.ConfigSchema)
		return description, &pluginprocess.Service{
			Config:   c,
			Stop:     manager.StopAll,
			Register: func(s *grpc.Server, _ hclog.Logger) { clusterv1.RegisterClusterServer(s, manager) },
		}
	case *admission.Class:
		d := c.Describe()
		plugin := service.NewAdmissionServer(c)
		return describe(pluginhandshake.AdmissionV1, d.Version, nil, d.ConfigSchema), &pluginprocess.Service{
			Config:   c,
			Stop:     func(context.Context, string) error { return nil },
			Register: func(s *grpc.Server, _ hclog.Logger) { admissionv1.RegisterAdmissionServer(s, plugin) },
		}
	case *worker.Class:
		return serveWorkersOrLayer(c)
	case WorkerClass:
		return serveWorkers(c)
	}

	return Description{}, nil
}

// serveWorkersOrLayer lets gdask choose whether the class starts a worker or runs as a layer.
func serveWorkersOrLayer(c *worker.Class) (Description, *pluginprocess.Service) {
	description, workers := serveWorkers(runtimeClass{c})
	layer := service.NewLayerServer(func(ctx context.Context, conn net.Conn) error {
		return hosting.ServeLayer(ctx, c, conn)
	})

	return description, &pluginprocess.Service{
		Config: workers.Config,
		Stop: func(ctx context.Context, reason string) error {
			workersErr := workers.Stop(ctx, reason)
			layerErr := layer.Stop(ctx)
			return errors.Join(workersErr, layerErr)
		},
		Register: func(s *grpc.Server, l hclog.Logger) {
			workers.Register(s, l)
			workerv1.RegisterLayerServer(s, layer)
		},
	}
}

func serveWorkers(c WorkerClass) (Description, *pluginprocess.Service) {
	if c.Kind() != pluginhandshake.KindWorker {
		return Description{}, nil
	}

	d := c.Describe()
	workers := service.NewWorkerServer(c.StartWorker)
	description := describe(pluginhandshake.WorkerV1, d.Version, d.Capabilities, d.ConfigSchema)
	description.Runtimes = d.Runtimes
	description.RuntimeSchemas = d.RuntimeSchemas

	return description, &pluginprocess.Service{
		Config: c,
		Stop:   workers.StopAll,
		Register: func(s *grpc.Server, l hclog.Logger) {
			setLogger(c, l)
			workerv1.RegisterWorkerServer(s, workers)
		},
	}
}

// describe returns the description of a class that provides the given gRPC service,
// without the fields that newService sets.
func describe(service, version string, capabilities []string, schema json.RawMessage) Description {
	return Description{
		Version:      version,
		Services:     []string{pluginhandshake.PluginV1, service},
		Capabilities: capabilities,
		ConfigSchema: schema,
	}
}

// proto converts d to a Describe RPC response.
func (d Description) proto() *pluginv1.DescribeResponse {
	schemas := make(map[string]string, len(d.RuntimeSchemas))
	for name, schema := range d.RuntimeSchemas {
		schemas[name] = string(schema)
	}

	return &pluginv1.DescribeResponse{
		Kind:           d.Kind,
		Name:           d.Name,
		Version:        d.Version,
		SdkVersion:     d.SDKVersion,
		Services:       d.Services,
		Capabilities:   d.Capabilities,
		ConfigSchema:   string(d.ConfigSchema),
		Runtimes:       d.Runtimes,
		RuntimeSchemas: schemas,
	}
}
