package pluginsocket

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/helper/waitingconns"
	"github.com/gdask/gdask/sdk/pluginhandshake/peercred"
	"github.com/gdask/gdask/sdk/security"
)

const (
	requestTimeout   = 10 * time.Second // for a new connection to send its request
	handshakeTimeout = 10 * time.Second // for an accepted connection's handshake
	abandonTimeout   = 3 * time.Second  // for a request to finish after its client has gone
	maxRequestTime   = time.Hour        // for requests without a timeout
	maxHandshakes    = 500              // concurrent handshakes on accepted connections
)

// errUnsupported is returned on platforms where processes cannot pass file descriptors to
// each other.
var errUnsupported = errors.New("comm plugins are not supported on this platform, " +
	"which cannot pass connections between processes; use a built-in protocol such as tcp or tls")

// Server is the plugin side of the socket.
type Server struct {
	info      Info
	protocol  comm.Protocol
	transport comm.Transport
	logger    hclog.Logger
	listener  net.Listener

	// handshakes holds the accepted connections whose handshake is in progress.
	handshakes waitingconns.Conns

	ctx    context.Context // cancelled by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu           sync.Mutex             // guards the fields below
	open         map[io.Closer]struct{} // client connections and relays
	connClosed   wait.Notifier          // notified when an entry is removed from open
	closed       bool                   // whether new entries are refused
	certificates map[string]*security.TLS
}

// Serve creates a socket at path and serves protocol on it until Close is called. name is
// the scheme.
func Serve(path, name string, protocol comm.Protocol, logger hclog.Logger) (*Server, error) {
	if !supported {
		return nil, errUnsupported
	}

	s := &Server{
		protocol:     protocol,
		transport:    comm.NewTransport(name, protocol),
		logger:       logger,
		open:         map[io.Closer]struct{}{},
		certificates: map[string]*security.TLS{},
		handshakes:   waitingconns.Conns{Max: maxHandshakes},
	}

	s.info = Info{
		Name:         name,
		Pid:          os.Getpid(),
		Encrypted:    s.transport.(comm.Encrypted).Encrypted(),
		OwnAddresses: s.transport.(comm.OwnAddresses).OwnAddresses(),
	}

	s.ctx, s.cancel = context.WithCancel(context.Background())

	// Listen replaces a stale socket left by a killed process.
	var err error
	s.listener, err = comm.Unix().Listen(s.ctx, path)
	if err != nil {
		return nil, fmt.Errorf("comm protocol %s: %w", name, err)
	}

	s.wg.Go(s.accept)
	return s, nil
}

// acceptBackoff is the delay after a listener fails to accept a connection.
var acceptBackoff = retry.Policy{Initial: time.Millisecond, Max: time.Second}

// accept accepts client connections and handles each in its own goroutine.
func (s *Server) accept() {
	failures := 0
	for {
		c, err := s.listener.Accept()
		if errors.Is(err, net.ErrClosed) || s.ctx.Err() != nil {
			return
		}

		if err != nil { // probably out of file descriptors, so retry
			s.logger.Warn("failed to accept connection on plugin socket", "error", err)
			_ = acceptBackoff.Wait(s.ctx, failures) // the next attempt detects cancellation
			failures++
			continue
		}

		failures = 0
		client, ok := c.(*net.UnixConn)
		if !ok || !s.add(client) {
			_ = c.Close()
			continue
		}

		s.wg.Go(func() {
			defer s.remove(client)
			if err := s.handle(client); err != nil && s.ctx.Err() == nil {
				s.logger.Debug("request failed", "error", err)
			}
		})
	}
}

// add tracks c. It returns false if the server is closed.
func (s *Server) add(c io.Closer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		return false
	}
	s.open[c] = struct{}{}
	return true
}

func (s *Server) remove(c io.Closer) {
	_ = c.Close()

	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, c)
	s.connClosed.Notify()
}

// AwaitUnused blocks until the plugin has no users or ctx is done. Once it has no users,
// new ones are refused.
func (s *Server) AwaitUnused(ctx context.Context) {
	for {
		s.mu.Lock()
		if len(s.open) == 0 {
			s.closed = true
		}
		if s.closed {
			s.mu.Unlock()
			return
		}
		removed := s.connClosed.Next()
		s.mu.Unlock()

		select {
		case <-removed:
		case <-ctx.Done():
			return
		}
	}
}

