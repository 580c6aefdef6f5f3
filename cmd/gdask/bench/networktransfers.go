package bench

import (
	"errors"
	"fmt"
	"time"

	"github.com/gdask/gdask/builtin/all"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// networkMeasurements returns benchmarks of the messages sent between machines. Workers
// on the same machine do not use TCP, so the connections are made directly with the
// transports, with both ends in this process.
func (r *benchmark) networkMeasurements() (ms []measurement, closeAll func(), err error) {
	transports, err := all.Transports()
	if err != nil {
		return nil, nil, err
	}

	certificates, err := security.Temporary()
	if err != nil {
		return nil, nil, err
	}
	certificates.RequireEncryption = false

	if transports, err = transports.WithSecurity(certificates, security.Scheduler); err != nil {
		return nil, nil, err
	}

	var conns []*wire.Conn
	closeAll = func() {
		for _, c := range conns {
			_ = c.Close() // no data is in flight
		}
	}

	value, err := task.EncodeValue(block(bigBlock, 0))
	if err != nil {
		return nil, nil, err
	}

	for _, scheme := range []string{"tcp", "tls"} {
		t, _, err := transports.Lookup(scheme + "://")
		if err != nil {
			return nil, nil, err
		}

		from, to, err := r.connect(t)
		if err != nil {
			closeAll()
			return nil, nil, fmt.Errorf("%s: %w", scheme, err)
		}
		conns = append(conns, from, to)

		ms = append(ms, measurement{
			metric:  "network " + scheme,
			measure: func() (float64, error) { return sendValues(from, to, value) },
		})
	}

	return ms, closeAll, nil
}

// connect returns both ends of a connection after the handshake.
func (r *benchmark) connect(t comm.Transport) (from, to *wire.Conn, err error) {
	l, err := t.Listen(r.ctx, "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = l.Close() }()

	type accepted struct {
		conn *wire.Conn
		err  error
	}

	accepting := make(chan accepted, 1)
	go func() {
		nc, err := l.Accept()
		if err != nil {
			accepting <- accepted{err: err}
			return
		}
		c, err := wire.AcceptConn(r.ctx, nc, wire.Settings{})
		accepting <- accepted{c, err}
	}()

	nc, err := t.Dial(r.ctx, l.Addr().String())
	if err != nil {
		closeErr := l.Close() // unblocks Accept
		other := <-accepting
		return nil, nil, errors.Join(err, closeErr, other.err)
	}
	from, err = wire.NewConn(r.ctx, nc, wire.Settings{})

	other := <-accepting
	return from, other.conn, errors.Join(err, other.err)
}

// networkValues is the number of consecutive values per measurement.
const networkValues = 5

// sendValues sends several values and returns the throughput in bytes per second. The
// receiver drops each value when the next arrives.
func sendValues(from, to *wire.Conn, value wire.Opaque) (float64, error) {
	start := time.Now()
	for range networkValues {
		if err := sendValue(from, to, value); err != nil {
			return 0, err
		}
	}
	return rate(networkValues*bigBlock, time.Since(start)), nil
}

func sendValue(from, to *wire.Conn, value wire.Opaque) error {
	sent := make(chan error, 1)
	go func() { sent <- from.SendValue(value) }()

	in, err := to.Recv()
	if err != nil {
		_ = from.Close() // unblock the sender
	}

	err = errors.Join(err, <-sent)
	if err != nil {
		return err
	}

	size := 0
	for _, f := range in.Raw.Frames {
		size += len(f)
	}

	if size < bigBlock {
		return fmt.Errorf("received %d of %d bytes", size, bigBlock)
	}
	return nil
}
