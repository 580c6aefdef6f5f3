package websocket

import (
	"bytes"
	"errors"
	"fmt"
	"net"

	"github.com/gobwas/ws"
)

// maxResponse limits a server's response to the upgrade request, whose lines gobwas/ws buffers whole.
const maxResponse = 1 << 20

// httpConn is a connection whose peer must start by speaking HTTP. Schedulers and clients
// that use Dask's protocol over another transport do not, and without this check both
// sides would hang.
type httpConn struct {
	net.Conn
	check func(first []byte) error // nil after the first read

	limit    int // most bytes that may be read; 0 on a server, where net/http limits headers
	received int
}

// NetConn returns the underlying connection.
func (c *httpConn) NetConn() net.Conn { return c.Conn }

// Read implements net.Conn.
func (c *httpConn) Read(p []byte) (int, error) {
	if c.limit > 0 && c.received >= c.limit {
		return 0, fmt.Errorf("websocket: the server's HTTP response exceeds the limit of %d bytes; "+
			"check that the address is a scheduler's or a worker's", c.limit)
	}

	n, err := c.Conn.Read(p)
	c.received += n
	if n > 0 && c.check != nil {
		if checkErr := c.check(p[:n]); checkErr != nil {
			return 0, checkErr
		}
		c.check = nil
	}
	return n, err
}

// withoutCheck unwraps an httpConn for use after the handshake.
func withoutCheck(nc net.Conn) net.Conn {
	if c, ok := nc.(*httpConn); ok {
		return c.Conn
	}
	return nc
}

// expectHTTPResponse makes the handshake fail immediately if the server's response is not HTTP.
func expectHTTPResponse(nc net.Conn) net.Conn {
	check := func(first []byte) error {
		const version = "HTTP/"
		if n := min(len(first), len(version)); !bytes.Equal(first[:n], []byte(version[:n])) {
			return ws.ErrMalformedResponse
		}
		return nil
	}
	return &httpConn{Conn: nc, check: check, limit: maxResponse}
}

// isRequestPrefix reports whether first could be the start of an HTTP method such as GET.
func isRequestPrefix(first []byte) bool {
	for _, b := range first[:min(len(first), len("GET"))] {
		if b < 'A' || b > 'Z' {
			return false
		}
	}
	return true
}

// httpListener immediately rejects peers that do not speak HTTP. An http.Server would
// wait for a complete request line.
type httpListener struct{ net.Listener }

// Accept implements net.Listener.
func (l httpListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}

	check := func(first []byte) error {
		if isRequestPrefix(first) {
			return nil
		}
		_, _ = nc.Write([]byte("HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"))
		return errors.New("peer does not speak HTTP")
	}
	return &httpConn{Conn: nc, check: check}, nil
}
