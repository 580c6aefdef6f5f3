package launch

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// lifelineExitCode is the exit code of otherLanguage when its lifeline closes.
const lifelineExitCode = 9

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
		awaitLifeline(fd, -1)
		os.Exit(lifelineExitCode) // as if killed
	}()

	cleanedUp := make(chan os.Signal, 1)
	signal.Notify(cleanedUp, unix.SIGUSR1)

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
	<-cleanedUp // the test decides how long cleanup takes

	if awaitLifeline(fd, 0) {
		return errors.New("lifeline was closed during cleanup")
	}

	return nil
}

// awaitLifeline reports whether the lifeline is closed within the timeout. A negative
// timeout means no limit.
func awaitLifeline(fd, milliseconds int) bool {
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, milliseconds)
		if !errors.Is(err, unix.EINTR) {
			return n != 0
		}
	}
}

func (o otherLanguage) Describe(context.Context, *pluginv1.DescribeRequest) (*pluginv1.DescribeResponse, error) {
	return &pluginv1.DescribeResponse{
		Kind:     "other",
		Name:     "helper",
		Version:  "1.0.0",
		Services: []string{pluginhandshake.PluginV1},
	}, nil
}

func (o otherLanguage) Configure(context.Context, *pluginv1.ConfigureRequest) (*pluginv1.ConfigureResponse, error) {
	return &pluginv1.ConfigureResponse{}, nil
}

func (o otherLanguage) Shutdown(context.Context, *pluginv1.ShutdownRequest) (*pluginv1.ShutdownResponse, error) {
	close(o.stopped)
	return &pluginv1.ShutdownResponse{}, nil
}

// A Spec without a Path counts as a plugin built with the SDK. Unlike such a plugin, this
// one does not exit after Shutdown unless its lifeline closes.
func TestShutdown_ClosesLifeline(t *testing.T) {
	s, _ := spec(t, "other-language")
	s.Kind = "other"

	p := start(t, s)
	if err := p.Shutdown(t.Context(), testTimeout, "bye"); err != nil {
		t.Fatal(err)
	}

	waitClosed(t, "the exit after Shutdown", p.Done())
	if e := p.Exit(); e.Code != lifelineExitCode {
		t.Errorf("got %v, want exit code %d", e, lifelineExitCode)
	}
}

func TestShutdown_GraceForOtherLanguages(t *testing.T) {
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

	if err := p.Shutdown(t.Context(), testTimeout, "the test ends"); err != nil {
		t.Fatal(err)
	}

	p.Signal(unix.SIGUSR1)
	waitClosed(t, "the end after Shutdown", p.Done())
	if e := p.Exit(); e.Code != 0 {
		t.Errorf("it ended with %v, in the middle of its own end", e)
	}
}
