package pluginsocket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/tcpsocket"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/pluginhandshake/peercred"
	"github.com/gdask/gdask/sdk/security"
)

const (
	infoTimeout  = 10 * time.Second      // default timeout for info requests
	retryDelay   = 50 * time.Millisecond // delay before retrying the socket
	maxHostNames = 4096                  // size of the address-to-host cache
	maxDeaths    = 3                     // plugin exits tolerated during one request
)

// Connect connects to a plugin's socket, waiting until the plugin is running or ctx is done.
type Connect func(ctx context.Context) (*net.UnixConn, error)

// Transport creates connections through a plugin. If the plugin process dies, operations
// wait for its replacement.
type Transport struct {
	name     string
	connect  Connect
	shared   *infoCache
	security security.Options
	role     security.Role
}

var (
	_ comm.Transport    = (*Transport)(nil)
	_ comm.Encrypted    = (*Transport)(nil)
	_ comm.OwnAddresses = (*Transport)(nil)
)

// NewTransport returns a transport for the plugin with the scheme name.
func NewTransport(name string, connect Connect) *Transport {
	return &Transport{name: name, connect: connect, shared: &infoCache{hosts: map[string]string{}}}
}

// infoCache caches the plugin's info and its host lookups.
type infoCache struct {
	mu    sync.Mutex
	info  *Info
	hosts map[string]string
}

// WithSecurity returns a copy of the transport that uses a cluster component's certificates.
func (t *Transport) WithSecurity(o security.Options, role security.Role) comm.Transport {
	secured := *t
	secured.security = o
	secured.role = role
	return &secured
}

// Scheme implements comm.Transport.
func (t *Transport) Scheme() string { return t.name }

// Dial implements comm.Transport.
func (t *Transport) Dial(ctx context.Context, address string) (net.Conn, error) {
	return tcpsocket.Dial(ctx, func(ctx context.Context) (net.Conn, error) { return t.dial(ctx, address) })
}

func (t *Transport) dial(ctx context.Context, address string) (net.Conn, error) {
	r := &Request{Operation: opDial, Address: address}
	if err := t.addSecurity(r); err != nil {
		return nil, err
	}

	response, in, fd, err := t.roundTrip(ctx, r)
	if err != nil {
		return nil, err
	}
	defer func() { _ = in.close() }()

	return response.connection(fd)
}

// addSecurity adds the certificates to a request. It rereads the files each time, since
// they may have been renewed.
func (t *Transport) addSecurity(r *Request) error {
	if !t.security.HasCertificates() && len(t.security.Headers) == 0 {
		return nil
	}

	o, err := t.security.WithText(t.role)
	if err != nil {
		return &comm.FatalError{Err: err}
	}

	r.Security = &o
	r.Role = t.role
	return nil
}

// Resolve implements comm.Transport.
func (t *Transport) Resolve(ctx context.Context, address string) (string, error) {
	response, in, _, err := t.roundTrip(ctx, &Request{Operation: opResolve, Address: address})
	if err != nil {
		return "", err
	}
	return response.Address, in.close()
}

// Contact implements comm.Transport.
func (t *Transport) Contact(bound net.Addr) (string, error) {
	a, ok := bound.(*listenerAddress)
	if !ok {
		return "", fmt.Errorf("%v (%T) is not a listener address for protocol %s", bound, bound, t.name)
	}
	return a.contact, nil
}

// hostTimeout is how long Host waits for the plugin before falling back to the address
// itself. It is short because the caller may be blocking a worker's state.
const hostTimeout = time.Second

// Host implements comm.Transport.
func (t *Transport) Host(address string) string {
	if info, err := t.Info(context.Background()); err != nil || !info.OwnAddresses {
		return comm.TCP().Host(address)
	}

	cache := t.shared
	cache.mu.Lock()
	host, ok := cache.hosts[address]
	cache.mu.Unlock()

	if ok {
		return host
	}

	ctx, cancel := context.WithTimeout(context.Background(), hostTimeout)
	defer cancel()

	response, in, _, err := t.roundTrip(ctx, &Request{Operation: opHost, Address: address})
	if err != nil {
		return address
	}
	_ = in.close()

	cache.mu.Lock()
	defer cache.mu.Unlock()

	if len(cache.hosts) >= maxHostNames {
		clear(cache.hosts)
	}

	cache.hosts[address] = response.Address
	return response.Address
}

