package wire

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// maxQueued limits the number of messages queued for a peer that is not reading.
const maxQueued = 8 << 20

// ErrStreamClosed is returned by Stream.Err after Close.
var ErrStreamClosed = errors.New("wire: stream closed")

// maxBatch is the maximum number of messages in a frame. It is large enough to amortize
// the per-frame cost, and small enough that the peer can process one batch while the next
// is in transit.
const maxBatch = 4096

// Stream sends messages over a Conn in batches. If no write is in progress, a message is
// sent immediately; otherwise it is queued and sent with the next batch. There is no
// timer.
type Stream struct {
	replay *replay // nil unless the stream is resumable

	mu         sync.Mutex
	c          *Conn // like done, it changes only while there is neither a writer nor a reader
	done       chan struct{}
	wake       sync.Cond
	queue      []Msg
	closing    bool
	notifyPeer bool
	err        error
	tooLarge   func(Msg, error) // see OnTooLarge
}

// NewStream starts a stream's writer goroutine. The caller remains responsible for
// reading from c.
func NewStream(c *Conn) *Stream { return newStream(c, nil) }

func newStream(c *Conn, r *replay) *Stream {
	s := &Stream{replay: r}
	s.wake.L = &s.mu
	s.start(c)
	return s
}

func (s *Stream) start(c *Conn) {
	s.c = c
	s.done = make(chan struct{})
	s.err = nil
	go s.run()
}

// OnTooLarge registers f to be called for each message that is dropped because it exceeds
// the peer's limits. It must be called before the first Send. Without a callback, such a
// message fails the stream.
func (s *Stream) OnTooLarge(f func(m Msg, err error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tooLarge = f
}

// Send queues messages in order without blocking. If a write has failed or the stream is
// closed, the messages are dropped and Err reports why.
func (s *Stream) Send(ms ...Msg) {
	if len(ms) == 0 {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.sendLocked(ms...)
}

func (s *Stream) sendLocked(ms ...Msg) {
	if s.closing || (s.err != nil && s.replay == nil) {
		return
	}

	if len(s.queue)+len(ms) > maxQueued {
		s.failLocked(fmt.Errorf("wire: peer is not reading: %d messages are queued, the limit is %d",
			len(s.queue), maxQueued))
		s.closing = true // it has a gap, so it cannot be resumed
		return
	}

	wasEmpty := len(s.queue) == 0
	s.queue = append(s.queue, ms...)
	if wasEmpty {
		s.wake.Signal()
	}
}

// Queued returns the number of messages waiting to be sent.
func (s *Stream) Queued() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.queue)
}

// failLocked fails the stream and closes the connection. If the peer already closed it,
// the connection is left open so that the peer's last messages can still be read.
func (s *Stream) failLocked(err error) {
	s.err = err
	if s.replay == nil {
		s.queue = nil
	}

	s.wake.Signal()
	if !isConnectionLost(err) {
		_ = s.c.Close() // the reader sees the close; err records the cause
	}
}

func (s *Stream) run() {
	defer close(s.done)

	for {
		ms, ok := s.next()
		if !ok {
			return
		}

		for len(ms) > 0 {
			n := min(len(ms), maxBatch)
			if err := s.write(ms[:n:n]); err != nil {
				s.mu.Lock()
				s.failLocked(err)
				s.mu.Unlock()
				return
			}
			ms = ms[n:]
		}
	}
}

// write sends a batch, splitting it if it is too large.
func (s *Stream) write(ms []Msg) error {
	err := s.c.SendBatch(ms)
	if _, ok := errors.AsType[*TooLargeError](err); !ok {
		return err
	}

	if half := len(ms) / 2; half > 0 {
		if err := s.write(ms[:half:half]); err != nil {
			return err
		}
		return s.write(ms[half:])
	}

	s.mu.Lock()
	report := s.tooLarge
	s.mu.Unlock()

	if report == nil {
		return err
	}

	report(ms[0], err)
	if s.replay == nil {
		return nil
	}

	ms[0] = &StreamReceived{} // has no effect, but keeps the counts of both ends equal
	return s.c.SendBatch(ms)
}

// next waits for messages and returns all of them.
func (s *Stream) next() ([]Msg, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for len(s.queue) == 0 && !s.closing && s.err == nil {
		s.wake.Wait()
	}

	if s.err != nil {
		return nil, false
	}

	ms := s.queue
	s.queue = nil
	if s.replay != nil {
		s.replay.unconfirmed = append(s.replay.unconfirmed, ms)
	}

	if len(ms) == 0 && s.notifyPeer {
		s.notifyPeer = false
		return []Msg{&CloseStream{}}, true
	}
	return ms, len(ms) > 0
}

// Close flushes the queued messages, sends "close-stream" if notify is true, and closes
// the Conn. It stops waiting for the flush when ctx is done.
func (s *Stream) Close(ctx context.Context, notify bool) error {
	s.mu.Lock()
	if !s.closing {
		s.closing = true
		s.notifyPeer = notify
	}
	s.wake.Signal()
	s.mu.Unlock()

	var err error
	select {
	case <-s.done:
	case <-ctx.Done():
		err = fmt.Errorf("wire: close stream: %w", context.Cause(ctx))
	}

	closeErr := s.c.Close()
	if err == nil {
		err = ignoreClosed(closeErr)
	}

	<-s.done
	return err
}

// Abort closes the Conn without flushing the queue, and waits for the writer to exit.
func (s *Stream) Abort() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = s.Close(ctx, false) // the Conn's reader reports the relevant error
}

// Done returns a channel that is closed when the writer exits.
func (s *Stream) Done() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.done
}

// Err returns the error that stopped the writer, ErrStreamClosed after Close, or nil.
func (s *Stream) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.err == nil && s.closing {
		return ErrStreamClosed
	}
	return s.err
}
