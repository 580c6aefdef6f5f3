package pluginprocess

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/gdask/gdask/sdk/helper/lifeline"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/internal/service"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/pluginhandshake/peercred"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// Shutdown timeouts for a plugin process.
const (
	orphanStopTimeout = 1500 * time.Millisecond // for workers to stop after the parent exits
	orphanKillTimeout = 1900 * time.Millisecond // until the whole process group is killed
	termStopTimeout   = 10 * time.Second        // for workers to stop after SIGTERM
	responseDelay     = 200 * time.Millisecond  // for the Shutdown response to be sent

	orphanTimeout       = 200 * time.Millisecond // for reparenting after the lifeline closes
	sharedOrphanTimeout = 20 * time.Millisecond  // likewise, when the parent may be waiting for this process
)

// lifecycle runs the gRPC server of a plugin process. It stops the process's workers and
// then the server when:
//
//   - the parent calls Shutdown;
//   - the parent exits, closing the lifeline (a comm plugin first waits until it has no
//     other users); or
//   - the process receives SIGTERM.
type lifecycle struct {
	service  Service
	logger   hclog.Logger
	server   *grpc.Server
	ready    chan struct{} // closed once server is set
	stderr   *os.File      // original stderr, for the service's output
	restored sync.Once     // redirects os.Stdout and os.Stderr to stderr

	mu              sync.Mutex // guards the fields below
	stopping        bool
	shutdownHandled bool          // a Shutdown call has stopped the workers
	stopped         chan struct{} // closed once all workers have stopped
	err             error         // set before stopped is closed
}

func newLifecycle(s Service, logger hclog.Logger) *lifecycle {
	return &lifecycle{
		service: s,
		logger:  logger,
		stderr:  os.Stderr,
		ready:   make(chan struct{}),
		stopped: make(chan struct{}),
	}
}

// newServer creates the gRPC server. Without TLS, it accepts connections only from the
// current user and root. A panic in a handler is returned as the call's error.
func (l *lifecycle) newServer(opts []grpc.ServerOption) *grpc.Server {
	if os.Getenv(pluginhandshake.ClientCertEnv) == "" {
		opts = append(opts, grpc.Creds(peercred.Credentials{}))
	}

	keepalivePolicy := keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}
	opts = append(opts,
		grpc.MaxRecvMsgSize(pluginhandshake.MaxMessage),
		grpc.KeepaliveEnforcementPolicy(keepalivePolicy),
		grpc.ChainUnaryInterceptor(l.restoreOutput, service.RecoverUnary),
		grpc.StreamInterceptor(service.RecoverStream),
	)
	l.server = grpc.NewServer(opts...)

	close(l.ready)
	return l.server
}

// restoreOutput redirects os.Stdout and os.Stderr to the original stderr before the first
// call. After the handshake, go-plugin replaces both with a stream to the parent, which
// loses the last lines if the process dies. The original stderr is logged by the parent,
// which also retains its last lines.
func (l *lifecycle) restoreOutput(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler,
) (any, error) {
	l.restored.Do(func() {
		os.Stdout = l.stderr
		os.Stderr = l.stderr
	})
	return next(ctx, req)
}

// register registers the common plugin service and the service for this plugin kind.
func (l *lifecycle) register(s *grpc.Server) {
	pluginv1.RegisterPluginServer(s, &service.PluginServer{
		Description: l.service.Description,
		Class:       l.service.Config,
		SetLevel:    func(level string) { l.logger.SetLevel(hclog.LevelFromString(level)) },
		StopAll:     l.stopWorkers,
		StopServer:  l.stopAfterResponse,
	})
	l.service.Register(s, l.logger)
}

// stopWorkers stops all workers. Subsequent calls wait for the first to complete.
func (l *lifecycle) stopWorkers(ctx context.Context, reason string) error {
	l.mu.Lock()
	first := !l.stopping
	l.stopping = true
	l.mu.Unlock()

	if first {
		l.err = l.service.Stop(ctx, reason)
		close(l.stopped)
	}

	select {
	case <-l.stopped:
		return l.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// stopAfterResponse stops the server once the Shutdown response has had time to be sent. A
// gdask parent closes the lifeline on receiving the response, so the process usually
// exits sooner.
func (l *lifecycle) stopAfterResponse() {
	l.mu.Lock()
	l.shutdownHandled = true
	l.mu.Unlock()
	time.AfterFunc(responseDelay, l.server.Stop)
}

// watchLifeline shuts the process down when the lifeline closes. If the parent died, no
// other process will clean up, so watchLifeline stops the workers, removes the parent's
// directory and kills the process group. Its goroutine runs until the process exits.
func (l *lifecycle) watchLifeline(line *os.File) {
	directories := newLeftovers()
	go func() {
		if !lifeline.Wait(line) {
			return
		}

		<-l.ready
		if l.service.AwaitUnused != nil {
			l.exitWhenUnused(directories)
			return
		}

		l.mu.Lock()
		responded := l.shutdownHandled
		l.mu.Unlock()

		if !responded {
			l.logger.Warn("parent process exited, shutting down")
			time.AfterFunc(orphanKillTimeout, func() {
				process.KillOwnGroup()
				killSelf()
			})

			l.stopWithin(orphanStopTimeout, "parent process exited")
			directories.remove()
			process.KillOwnGroup()
		}

		l.server.Stop()
	}()
}

// exitWhenUnused shuts down a shared process once it has no more users. It is called after
// the lifeline closes.
func (l *lifecycle) exitWhenUnused(directories leftovers) {
	l.service.AwaitUnused()
	l.stopWithin(orphanStopTimeout, "no longer in use")
	if directories.orphaned(sharedOrphanTimeout) { // no parent is left to kill our children
		directories.remove()
		process.KillOwnGroup()
	}
	l.server.Stop()
}

func killSelf() {
	if p, err := os.FindProcess(os.Getpid()); err == nil {
		_ = p.Kill()
	}
}

// stopOnTerm stops the workers and then the server on SIGTERM. A second SIGTERM stops the
// server immediately.
func (l *lifecycle) stopOnTerm() (stop func()) {
	ch := make(chan os.Signal, 2)
	signal.Notify(ch, syscall.SIGTERM)

	go func() {
		<-ch
		<-l.ready
		go func() {
			<-ch
			l.server.Stop()
		}()

		l.stopWithin(termStopTimeout, "SIGTERM")
		l.server.Stop()
	}()
	return func() { signal.Stop(ch) }
}

// stopWithin stops the workers and logs a warning if they do not stop within timeout.
func (l *lifecycle) stopWithin(timeout time.Duration, reason string) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := l.stopWorkers(ctx, reason); err != nil {
		l.logger.Warn("graceful shutdown did not complete", "error", err)
	}
}

// finish stops any workers that are still running after the server has stopped.
func (l *lifecycle) finish() error {
	ctx, cancel := context.WithTimeout(context.Background(), orphanStopTimeout)
	defer cancel()

	err := l.stopWorkers(ctx, "plugin is shutting down")
	if errors.Is(err, context.DeadlineExceeded) {
		return errors.New("timed out waiting for plugin to shut down")
	}
	return nil
}