// lingerTime lets a protocol in user space, such as QUIC, tell its peers about closed connections before the process
// exits. A net.Conn has no way to wait for that.
const lingerTime = 100 * time.Millisecond

// Close closes the socket, all listeners and relayed connections, and then the protocol.
// It returns an error if ctx is done before they have closed. It is safe to call Close
// more than once.
func (s *Server) Close(ctx context.Context) error {
	s.mu.Lock()
	s.closed = true
	hadRelays := false
	for c := range s.open {
		_, isRelay := c.(*relay)
		hadRelays = hadRelays || isRelay
		_ = c.Close()
	}
	s.mu.Unlock()

	s.cancel()
	_ = s.listener.Close()

	select {
	case <-wait.Done(&s.wg):
	case <-ctx.Done():
		return fmt.Errorf("comm protocol %s: listeners and connections did not close in time: %w",
			s.info.Name, context.Cause(ctx))
	}

	if hadRelays {
		_ = wait.Sleep(ctx, lingerTime) // without it, peers only notice later
	}

	if p, ok := s.protocol.(io.Closer); ok {
		return p.Close()
	}
	return nil
}

// handle reads and serves the request on a client connection.
func (s *Server) handle(c *net.UnixConn) error {
	if _, _, err := (peercred.Credentials{}).ServerHandshake(c); err != nil {
		return err
	}
	if err := c.SetReadDeadline(time.Now().Add(requestTimeout)); err != nil {
		return err
	}

	var request Request
	in := newReader(c)
	defer in.dropDescriptors()

	if _, err := in.receive(&request); err != nil {
		if errors.Is(err, io.EOF) { // the client was only probing for the plugin
			return nil
		}
		return fmt.Errorf("read request: %w", err)
	}

	if err := c.SetReadDeadline(time.Time{}); err != nil {
		return err
	}

	timeout := maxRequestTime
	if request.TimeoutMs > 0 {
		timeout = time.Duration(request.TimeoutMs) * time.Millisecond
	}

	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()

	handled := make(chan struct{})
	defer close(handled)

	gone := make(chan struct{}) // closed when the client disconnects or stops writing
	s.wg.Go(func() {
		_, _ = io.Copy(io.Discard, c)
		close(gone)
		cancel()

		// A protocol that hangs must not count as a user, or the process would never exit.
		select {
		case <-handled:
		case <-time.After(abandonTimeout):
			s.remove(c)
		}
	})

	switch request.Operation {
	case opUse:
		<-gone
		return nil
	case opListen:
		return s.listen(ctx, c, &request, gone)
	}
	return s.serveUnary(ctx, c, &request)
}

// serveUnary serves a request that has a single response.
func (s *Server) serveUnary(ctx context.Context, c *net.UnixConn, r *Request) (err error) {
	var response Answer
	switch r.Operation {
	case opInfo:
		response.Info = &s.info
	case opResolve:
		response.Address, err = s.transport.Resolve(ctx, r.Address)
	case opHost:
		response.Address = s.transport.Host(r.Address)
	case opDial:
		var conn net.Conn
		if conn, err = s.dial(ctx, r); err == nil {
			return s.sendConn(c, conn)
		}
	default:
		err = &comm.FatalError{Err: fmt.Errorf("plugin %s does not support operation %q; rebuild it with a newer SDK",
			s.info.Name, r.Operation)}
	}

	if err != nil {
		response = Answer{Error: newError(err)}
	}
	return send(c, &response, -1)
}

// transportFor returns the transport configured with the requesting component's certificates.
func (s *Server) transportFor(r *Request) (comm.Transport, error) {
	secure := s.transport.(comm.SecureTransport)
	if r.Security == nil {
		return secure.WithTLS(nil), nil
	}

	key, err := json.Marshal([]any{r.Role, r.Security})
	if err != nil {
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	certificates, ok := s.certificates[string(key)]
	if !ok {
		if certificates, err = r.Security.TLS(r.Role); err != nil {
			return nil, &comm.FatalError{Err: err}
		}
		if len(s.certificates) >= maxCertificates {
			clear(s.certificates)
		}
		s.certificates[string(key)] = certificates
	}

	secured := secure.WithTLS(certificates)
	return secured.(comm.HeaderTransport).WithHeaders(r.Security.Headers), nil
}

// maxCertificates is the number of certificate sets cached to avoid parsing them for each
// connection.
const maxCertificates = 32
