package websocket

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"

	"github.com/gobwas/ws"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/security"
)

// subprotocol is the WebSocket subprotocol that gdask peers negotiate.
const subprotocol = "gdask"

// WS returns the transport for the "ws" scheme, which provides no encryption or
// authentication. It uses the same addresses as tcp. When dialing, the port defaults to
// 80, and the address may include a path for proxies that route by path.
func WS() comm.Transport { return &transport{Transport: comm.TCP(), scheme: "ws", port: 80} }

// WSS returns the transport for the "wss" scheme, which is [WS] with the encryption and
// certificates of tls. When dialing, the port defaults to 443.
func WSS() comm.SecureTransport {
	return &secureTransport{transport{Transport: comm.TLS(), scheme: "wss", port: 443}}
}

// transport layers WebSockets over another transport.
type transport struct {
	comm.Transport // underlying transport
	scheme         string
	port           int // default port for dialing
	headers        http.Header
	certificates   *security.TLS // nil for ws
}

// secureTransport is a transport layered over tls.
type secureTransport struct{ transport }

// Encrypted returns true, so the transport can be used when encryption is required.
func (*secureTransport) Encrypted() bool { return true }

// WithTLS implements comm.SecureTransport.
func (t *secureTransport) WithTLS(certificates *security.TLS) comm.Transport {
	clone := *t
	clone.Transport = comm.TLS().WithTLS(certificates)
	clone.certificates = certificates
	return &clone
}

// WithHeaders implements comm.HeaderTransport.
func (t *secureTransport) WithHeaders(headers map[string]string) comm.Transport {
	clone := *t
	clone.headers = newHeaders(headers)
	return &clone
}

// Scheme implements comm.Transport.
func (t *transport) Scheme() string { return t.scheme }

// WithHeaders implements comm.HeaderTransport.
func (t *transport) WithHeaders(headers map[string]string) comm.Transport {
	clone := *t
	clone.headers = newHeaders(headers)
	return &clone
}

func newHeaders(headers map[string]string) http.Header {
	h := http.Header{}
	for name, value := range headers {
		h.Set(name, value)
	}
	return h
}

// Dial implements comm.Transport.
func (t *transport) Dial(ctx context.Context, address string) (net.Conn, error) {
	host, path, _ := strings.Cut(address, "/")
	name, port, err := comm.SplitHostPort(host, t.port)
	if err != nil {
		return nil, err
	}

	headers := maps.Clone(t.headers)
	virtualHost := headers.Get("Host")
	headers.Del("Host")

	refusal := ""
	d := ws.Dialer{
		Protocols: []string{subprotocol},
		Header:    ws.HandshakeHeaderHTTP(headers),
		Host:      virtualHost,
		NetDial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return t.Transport.Dial(ctx, comm.JoinHostPort(name, port))
		},
		WrapConn:      expectHTTPResponse,
		OnStatusError: func(_ int, _ []byte, response io.Reader) { refusal = readRefusal(response) },
	}

	// Always use the ws scheme, since the underlying connection provides any encryption.
	nc, buffered, handshake, err := d.Dial(ctx, "ws://"+host+"/"+path)
	if err != nil {
		return nil, t.dialError(address, refusal, err)
	}

	c := newConn(withoutCheck(nc), buffered, ws.StateClientSide)
	if buffered != nil {
		ws.PutReader(buffered)
	}

	if handshake.Protocol == subprotocol {
		return c, nil
	}

	return newDaskConn(c), nil
}

// maxRefusal limits how many bytes of an error response body are read.
const maxRefusal = 1 << 10

// readRefusal returns the body of an error response.
func readRefusal(response io.Reader) string {
	r, err := http.ReadResponse(bufio.NewReader(response), nil)
	if err != nil {
		return ""
	}
	defer func() { _ = r.Body.Close() }()

	text, _ := io.ReadAll(io.LimitReader(r.Body, maxRefusal)) // a partial body is still useful
	return strings.TrimSpace(string(text))
}

// dialError explains why a server rejected the WebSocket upgrade. Only errors suggesting
// that a proxy could not reach the server are retried.
func (t *transport) dialError(address, refusal string, err error) error {
	var status ws.StatusError
	switch {
	case errors.As(err, &status):
		err = fmt.Errorf("%s: server rejected the WebSocket upgrade: %d %s",
			comm.Join(t.scheme, address), int(status), http.StatusText(int(status)))
		if refusal != "" {
			err = fmt.Errorf("%w: %s", err, refusal)
		}

		if status >= http.StatusInternalServerError || status == http.StatusTooManyRequests {
			return err
		}
		return &comm.FatalError{Err: err}
	case errors.Is(err, ws.ErrMalformedResponse):
		err = fmt.Errorf("%s: server does not speak HTTP; "+
			"use the protocol shown in the address that the scheduler prints", comm.Join(t.scheme, address))
		return &comm.FatalError{Err: err}
	}

	return err
}

// Resolve implements comm.Transport. If the address has a path, the host name is
// preserved, since the proxy needs it.
func (t *transport) Resolve(ctx context.Context, address string) (string, error) {
	host, _, hasPath := strings.Cut(address, "/")
	name, port, err := comm.SplitHostPort(host, t.port)
	if err != nil || hasPath {
		return address, err
	}
	return t.Transport.Resolve(ctx, comm.JoinHostPort(name, port))
}

// Host implements comm.Transport.
func (t *transport) Host(address string) string {
	host, _, _ := strings.Cut(address, "/")
	return t.Transport.Host(host)
}

// Listen implements comm.Transport. The listener is an [httpserver.PageListener].
func (t *transport) Listen(ctx context.Context, address string) (net.Listener, error) {
	l := newListener()
	underlying := t.Transport
	if t.certificates != nil {
		underlying = comm.TLS().WithTLS(l.admitBrowsers(t.certificates))
	}

	var err error
	if l.Listener, err = underlying.Listen(ctx, strings.TrimSuffix(address, "/")); err != nil {
		return nil, err
	}

	go l.serve() // Close waits for it
	return l, nil
}
