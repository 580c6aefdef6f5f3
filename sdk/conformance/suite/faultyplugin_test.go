//go:build unix

package suite

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"google.golang.org/grpc"

	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// handmade is the main function of a faulty plugin written without the SDK. It has no
// health service, valid certificate or lifeline, accepts any version, and lists services
// that it does not implement.
func handmade() {
	path := filepath.Join(os.Getenv("PLUGIN_UNIX_SOCKET_DIR"), "sock")
	ln, err := net.Listen("unix", path)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}

	s := grpc.NewServer()
	pluginv1.RegisterPluginServer(s, handmadePlugin{})

	certificate := ""
	if os.Getenv(pluginhandshake.ClientCertEnv) != "" {
		certificate = "AAAA"
	}
	fmt.Printf("1|%s|unix|%s|grpc|%s\n", os.Getenv("PLUGIN_PROTOCOL_VERSIONS"), path, certificate)

	if err := s.Serve(ln); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}

type handmadePlugin struct {
	pluginv1.UnimplementedPluginServer
}

func (handmadePlugin) Describe(context.Context, *pluginv1.DescribeRequest) (*pluginv1.DescribeResponse, error) {
	return &pluginv1.DescribeResponse{
		Kind:     "worker",
		Name:     "helper",
		Version:  "1.0.0",
		Runtimes: []string{"go"},
		Services: []string{pluginhandshake.PluginV1, pluginhandshake.WorkerV1},
	}, nil
}

func (handmadePlugin) Validate(context.Context, *pluginv1.ValidateRequest) (*pluginv1.ValidateResponse, error) {
	return &pluginv1.ValidateResponse{}, nil
}

func (handmadePlugin) Configure(context.Context, *pluginv1.ConfigureRequest) (*pluginv1.ConfigureResponse, error) {
	return &pluginv1.ConfigureResponse{}, nil
}
