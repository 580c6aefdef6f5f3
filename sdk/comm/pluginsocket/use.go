package pluginsocket

import (
	"context"
	"errors"
	"io"
	"net"
)

// Use keeps the plugin running until the returned connection is closed. The connection
// reaches EOF when the plugin process exits.
func Use(ctx context.Context, path string) (io.ReadCloser, error) {
	c, err := DialSocket(ctx, path)
	if err != nil {
		return nil, err
	}
	if err := send(c, &Request{Operation: opUse}, -1); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Check requests info from the process serving the socket at path. It fails if the
// process does not respond before ctx is done.
func Check(ctx context.Context, path string) (Info, error) {
	connect := func(ctx context.Context) (*net.UnixConn, error) { return DialSocket(ctx, path) }
	return NewTransport("", connect).Info(ctx)
}
