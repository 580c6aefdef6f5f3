// Package pluginprocess manages the lifecycle of a plugin process. It serves a gRPC
// service to the parent process and shuts down when the parent asks it to or exits. The
// scheduler process of a cluster.SubprocessCluster also uses it.
package pluginprocess

import (
	"context"
	"errors"
	"os"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/gdask/gdask/sdk/helper/lifeline"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/internal/service"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// Service defines what a plugin process serves.
type Service struct {
	// Description describes the plugin. Its kind is the plugin kind that the process was
	// started as.
	Description *pluginv1.DescribeResponse

	// Config receives the configuration before anything runs.
	Config service.Configurable

	// Register registers the service for the plugin kind. The logger's output goes to the
	// parent.
	Register func(*grpc.Server, hclog.Logger)

	// Stop stops everything the plugin is running, such as workers, listeners and relayed
	// connections.
	Stop func(ctx context.Context, reason string) error

	// AwaitUnused blocks until no other process needs this one. It is nil if the process
	// should exit with its parent.
	AwaitUnused func()
}

// Serve serves s to the parent process. It first reserves stdout for the handshake and
// opens the lifeline, so that this process exits with its parent. It then runs go-plugin,
// which prints the handshake line and serves until [lifecycle] stops the server. Finally,
// it stops anything that is still running.
func Serve(s Service) error {
	restore, err := claimStdout()
	if err != nil {
		return err
	}
	defer restore()

	kind := s.Description.Kind
	logger := hclog.New(&hclog.LoggerOptions{
		Name:       s.Description.Name,
		Level:      hclog.Info,
		Output:     os.Stderr,
		JSONFormat: true,
	})

	line, err := lifeline.Open(os.Getenv(process.LifelineEnv))
	clearStartupState()
	if err != nil {
		return err
	}

	l := newLifecycle(s, logger)
	if line != nil {
		l.watchLifeline(line)
	}

	restoreSIGPIPE := lifeline.IgnoreBrokenPipes()
	defer restoreSIGPIPE()
	restoreSIGTERM := l.stopOnTerm()
	defer restoreSIGTERM()
	process.LeaveHangUpsToParent()

	provider, restoreStdout, err := tlsProvider()
	if err != nil {
		return err
	}
	defer restoreStdout()

	plugin.Serve(&plugin.ServeConfig{
		HandshakeConfig:  pluginhandshake.Config(kind),
		VersionedPlugins: map[int]plugin.PluginSet{pluginhandshake.Bootstrap: {kind: &grpcPlugin{lifecycle: l}}},
		GRPCServer:       l.newServer,
		TLSProvider:      provider,
		Logger:           logger,
	})

	return l.finish()
}

// clearStartupState closes the file that this process was executed from and unsets the
// environment variables meant only for it, so that its children do not mistake themselves
// for this plugin. The plugin kind stays set, because workers use it to detect whether
// they run in a dedicated process.
func clearStartupState() {
	process.CloseExecutable()
	_ = os.Unsetenv(process.PluginNameEnv)
	_ = os.Unsetenv(process.LifelineEnv)
}

// grpcPlugin adds our services to go-plugin's server.
type grpcPlugin struct {
	plugin.NetRPCUnsupportedPlugin
	lifecycle *lifecycle
}

var _ plugin.GRPCPlugin = (*grpcPlugin)(nil)

// GRPCServer registers the services.
func (g *grpcPlugin) GRPCServer(_ *plugin.GRPCBroker, s *grpc.Server) error {
	g.lifecycle.register(s)
	return nil
}

// GRPCClient is never called, because the parent process creates its own clients.
func (g *grpcPlugin) GRPCClient(context.Context, *plugin.GRPCBroker, *grpc.ClientConn) (any, error) {
	return nil, errors.New("GRPCClient is not supported in a plugin process")
}
