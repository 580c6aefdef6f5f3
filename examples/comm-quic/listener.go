package main

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
)

// openTimeout is how long the peer has to open its stream on a new connection.
const openTimeout = 10 * time.Second

// listener accepts QUIC connections and waits for each one to open its stream.
type listener struct {
	quic    *quic.Listener
	ready   chan *connection
	ctx     context.Context // cancelled by Close
	cancel  context.CancelFunc
	opening sync.WaitGroup
}

func newListener(q *quic.Listener) *listener {
	l := &listener{quic: q, ready: make(chan *connection)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.opening.Go(l.acceptConnections)
	return l
}

func (l *listener) acceptConnections() {
	for {
		q, err := l.quic.Accept(l.ctx)
		if err != nil {
			l.cancel()
			return
		}
		l.opening.Go(func() { l.open(q) })
	}
}

// open passes q to Accept once its stream is open.
func (l *listener) open(q *quic.Conn) {
	stream, err := acceptStream(l.ctx, q)
	if err != nil {
		_ = q.CloseWithError(0, "")
		return
	}

	select {
	case l.ready <- &connection{stream: stream, quic: q}:
	case <-l.ctx.Done():
		_ = q.CloseWithError(0, "")
	}
}

// acceptStream waits for the peer to open a stream on q. The peer sends an initial byte,
// because QUIC does not announce a stream until it carries data.
func acceptStream(ctx context.Context, q *quic.Conn) (*quic.Stream, error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()

	stream, err := q.AcceptStream(ctx)
	if err != nil {
		return nil, err
	}

	_ = stream.SetReadDeadline(time.Now().Add(openTimeout))
	_, err = io.ReadFull(stream, make([]byte, 1))
	_ = stream.SetReadDeadline(time.Time{})
	return stream, err
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.ready:
		return c, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. Accepted connections stay open.
func (l *listener) Close() error {
	l.cancel()
	err := l.quic.Close()
	l.opening.Wait()
	return err
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.quic.Addr() }