// Encrypted reports whether connections are protected from eavesdropping. It returns
// false if the plugin does not respond.
func (t *Transport) Encrypted() bool {
	info, err := t.Info(context.Background())
	return err == nil && info.Encrypted
}

// OwnAddresses reports whether addresses have a format other than host:port. It returns
// false if the plugin does not respond.
func (t *Transport) OwnAddresses() bool {
	info, err := t.Info(context.Background())
	return err == nil && info.OwnAddresses
}

// Info returns the plugin's description of itself.
func (t *Transport) Info(ctx context.Context) (Info, error) {
	cache := t.shared

	cache.mu.Lock()
	info := cache.info
	cache.mu.Unlock()

	if info != nil {
		return *info, nil
	}

	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()

	response, in, _, err := t.roundTrip(ctx, &Request{Operation: opInfo})
	if err != nil {
		return Info{}, err
	}
	_ = in.close()

	if response.Info == nil {
		return Info{}, fmt.Errorf("plugin %s sent an empty info response", t.name)
	}

	cache.mu.Lock()
	defer cache.mu.Unlock()

	cache.info = response.Info
	return *response.Info, nil
}

// roundTrip sends a request and returns the first response, the connection, and the attached
// file descriptor or -1. The caller must close the connection. If the plugin process dies
// during the request, ask retries with its replacement.
func (t *Transport) roundTrip(ctx context.Context, r *Request) (response *Answer, in *reader, fd int, err error) {
	if !supported {
		return nil, nil, -1, &comm.FatalError{Err: errUnsupported}
	}

	for deaths := 1; ; deaths++ {
		c, err := t.connect(ctx)
		if err != nil {
			return nil, nil, -1, err
		}

		response, in, fd, err = exchange(ctx, c, r)
		switch {
		case err == nil && response.Error == nil:
			return response, in, fd, nil
		case err == nil:
			_ = in.close()
			return nil, nil, -1, response.Error.received()
		case ctx.Err() != nil:
			return nil, nil, -1, fmt.Errorf("plugin %s did not respond: %w", t.name, ctx.Err())
		case !HasEnded(err) || deaths == maxDeaths:
			return nil, nil, -1, fmt.Errorf("plugin %s exited while handling %s %q: %w",
				t.name, r.Operation, r.Address, err)
		}

		if wait.Sleep(ctx, retryDelay) != nil {
			return nil, nil, -1, ctx.Err()
		}
	}
}

// HasEnded reports whether a request error indicates that the plugin process is exiting
// or was killed.
func HasEnded(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) ||
		errors.Is(err, syscall.EPIPE)
}

// exchange sends a request and waits for the first response or until ctx is done. It
// closes the connection on failure.
func exchange(ctx context.Context, c *net.UnixConn, r *Request) (_ *Answer, _ *reader, fd int, err error) {
	in := newReader(c)
	defer func() {
		if err != nil {
			_ = in.close()
		}
	}()

	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	defer stop()

	if deadline, ok := ctx.Deadline(); ok {
		timed := *r
		timed.TimeoutMs = max(1, time.Until(deadline).Milliseconds())
		r = &timed
	}

	if err := send(c, r, -1); err != nil {
		return nil, nil, -1, err
	}

	var response Answer
	if fd, err = in.receive(&response); err != nil {
		return nil, nil, -1, err
	}

	if !stop() { // ctx is done, so the connection's deadline has expired
		if fd >= 0 {
			closeDescriptor(fd)
		}
		return nil, nil, -1, ctx.Err()
	}

	return &response, in, fd, nil
}

// DialSocket connects to the socket at path and verifies that the listener runs as the
// current user or root.
func DialSocket(ctx context.Context, path string) (*net.UnixConn, error) {
	var d net.Dialer
	c, err := d.DialContext(ctx, "unix", path)
	if err != nil {
		return nil, err
	}
	if _, _, err := (peercred.Credentials{}).ClientHandshake(ctx, "", c); err != nil {
		return nil, errors.Join(&comm.FatalError{Err: err}, c.Close())
	}
	return c.(*net.UnixConn), nil
}
