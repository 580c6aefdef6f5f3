package launch

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// otherLanguage is a plugin that implements sdk/proto/CONTRACT.md without the SDK.
type otherLanguage struct {
	pluginv1.UnimplementedPluginServer
	stopped chan struct{}
}

// run is the plugin's entry point.
func (o otherLanguage) run() error {
	fd, err := strconv.Atoi(os.Getenv(pluginhandshake.LifelineEnv))
	if err != nil {
		return err
	}
	go func() {
		_, _ = os.NewFile(uintptr(fd), "lifeline").Read(make([]byte, 1))
		os.Exit(9) // as if killed
	}()
	path := filepath.Join(os.Getenv("PLUGIN_UNIX_SOCKET_DIR"), "socket")
	listener, err := new(net.ListenConfig).Listen(context.Background(), "unix", path)
	if err != nil {
		return err
	}
	server := grpc.NewServer()
	pluginv1.RegisterPluginServer(server, o)
	go func() { _ = server.Serve(listener) }()
	fmt.Printf("1|1|unix|%s|grpc\n", path)
	<-o.stopped
	<-time.After(200 * time.Millisecond) // simulate cleanup
	return nil
}

func (o otherLanguage) Describe(context.Context, *pluginv1.DescribeRequest) (*pluginv1.DescribeResponse, error) {
	return &pluginv1.DescribeResponse{Kind: "other", Name: "helper", Version: "1.0.0", Services: []string{pluginhandshake.PluginV1}}, nil
}

func (o otherLanguage) Configure(context.Context, *pluginv1.ConfigureRequest) (*pluginv1.ConfigureResponse, error) {
	return &pluginv1.ConfigureResponse{}, nil
}

func (o otherLanguage) Shutdown(context.Context, *pluginv1.ShutdownRequest) (*pluginv1.ShutdownResponse, error) {
	close(o.stopped)
	return &pluginv1.ShutdownResponse{}, nil
}

func TestPluginsInOtherLanguagesHaveTimeToEndByThemselves(t *testing.T) {
	s, _ := spec(t, "other-language")
	s.Kind = "other"
	var err error
	if s.Path, err = os.Executable(); err != nil {
		t.Fatal(err)
	}
	p := start(t, s)
	if err := p.Configure(t.Context(), nil, "info"); err != nil {
		t.Fatal(err)
	}
	if err := p.Shutdown(t.Context(), time.Second, "the test ends"); err != nil {
		t.Fatal(err)
	}
	waitClosed(t, "the end after Shutdown", p.Done())
	if e := p.Exit(); e.Code != 0 {
		t.Errorf("it ended with %v, in the middle of its own end", e)
	}
}
