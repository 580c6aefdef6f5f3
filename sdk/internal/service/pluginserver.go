package service

import (
	"context"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/gdask/gdask/sdk/helper/field"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// Configurable is implemented by classes that accept a configuration as a JSON object.
type Configurable interface {
	// Validate checks a configuration without storing it.
	Validate(json []byte) error

	// Configure stores a configuration for anything started afterward.
	Configure(json []byte) error
}

// workerSuggester is implemented by worker classes; see worker.Class.SuggestWorkers.
type workerSuggester interface {
	SuggestWorkers(ctx context.Context, config []byte, environment map[string]string) (int, error)
}

// PluginServer implements the gdask.plugin.v1.Plugin service, which is common to all plugins.
type PluginServer struct {
	pluginv1.UnimplementedPluginServer

	// Description is the response to Describe.
	Description *pluginv1.DescribeResponse

	// Class receives the configuration.
	Class Configurable

	// SetLevel sets the minimum log level.
	SetLevel func(level string)

	// StopAll stops everything that the plugin is running, within ctx's deadline.
	StopAll func(ctx context.Context, reason string) error

	// StopServer stops the gRPC server, and thus the process, once the response to
	// Shutdown has been sent. It does not block.
	StopServer func()

	mu sync.Mutex // held during Configure
}

// Describe returns the plugin's description.
func (p *PluginServer) Describe(context.Context, *pluginv1.DescribeRequest) (*pluginv1.DescribeResponse, error) {
	return p.Description, nil
}

// Validate checks a configuration and lists any problems in the response. An error means
// that the check could not be performed.
func (p *PluginServer) Validate(ctx context.Context, r *pluginv1.ValidateRequest) (*pluginv1.ValidateResponse, error) {
	out := &pluginv1.ValidateResponse{}
	err := p.Class.Validate(r.ConfigJson)
	if class, ok := p.Class.(workerSuggester); ok && r.SuggestWorkers && err == nil {
		var n int
		n, err = class.SuggestWorkers(ctx, r.ConfigJson, variablesOf(r.TaskEnvironment))
		out.SuggestedWorkers = int32(n)
	}

	for _, e := range field.Errors(err) {
		out.Errors = append(out.Errors, &pluginv1.FieldError{Field: e.Field, Message: e.Err.Error()})
	}
	return out, nil
}

func variablesOf(environment [][]byte) map[string]string {
	variables := make(map[string]string, len(environment))
	for _, entry := range environment {
		name, value, _ := strings.Cut(string(entry), "=")
		variables[name] = value
	}
	return variables
}

// Configure sets the configuration and the log level.
func (p *PluginServer) Configure(_ context.Context, r *pluginv1.ConfigureRequest) (*pluginv1.ConfigureResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if err := p.Class.Configure(r.ConfigJson); err != nil {
		return nil, failure(codes.InvalidArgument, ReasonConfig, err)
	}

	if r.LogLevel != "" {
		p.SetLevel(r.LogLevel)
	}
	return &pluginv1.ConfigureResponse{}, nil
}

// Shutdown stops all running work and then the process. Work that does not stop within
// the grace period is reported as an error and dies with the process.
func (p *PluginServer) Shutdown(ctx context.Context, r *pluginv1.ShutdownRequest) (*pluginv1.ShutdownResponse, error) {
	defer p.StopServer()

	ctx, cancel := context.WithTimeout(ctx, time.Duration(r.GraceMs)*time.Millisecond)
	defer cancel()

	if err := p.StopAll(ctx, r.Reason); err != nil {
		return nil, failure(codes.Aborted, ReasonStop, err)
	}
	return &pluginv1.ShutdownResponse{}, nil
}
