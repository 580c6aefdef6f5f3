package bench

import (
	"fmt"
	"io"
	"net"
	"slices"
	"time"
)

// measureLoopback returns the throughput of a loopback TCP connection in bytes per second.
func (r *benchmark) measureLoopback(size int) (float64, error) {
	l, err := new(net.ListenConfig).Listen(r.ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}

	dial := func() (net.Conn, error) { return new(net.Dialer).DialContext(r.ctx, "tcp", l.Addr().String()) }
	return measureBytes(l, dial, size)
}

// roundTrips is the number of round trips that measureRoundTrip times.
const roundTrips = 1000

// measureRoundTrip returns the median round-trip time to a worker in microseconds,
// measured with single bytes over a dedicated TCP connection.
func (r *benchmark) measureRoundTrip() (float64, error) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return 0, err
	}
	defer l.Close() //nolint:errcheck // the measurement is complete by then

	if err := l.SetDeadline(time.Now().Add(10 * time.Second)); err != nil { // in case the worker cannot connect
		return 0, err
	}

	echoed := echo.Submit(r.client, l.Addr().String())
	defer echoed.Release()

	c, err := l.Accept()
	if err != nil {
		return 0, err
	}

	took := make([]float64, 0, roundTrips)
	b := make([]byte, 1)
	for len(took) < roundTrips && err == nil {
		start := time.Now()
		if _, err = c.Write(b); err == nil {
			_, err = io.ReadFull(c, b)
		}
		took = append(took, microseconds(time.Since(start)))
	}

	_ = c.Close()
	n, echoErr := echoed.Result(r.ctx)
	if err == nil {
		err = echoErr
	}
	if err == nil && n != roundTrips {
		err = fmt.Errorf("worker echoed %d bytes, expected %d", n, roundTrips)
	}

	slices.Sort(took)
	return took[len(took)/2], err
}
