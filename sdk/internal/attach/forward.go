package attach

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/gdask/gdask/sdk/helper/pluginprocess"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/internal/service"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/pluginhandshake/peercred"
	admissionv1 "github.com/gdask/gdask/sdk/proto/gdask/admission/v1"
	clusterv1 "github.com/gdask/gdask/sdk/proto/gdask/cluster/v1"
	commv1 "github.com/gdask/gdask/sdk/proto/gdask/comm/v1"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
)

// services lists the gRPC service for each plugin kind.
var services = []*grpc.ServiceDesc{
	&workerv1.Worker_ServiceDesc,
	&commv1.Comm_ServiceDesc,
	&clusterv1.Cluster_ServiceDesc,
	&admissionv1.Admission_ServiceDesc,
}

// Forward is like [pluginprocess.Serve], but relays all calls to the debugged process
// listening on socket, the value of [SocketEnv]. It returns an error if that process
// exits, so that gdask starts another or reports why it cannot.
func Forward(socket string, s *pluginprocess.Service) error {
	lost := make(chan error, 1)
	if err := forwardTo(socket, s, func() { lost <- errExited }); err != nil {
		return err
	}

	served := make(chan error, 1)
	go func() { served <- pluginprocess.Serve(*s) }()

	select {
	case err := <-served:
		return err
	case err := <-lost:
		return err
	}
}

var errExited = errors.New("the plugin running in the debugger exited")

// forwardTo modifies s to delegate its work to the debugged process. It calls onExit if
// that process exits unexpectedly.
func forwardTo(socket string, s *pluginprocess.Service, onExit func()) error {
	if err := os.Unsetenv(SocketEnv); err != nil { // must not be inherited by plugins that this one starts
		return err
	}

	c, err := connect(socket)
	if err != nil {
		return fmt.Errorf("plugin %s is no longer running in the debugger: %w; restart it there and use the command it prints",
			s.Description.Name, err)
	}

	var stopping atomic.Bool
	first := make(chan net.Conn, 1)
	first <- &closeNotifyConn{Conn: c, onClose: sync.OnceFunc(func() {
		if !stopping.Load() {
			onExit()
		}
	})}

	dial := func(context.Context, string) (net.Conn, error) {
		select {
		case c := <-first:
			return c, nil
		default: // the session does not survive its connection
			return nil, errExited
		}
	}

	conn, err := grpc.NewClient("passthrough:debugger",
		grpc.WithContextDialer(dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithIdleTimeout(0),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(pluginhandshake.MaxMessage)),
	)
	if err != nil {
		return errors.Join(err, c.Close())
	}

	client := pluginv1.NewPluginClient(conn)
	s.Config = &configuration{Configurable: s.Config, client: client}
	if s.AwaitUnused != nil { // other processes cannot keep a debugged plugin alive
		s.AwaitUnused = func() {}
	}

	s.Stop = func(ctx context.Context, reason string) error {
		stopping.Store(true)
		grace := time.Minute
		if end, ok := ctx.Deadline(); ok {
			grace = time.Until(end)
		}
		_, err := client.Shutdown(ctx, &pluginv1.ShutdownRequest{Reason: reason, GraceMs: grace.Milliseconds()})
		return errors.Join(err, conn.Close())
	}

	s.Register = func(server *grpc.Server, _ hclog.Logger) {
		for _, name := range s.Description.Services {
			for _, d := range services {
				if d.ServiceName == name {
					server.RegisterService(forwarding(d, conn), nil)
				}
			}
		}
	}

	return nil
}

// connect connects to the debugged process and sends it this process's environment.
func connect(socket string) (net.Conn, error) {
	c, err := net.DialTimeout("unix", socket, greetingTimeout) //nolint:noctx // DialTimeout has a timeout
	if err != nil {
		return nil, err
	}
	if _, _, err := (peercred.Credentials{}).ClientHandshake(context.Background(), "", c); err != nil {
		return nil, errors.Join(err, c.Close())
	}

	line, err := json.Marshal(process.FullEnvironment(os.Environ(), nil))
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	if _, err := c.Write(append(line, '\n')); err != nil {
		return nil, errors.Join(err, c.Close())
	}

	// Wait for the reply without a deadline, since the process may be stopped at a breakpoint.
	if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// configuration validates the config locally, where errors retain their field names, and
// then sends it to the debugged process.
type configuration struct {
	service.Configurable
	client pluginv1.PluginClient
}

// Configure implements service.Configurable.
func (c *configuration) Configure(config []byte) error {
	if err := c.Configurable.Configure(config); err != nil {
		return err
	}
	_, err := c.client.Configure(context.Background(), &pluginv1.ConfigureRequest{ConfigJson: config})
	return err
}

// forwarding returns a service that proxies the methods of d to another process. Messages
// pass through unchanged: decoding them as Empty makes every field unknown, and unknown
// fields are preserved.
func forwarding(d *grpc.ServiceDesc, to *grpc.ClientConn) *grpc.ServiceDesc {
	names := make([]string, 0, len(d.Methods)+len(d.Streams))
	for _, m := range d.Methods {
		names = append(names, m.MethodName)
	}

	for _, s := range d.Streams {
		names = append(names, s.StreamName)
	}

	forwarded := &grpc.ServiceDesc{ServiceName: d.ServiceName, Metadata: d.Metadata}
	for _, name := range names {
		stream := grpc.StreamDesc{StreamName: name, ServerStreams: true}
		stream.Handler = func(_ any, in grpc.ServerStream) error {
			return forward(in, to, &stream, "/"+d.ServiceName+"/"+name)
		}
		forwarded.Streams = append(forwarded.Streams, stream)
	}
	return forwarded
}

// forward relays one request and all of its responses.
func forward(in grpc.ServerStream, to *grpc.ClientConn, d *grpc.StreamDesc, method string) error {
	var request emptypb.Empty
	if err := in.RecvMsg(&request); err != nil {
		return err
	}

	out, err := to.NewStream(in.Context(), d, method)
	if err != nil {
		return err
	}

	// If SendMsg returns EOF, RecvMsg returns the real error.
	if err := out.SendMsg(&request); err != nil && !errors.Is(err, io.EOF) {
		return err
	}

	if err := out.CloseSend(); err != nil {
		return err
	}

	for {
		var response emptypb.Empty
		err := out.RecvMsg(&response)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		if err := in.SendMsg(&response); err != nil {
			return err
		}
	}
}
