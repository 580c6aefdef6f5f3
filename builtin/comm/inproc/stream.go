package inproc

import (
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// deadline wakes the waiters on cond when it expires. Its methods must be called with
// cond's lock held.
type deadline struct {
	cond       *sync.Cond
	timer      *time.Timer
	generation int // incremented on each change so that stale timers are ignored
	expired    bool
}

// set replaces the deadline. The zero time means no deadline.
func (d *deadline) set(at time.Time) {
	d.stop()
	d.expired = false
	if at.IsZero() {
		return
	}

	remaining := time.Until(at)
	if remaining <= 0 {
		d.expired = true
		d.cond.Broadcast()
		return
	}

	generation := d.generation
	d.timer = time.AfterFunc(remaining, func() {
		d.cond.L.Lock()
		defer d.cond.L.Unlock()
		if generation == d.generation {
			d.expired = true
			d.cond.Broadcast()
		}
	})
}

// stop stops the timer.
func (d *deadline) stop() {
	d.generation++
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
}

const (
	// maxBytes is the number of bytes buffered per direction before a writer blocks.
	maxBytes = 256 << 10

	// maxValues is the number of values queued per direction before a writer blocks. Each
	// value is one batch of messages.
	maxValues = 1 << 14
)

// stream is one direction of a connection: a bounded byte buffer and a bounded value
// queue. Buffered data remains readable after the writer closes. net.Pipe is unsuitable
// because it is unbuffered, and a transport must deliver data written before a close.
type stream struct {
	mu       sync.Mutex
	readable sync.Cond // data available or closed; broadcast because byte and value readers share it
	writable sync.Cond // space available, or writers should stop waiting

	bytes  []byte // unread data starts at off
	off    int
	values valueQueue

	writerClosed bool
	readerClosed bool
	readTimeout  deadline
	writeTimeout deadline
}

func newStream() *stream {
	s := &stream{}
	s.readable.L = &s.mu
	s.writable.L = &s.mu
	s.readTimeout.cond = &s.readable
	s.writeTimeout.cond = &s.writable
	return s
}

// read reads the available bytes into p, blocking until there is at least one.
func (s *stream) read(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for {
		if err := s.readError(); err != nil {
			return 0, err
		}
		if len(p) == 0 {
			return 0, nil
		}

		if s.off < len(s.bytes) {
			n := copy(p, s.bytes[s.off:])
			s.off += n
			if s.off == len(s.bytes) {
				s.bytes = s.bytes[:0]
				s.off = 0
			}

			s.writable.Broadcast()
			return n, nil
		}

		if s.writerClosed {
			return 0, io.EOF
		}
		s.readable.Wait()
	}
}

// write blocks until all of p is in the buffer.
func (s *stream) write(p []byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for {
		if err := s.writeError(); err != nil {
			return n, err
		}
		if n == len(p) {
			return n, nil
		}

		if room := maxBytes - (len(s.bytes) - s.off); room > 0 {
			s.compact()
			k := min(room, len(p)-n)
			s.bytes = append(s.bytes, p[n:n+k]...)
			n += k
			s.readable.Broadcast()
			continue
		}

		s.writable.Wait()
	}
}

// compact moves the unread bytes to the front once more than half the buffer is consumed.
func (s *stream) compact() {
	if s.off > len(s.bytes)/2 {
		n := copy(s.bytes, s.bytes[s.off:])
		s.bytes = s.bytes[:n]
		s.off = 0
	}
}

// send queues v.
func (s *stream) send(v any) error {
	s.mu.Lock()
	for {
		if err := s.writeError(); err != nil {
			s.mu.Unlock()
			return err
		}

		if s.values.n < maxValues {
			s.values.push(v)
			s.mu.Unlock()
			s.readable.Broadcast()
			return nil
		}
		s.writable.Wait()
	}
}

// recv waits for a value.
func (s *stream) recv() (any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for {
		if err := s.readError(); err != nil {
			return nil, err
		}

		if s.values.n > 0 {
			if s.values.n == maxValues {
				s.writable.Broadcast()
			}
			return s.values.pop(), nil
		}

		if s.writerClosed {
			return nil, io.EOF
		}
		s.readable.Wait()
	}
}

func (s *stream) readError() error {
	switch {
	case s.readerClosed:
		return net.ErrClosed
	case s.readTimeout.expired:
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (s *stream) writeError() error {
	switch {
	case s.writerClosed, s.readerClosed:
		return net.ErrClosed
	case s.writeTimeout.expired:
		return os.ErrDeadlineExceeded
	}
	return nil
}

// closeWrite closes the writing side. The reader gets io.EOF after the buffered data.
func (s *stream) closeWrite() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writerClosed = true
	s.writeTimeout.stop()
	s.wakeAll()
}

// closeRead closes the reading side and discards unread data.
func (s *stream) closeRead() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.readerClosed = true
	s.bytes = nil
	s.off = 0
	s.values = valueQueue{}
	s.readTimeout.stop()
	s.wakeAll()
}

func (s *stream) wakeAll() {
	s.readable.Broadcast()
	s.writable.Broadcast()
}

func (s *stream) setReadDeadline(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.readerClosed {
		s.readTimeout.set(at)
	}
}

func (s *stream) setWriteDeadline(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.writerClosed {
		s.writeTimeout.set(at)
	}
}

// valueQueue is a growable ring buffer.
type valueQueue struct {
	buf  []any // length is a power of two
	head int
	n    int
}

func (q *valueQueue) push(v any) {
	if q.n == len(q.buf) {
		q.grow()
	}
	q.buf[(q.head+q.n)&(len(q.buf)-1)] = v
	q.n++
}

func (q *valueQueue) pop() any {
	v := q.buf[q.head]
	q.buf[q.head] = nil // the reader owns it now
	q.head = (q.head + 1) & (len(q.buf) - 1)
	q.n--
	return v
}

func (q *valueQueue) grow() {
	bigger := make([]any, max(8, 2*len(q.buf)))
	k := copy(bigger, q.buf[q.head:])
	copy(bigger[k:], q.buf[:q.head])
	q.buf = bigger
	q.head = 0
}
