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

// open waits for the peer to open a stream on q. The peer sends an initial byte, because
// QUIC does not announce a stream until it carries data.
func (l *listener) open(q *quic.Conn) {
	ctx, cancel := context.WithTimeout(l.ctx, openTimeout)
	defer cancel()

	stream, err := q.AcceptStream(ctx)
	if err == nil {
		_ = stream.SetReadDeadline(time.Now().Add(openTimeout))
		_, err = io.ReadFull(stream, make([]byte, 1))
		_ = stream.SetReadDeadline(time.Time{})
	}

	if err == nil {
		select {
		case l.ready <- &connection{stream: stream, quic: q}:
			return
		case <-l.ctx.Done():
		}
	}
	_ = q.CloseWithError(0, "")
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
