package loop

import (
	"errors"
	"fmt"
	"io"
	"net"
)

// LogDisconnect logs why a connection was lost, unless the peer closed it normally.
func (l *Loop) LogDisconnect(nc net.Conn, err error) {
	if l.ctx.Err() == nil && !isNormalDisconnect(err) {
		l.log.Debug("connection lost", "peer", nc.RemoteAddr(), "error", err)
	}
}

// isNormalDisconnect reports whether err indicates an orderly close rather than a failure.
func isNormalDisconnect(err error) bool {
	return err == nil || errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe)
}

// disconnectReason describes why a worker's connection was lost.
func disconnectReason(err error) string {
	if isNormalDisconnect(err) {
		return "connection closed"
	}
	return fmt.Sprintf("connection failed: %v", err)
}
