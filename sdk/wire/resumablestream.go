package wire

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

const (
	// Messages are confirmed after this time, number or size, since the peer keeps them until then.
	confirmDelay = time.Second
	confirmCount = 1024
	confirmBytes = 1 << 20

	// maxRepeats keeps a message that breaks every connection from being resent forever.
	maxRepeats = 10
)

// replay is the state that lets a stream continue on another connection. Both ends count the messages,
// so these carry no numbers. It is guarded by Stream.mu.
type replay struct {
	unconfirmed [][]Msg // batches that the writer has taken
	confirmed   int64   // number of messages before those
	resumedAt   int64   // what the peer had received at the last Resume
	repeats     int     // consecutive calls of Resume without progress

	received   int64
	unreported int // received messages that need a confirmation
	bytes      int // their size
	timer      *time.Timer
}

// NewResumableStream returns a stream that outlives its connection: while it has none, Send queues
// messages for [Stream.Resume]. Both ends must have such a stream and read with [Stream.Recv]. The
// connection must not pass messages by reference.
func NewResumableStream(c *Conn) *Stream { return newStream(c, new(replay)) }

// Recv reads the peer's next messages. Recv, Interrupt and Resume must not be called concurrently.
func (s *Stream) Recv() ([]Msg, error) {
	in, err := s.c.Recv()
	r := s.replay
	if err != nil || r == nil {
		return in.Msgs, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	r.received += int64(len(in.Msgs))
	messages := slices.DeleteFunc(in.Msgs, func(m Msg) bool {
		confirmation, ok := m.(*StreamReceived)
		if ok {
			r.forget(confirmation.Count)
		}
		return ok
	})

	r.unreported += len(messages)
	r.bytes += s.c.reader.bytes
	large := r.bytes >= confirmBytes || len(s.c.reader.shared.frames) > 0

	if large || r.unreported >= confirmCount {
		s.confirmLocked()
	} else if r.unreported > 0 && r.timer == nil {
		r.timer = time.AfterFunc(confirmDelay, s.confirm)
	}
	return messages, nil
}

func (s *Stream) confirm() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.replay.timer = nil
	s.confirmLocked()
}

func (s *Stream) confirmLocked() {
	s.replay.unreported = 0
	s.replay.bytes = 0
	s.sendLocked(&StreamReceived{Count: s.replay.received})
}

// forget drops the batches that lie within the first n messages.
func (r *replay) forget(n int64) {
	count := 0
	for _, batch := range r.unconfirmed {
		if r.confirmed+int64(len(batch)) > n {
			break
		}
		r.confirmed += int64(len(batch))
		count++
	}
	r.unconfirmed = slices.Delete(r.unconfirmed, 0, count)
}

// Interrupt closes the connection of a resumable stream, and returns the number of messages received
// on all of its connections. It may be called repeatedly.
func (s *Stream) Interrupt() (received int64) {
	_ = s.c.Close() // the connection is already considered lost

	s.mu.Lock()
	s.failLocked(net.ErrClosed)
	received = s.replay.received
	s.mu.Unlock()

	<-s.done
	return received
}

// Resume continues an interrupted stream on c, after the number of messages that Interrupt returned
// to the peer. If it fails, the stream can only be closed.
func (s *Stream) Resume(c *Conn, received int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closing {
		return errors.Join(ErrStreamClosed, s.err)
	}

	r := s.replay
	pending := slices.Concat(r.unconfirmed...)
	sent := r.confirmed + int64(len(pending))
	if received < r.confirmed || received > sent {
		return fmt.Errorf("wire: peer has received %d messages, expected %d to %d", received, r.confirmed, sent)
	}

	r.repeats++
	if received > r.resumedAt || received == sent {
		r.repeats = 0
	}
	if r.repeats > maxRepeats {
		return fmt.Errorf("wire: the same messages were lost on %d connections in a row", r.repeats)
	}

	s.queue = slices.Concat(pending[received-r.confirmed:], s.queue)
	r.unconfirmed = nil
	r.confirmed = received
	r.resumedAt = received

	s.start(c)
	return nil
}
