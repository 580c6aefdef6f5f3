package wire

import (
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// progressReader records whether anything has been read.
type progressReader struct {
	io.Reader
	advanced atomic.Bool
}

func (r *progressReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.advanced.Store(true)
	return n, err
}

// TrackReads returns a function that reports whether any bytes have arrived since it was last called, even
// within a message. TrackReads must not be called concurrently with reads, or if [Conn.ByReference] is true.
func (c *Conn) TrackReads() (advanced func() bool) {
	progress := &progressReader{Reader: c.reader.src}
	c.reader.src = progress
	return func() bool { return progress.advanced.Swap(false) }
}

// WatchLink calls interrupt if the direct link to address is found to be broken before stop is called. It is for
// transfers that do not use the pool's connections. The pool must use a relay.
func (p *Pool) WatchLink(address string, interrupt func()) (stop func() (interrupted bool)) {
	return p.router.watch(address, new(progressReader), interrupt)
}

// watchCall closes c if its call stalls on a broken link. A call that must not be repeated is left to wait, since
// the link may heal.
func (p *Pool) watchCall(address string, c *Conn, once bool) (stop func() (interrupted bool)) {
	if c.progress == nil {
		return func() bool { return false }
	}

	return p.router.watch(address, c.progress, func() {
		if !once {
			_ = c.Close()
		}
	})
}

func (r *router) watch(address string, progress *progressReader, interrupt func()) (stop func() bool) {
	var w struct {
		sync.Mutex
		timer                *time.Timer
		stopped, interrupted bool
	}
	w.Lock()
	defer w.Unlock()

	w.timer = time.AfterFunc(stallInterval, func() {
		w.Lock()
		defer w.Unlock()

		advanced := progress.advanced.Swap(false)
		switch {
		case w.stopped:
			return
		case advanced:
		case r.use(address).broken:
			w.interrupted = true
			interrupt()
			return
		default:
			r.suspect(address, false)
		}
		w.timer.Reset(stallInterval)
	})

	return func() bool {
		w.Lock()
		defer w.Unlock()

		w.stopped = true
		w.timer.Stop()
		return w.interrupted
	}
}
