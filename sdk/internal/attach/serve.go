package attach

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/pluginprocess"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/internal/service"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/pluginhandshake/peercred"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// SocketEnv is the environment variable that passes the debugged process's socket to the
// proxy that gdask starts.
const SocketEnv = "GDASK_ATTACH_SOCKET"

const (
	stopTimeout     = 10 * time.Second // for cleaning up after gdask exits
	greetingTimeout = 10 * time.Second
	maxGreeting     = 1 << 20
)

// flags maps each plugin kind to the gdask flag that selects a plugin of that kind.
var flags = map[string]string{
	pluginhandshake.KindWorker:    "worker-class",
	pluginhandshake.KindComm:      "protocol",
	pluginhandshake.KindCluster:   "cluster",
	pluginhandshake.KindAdmission: "admission",
}

// Serve writes a gdask command line to out and serves the plugin to every gdask started
// with it, until SIGINT or SIGTERM. It calls newService for each session to create the
// state that a plugin process would normally hold.
func Serve(out io.Writer, newService func() (*pluginprocess.Service, error)) error {
	if runtime.GOOS == "windows" {
		return errors.New("debugging a plugin requires a shell script and is not supported on Windows; use WSL instead")
	}

	first, err := newService()
	if err != nil {
		return err
	}

	description := first.Description
	dir, err := process.NewRunDir(process.RunDirBases(os.Getenv("XDG_RUNTIME_DIR"))...)
	if err != nil {
		return err
	}

	listener, err := listen(dir.Path(), description)
	if err != nil {
		return errors.Join(err, dir.Close())
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()

	_, err = fmt.Fprintf(out, "%s=0 gdask --config=%s --plugin-dir=%s --%s=%s\n",
		workerTTL, filepath.Join(dir.Path(), configFile), dir.Path(), flags[description.Kind], description.Name)

	inherited := map[string]bool{}
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		inherited[name] = true
	}

	var sessions sync.WaitGroup
	for err == nil {
		var c net.Conn
		c, err = listener.Accept()
		if err == nil {
			sessions.Go(func() { serveSession(ctx, c, inherited, newService) })
		}
	}

	stop()
	sessions.Wait()
	if errors.Is(err, net.ErrClosed) {
		err = nil
	}

	return errors.Join(err, dir.Close())
}

// workerTTL is the environment variable that stops the scheduler from removing a worker
// that is paused at a breakpoint.
const workerTTL = "GDASK_DISTRIBUTED__SCHEDULER__WORKER_TTL"

// configFile pins the script's checksum. Without it, gdask would reject the script if the
// plugin is also installed with a different checksum.
const configFile = "debug.yaml"

// listen creates the socket and the script that gdask discovers as the plugin.
func listen(dir string, description *pluginv1.DescribeResponse) (net.Listener, error) {
	executable, err := os.Executable()
	if err != nil {
		return nil, err
	}

	socket := filepath.Join(dir, "attach")
	script := fmt.Sprintf("#!/bin/sh\n%s=%s exec %s \"$@\"\n", SocketEnv, shellquote.Quote(socket), shellquote.Quote(executable))
	config := fmt.Sprintf("plugins: {%s: {%s: {checksum: \"sha256:%x\"}}}\n",
		description.Kind, description.Name, sha256.Sum256([]byte(script)))

	scriptPath := filepath.Join(dir, pluginhandshake.BinaryName(description.Kind, description.Name))
	err = errors.Join(
		os.WriteFile(scriptPath, []byte(script), 0o700),
		os.WriteFile(filepath.Join(dir, configFile), []byte(config), 0o600),
	)
	if err != nil {
		return nil, err
	}
	return net.Listen("unix", socket) //nolint:noctx // Listen does not block
}

// serveSession serves one gdask process and then stops everything that it started. The
// inherited set holds the names of the environment variables that this process was started
// with.
func serveSession(
	ctx context.Context, c net.Conn, inherited map[string]bool, newService func() (*pluginprocess.Service, error),
) {
	logger := logs.NewOutput(hclog.LoggerOptions{Level: hclog.Info, Output: os.Stderr})
	defer func() { _ = c.Close() }()

	s, err := newService()
	if err == nil {
		err = greet(c, inherited)
	}
	if err != nil {
		logger.Warn("process failed to attach to the plugin", "error", err)
		return
	}

	server := grpc.NewServer(
		grpc.MaxRecvMsgSize(pluginhandshake.MaxMessage),
		grpc.ChainUnaryInterceptor(service.RecoverUnary), grpc.StreamInterceptor(service.RecoverStream),
	)
	pluginv1.RegisterPluginServer(server, &service.PluginServer{
		Description: s.Description,
		Class:       s.Config,
		StopAll:     s.Stop,
		SetLevel:    func(level string) { logger.SetLevel(hclog.LevelFromString(level)) },
		StopServer:  func() {}, // the session stops when its connection closes
	})

	s.Register(server, logger)
	defer context.AfterFunc(ctx, server.Stop)()

	logger.Info("gdask attached")
	_ = server.Serve(newSingleListener(c)) // returns when the connection closes
	server.Stop()

	stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()

	if err := s.Stop(stopCtx, "gdask exited"); err != nil {
		logger.Warn("failed to stop everything in time", "error", err)
	}
	logger.Info("gdask exited")
}

// greet verifies the peer's credentials and reads the plugin's environment, sent as a
// JSON list on the first line. It sets each variable unless it is in inherited.
func greet(c net.Conn, inherited map[string]bool) error {
	if _, _, err := (peercred.Credentials{}).ServerHandshake(c); err != nil {
		return err
	}
	if err := c.SetDeadline(time.Now().Add(greetingTimeout)); err != nil {
		return err
	}

	line, err := bufio.NewReader(io.LimitReader(c, maxGreeting)).ReadBytes('\n')
	if err != nil {
		return err
	}

	var environ []string
	if err := json.Unmarshal(line, &environ); err != nil {
		return err
	}

	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		if inherited[name] {
			continue
		}
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}

	if _, err := c.Write([]byte{accepted}); err != nil { // gRPC starts only after this byte
		return err
	}

	return c.SetDeadline(time.Time{})
}

// accepted is the reply to the greeting.
const accepted = '+'

// singleListener accepts a single connection and then blocks until it is closed.
type singleListener struct {
	conns  chan net.Conn
	closed chan struct{}
	close  func()
	addr   net.Addr
}

func newSingleListener(c net.Conn) *singleListener {
	l := &singleListener{conns: make(chan net.Conn, 1), closed: make(chan struct{}), addr: c.LocalAddr()}
	l.close = sync.OnceFunc(func() { close(l.closed) })
	l.conns <- &closeNotifyConn{Conn: c, onClose: l.close}
	return l
}

// Accept implements net.Listener.
func (l *singleListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *singleListener) Close() error {
	l.close()
	return nil
}

// Addr implements net.Listener.
func (l *singleListener) Addr() net.Addr { return l.addr }

// closeNotifyConn calls end when it is closed, which gRPC does when the connection breaks.
type closeNotifyConn struct {
	net.Conn
	onClose func()
}

// Close implements net.Conn.
func (c *closeNotifyConn) Close() error {
	defer c.onClose()
	return c.Conn.Close()
}
