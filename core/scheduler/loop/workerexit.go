package loop

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/hostwatch"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// exitWindow is the longest time that the connections of an exiting process take to close.
const exitWindow = 2 * time.Second

// probeBackoff starts low, because a dying process may close its listener just after its stream.
var probeBackoff = retry.Policy{Initial: 5 * time.Millisecond, Max: 2 * time.Second}

func isEOF(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

func isClosedByPeer(err error) bool {
	return isEOF(err) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		errors.Is(err, io.ErrClosedPipe)
}

// isSignOfLife reports whether the end of a connection shows that the peer's host has just answered. Over
// UDP, the local comm plugin closes the connection after its own timeout.
func isSignOfLife(peer net.Addr, cause error) bool {
	_, usesUDP := peer.(*net.UDPAddr)
	return isClosedByPeer(cause) && !usesUDP
}

func isProtocolError(err error) bool {
	_, fromNetwork := errors.AsType[net.Error](err)
	return !fromNetwork && !isClosedByPeer(err)
}

// checkDialable finds out whether the worker's address refuses connections although it is running, as
// behind a tunnel or a firewall. ctx must end with the stream's connection.
func (k *workerConn) checkDialable(ctx context.Context) {
	refused := k.l.isRefused(ctx, k.worker.Address)

	if err := wait.Sleep(ctx, exitWindow); err == nil {
		k.undialable.Store(refused)
	}
}

// HeartbeatsClosed reports why the connection that carried a worker's heartbeats was closed. It must
// not be called on the loop.
func (l *Loop) HeartbeatsClosed(address string, cause error) {
	if !isEOF(cause) {
		return
	}

	l.Post(func() {
		if w := l.session.Worker(address); w != nil {
			workerConnOf(w).heartbeatsClosed = time.Now()
		}
	})
}

// ownsListener reports whether a worker's own process is known to hold the socket at its address. With any other protocol,
// a comm plugin may hold it. The plugin's restart then closes the stream and refuses connections, just as an exit does.
func ownsListener(address string) bool {
	scheme, _ := comm.Split(address, comm.DefaultScheme)
	return slices.Contains([]string{"tcp", "tls", "ws", "wss", "unix", "inproc"}, scheme)
}

// removeOnExit removes the worker that lost c as soon as it is clear that its process has exited.
func (k *workerConn) removeOnExit(ctx context.Context, st *wire.Stream, c *wire.Conn, cause error) {
	if k.undialable.Load() || !ownsListener(k.worker.Address) {
		return
	}

	lost := time.Now()
	peer, isTCP := c.NetConn().RemoteAddr().(*net.TCPAddr)
	remote := isTCP && !peer.IP.IsLoopback()

	// A firewall can reset and refuse connections, but does not close them in order. An exit resets only
	// those with unread data. The reset goes to either the reader or the writer.
	confirm := func() {
		reset := errors.Is(cause, syscall.ECONNRESET) || errors.Is(st.Err(), syscall.ECONNRESET)
		mayBeFirewall := remote && reset && lost.Sub(k.heartbeatsClosed) > exitWindow
		if k.conn == c && !mayBeFirewall {
			k.l.session.ConfirmExit(k.worker)
		}
	}

	for attempt := 0; ctx.Err() == nil; attempt++ {
		if k.l.isRefused(ctx, k.worker.Address) {
			_ = k.l.Do(ctx, confirm) // waits, or a busy loop would cause more probes; an error ends this loop
		}
		_ = probeBackoff.Wait(ctx, attempt)
	}
}

// isRefused reports whether the host of an address says that no process listens there.
func (l *Loop) isRefused(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, l.options.ConnectTimeout)
	defer cancel()

	_, refused := hostwatch.Connect(ctx, l.options.Transports, address)
	return refused
}
