package wire

import (
	"context"
	"errors"
	"net"
	"sync"
)

// A relay is a connection to a worker whose bytes the scheduler copies. Each of its two legs has its own transport,
// encryption and authentication. The scheduler tells each end which encodings the other reads, so it never has to
// decode or buffer a message.

const (
	// RelayOp turns a connection to the scheduler into a connection to the worker in its "worker" field. A "from"
	// field reports that the worker with that address has no direct route.
	RelayOp = "gdask_relay"

	// LinkHealedOp has the same fields, and withdraws that report.
	LinkHealedOp = "gdask_link_healed"
)

var errNoRelay = errors.New("wire: only connections between processes can be relayed, and only by a gdask scheduler")

// advertisedVersion returns the version for this side's handshake. It is 0 on behalf of a peer with Dask's encodings.
func (c *Conn) advertisedVersion() int {
	if c.onBehalfOf == nil {
		return ProtocolVersion
	}
	return c.onBehalfOf.peerVersion()
}

func (c *Conn) peerVersion() int {
	if c.peer.GDask {
		return ProtocolVersion
	}
	return 0
}

// requestRelay turns c, a connection to a scheduler, into a connection to a worker.
func (c *Conn) requestRelay(worker, from string) error {
	if c.ByReference() || !c.peer.GDask {
		return errNoRelay
	}

	request, err := NewRequest(RelayOp, "worker", worker, "from", from)
	if err != nil {
		return err
	}

	reply, err := c.CallRaw(request)
	if err != nil {
		return err
	}

	c.peer, err = parseHandshake(reply.Raw)
	c.chooseEncodings()
	c.writer.shared.socket = nil // file descriptors do not pass through
	c.reader.shared.socket = nil
	c.relayed = true
	return err
}

// ConnectOnBehalf performs the handshake with a worker on nc, for a peer that sent [RelayOp] on c. The result may only
// be closed or passed to [Conn.Relay]. On error, nc is closed.
func (c *Conn) ConnectOnBehalf(ctx context.Context, nc net.Conn, s Settings) (*Conn, error) {
	if _, byReference := nc.(ValueConn); byReference || c.ByReference() {
		return nil, errors.Join(errNoRelay, nc.Close())
	}

	worker := NewPlainConn(nc, s)
	worker.onBehalfOf = c
	return worker.greet(ctx, s, true)
}

// Relay responds to [RelayOp], and copies bytes between c and worker until either fails or ctx is done. It closes both.
func (c *Conn) Relay(ctx context.Context, worker *Conn) {
	closeBoth := func() {
		_ = c.Close() // each end reports the failure itself
		_ = worker.Close()
	}
	defer closeBoth()

	stop := context.AfterFunc(ctx, closeBoth)
	defer stop()

	reply := map[string]any{"status": "OK", versionField: worker.peerVersion()}
	if err := c.SendValue(reply); err != nil {
		return
	}

	var responses sync.WaitGroup
	responses.Go(func() {
		worker.copyTo(c)
		closeBoth()
	})

	c.copyTo(worker)
	closeBoth()
	responses.Wait()
}

// copyTo copies everything that c receives, until either connection fails.
func (c *Conn) copyTo(to *Conn) {
	pending := c.reader.buf[c.reader.r:c.reader.w]
	buffer := make([]byte, 32<<10)

	var readErr error
	for {
		if err := to.writeRaw(pending); err != nil || readErr != nil {
			return
		}

		var n int
		n, readErr = c.nc.Read(buffer)
		pending = buffer[:n]
	}
}

func (c *Conn) writeRaw(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	if err := c.writer.extendDeadline(c.nc, c.writeTimeout); err != nil {
		return err
	}

	_, err := c.nc.Write(b)
	return err
}
