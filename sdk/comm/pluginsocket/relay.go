package pluginsocket

import (
	"io"
	"net"
	"sync"
	"time"
)

const (
	// hangUpInterval is how often a relay checks whether its client has gone while writes
	// to the peer are blocked.
	hangUpInterval = 10 * time.Second

	// drainTimeout is how long the peer has to read the remaining data after the
	// client closes its end.
	drainTimeout = 30 * time.Second

	// copyBuffer is the size of the copy buffer in bytes.
	copyBuffer = 64 << 10
)

var copyBuffers = sync.Pool{New: func() any {
	b := make([]byte, copyBuffer)
	return &b
}}

// relay copies bytes between a connection in this process and the client process that uses it.
type relay struct {
	peer net.Conn      // network connection
	user *net.UnixConn // our end of the socket pair
}

type halfCloser interface{ CloseWrite() error }

// run copies data until both directions are closed, or until the client has closed its
// end and its remaining data has been sent to the peer.
func (r *relay) run() {
	defer func() { _ = r.Close() }()

	stopWatching := r.enforceDrainTimeout()
	defer stopWatching()

	received := make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() {
		defer close(received)
		copyBytes(r.user, r.peer)
		_ = r.user.CloseWrite()
	})

	copyBytes(r.peer, r.user)

	// The client has stopped writing. Without a half-close, only a full close can tell the peer.
	half, ok := r.peer.(halfCloser)
	if !ok || half.CloseWrite() != nil {
		_ = r.peer.Close()
		return
	}

	wg.Go(func() { // the client may keep reading
		awaitHangUp(r.user)
		_ = r.peer.Close()
	})

	<-received
	_ = r.user.Close()
}

// copyBytes copies until EOF or an error.
func copyBytes(to io.Writer, from io.Reader) {
	buffer := copyBuffers.Get().(*[]byte)
	defer copyBuffers.Put(buffer)
	_, _ = io.CopyBuffer(to, from, *buffer)
}

// enforceDrainTimeout periodically checks whether the client has gone, and then gives the peer
// drainTimeout to read the remaining data. Otherwise a peer that is not reading would
// keep the relay alive forever.
func (r *relay) enforceDrainTimeout() (stop func()) {
	var mu sync.Mutex
	var timer *time.Timer
	stopped := false
	check := func() {
		mu.Lock()
		defer mu.Unlock()

		switch {
		case stopped:
		case isHungUp(r.user):
			_ = r.peer.SetWriteDeadline(time.Now().Add(drainTimeout))
		default:
			timer.Reset(hangUpInterval)
		}
	}

	mu.Lock()
	defer mu.Unlock()

	timer = time.AfterFunc(hangUpInterval, check)
	return func() {
		mu.Lock()
		defer mu.Unlock()
		stopped = true
		timer.Stop()
	}
}

// Close closes both ends.
func (r *relay) Close() error {
	_ = r.user.Close()
	return r.peer.Close()
}
