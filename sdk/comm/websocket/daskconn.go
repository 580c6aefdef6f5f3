package websocket

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/gobwas/ws"

	"github.com/gdask/gdask/sdk/helper/bounded"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// maxMessage is the largest binary message accepted from a Dask peer. It matches
	// Dask's own limit.
	maxMessage = 10_000_000_000

	// maxGreeting is the limit for all frames of the first message, unless SetReadLimits is
	// called. That message arrives before the peer is authenticated.
	maxGreeting = 64 << 10

	// maxTotal is the limit for each later message in that case. It matches wire's default.
	maxTotal = 64 << 30

	// maxFrames is the maximum number of frames in a Dask message.
	maxFrames = 1 << 20

	// joinBytes is the size below which frames are batched into one write.
	joinBytes = 16 << 10

	// flushBytes is the batch size at which those frames are flushed.
	flushBytes = 64 << 10
)

// daskConn is a connection to a Dask peer. It presents the byte stream that Dask would
// send over TCP: the size of a message's leading region, the frame count and each frame's
// length as 8-byte integers, followed by the frames. Over WebSocket, Dask instead sends
// the frame count and then each frame as separate binary messages.
type daskConn struct {
	*conn

	received  [][]byte    // unread remainder of the current message
	limits    wire.Limits // for the next message
	limitsSet bool        // whether SetReadLimits has been called
	readError error       // sticky error after a partially received message

	sending    messageHead
	writeError error // sticky error after a partially sent message
}

func newDaskConn(c *conn) *daskConn { return &daskConn{conn: c, limits: totalLimit(maxGreeting)} }

// totalLimit returns limits that allow n bytes in a message, however they are divided.
func totalLimit(n int64) wire.Limits {
	return wire.Limits{MaxFrames: maxFrames, MaxHeaderBytes: n, MaxFrameBytes: n, MaxBytes: n}
}

// SetReadLimits limits the following messages. Package wire calls it before and after the
// handshake, since only it knows when the peer has authenticated.
func (c *daskConn) SetReadLimits(limits wire.Limits) {
	c.readMu.Lock()
	defer c.readMu.Unlock()

	c.limits = limits
	c.limitsSet = true
}

// Read implements net.Conn.
func (c *daskConn) Read(p []byte) (int, error) {
	c.readMu.Lock()
	defer c.readMu.Unlock()

	if len(c.received) == 0 {
		if err := c.readMessage(); err != nil {
			return 0, err
		}
	}

	n := copy(p, c.received[0])
	c.received[0] = c.received[0][n:]

	for len(c.received) > 0 && len(c.received[0]) == 0 {
		c.received[0] = nil // release the frame's memory
		c.received = c.received[1:]
	}
	return n, nil
}

// readMessage reads an entire message, since all frame lengths must be returned before
// the first frame. A read that times out can be retried only if no part of the message
// has arrived.
func (c *daskConn) readMessage() error {
	if c.readError != nil {
		return c.readError
	}

	if c.in.left == 0 {
		if err := c.in.nextFrame(); err != nil {
			return err
		}
	}

	c.received, c.readError = c.readFrames()
	if !c.limitsSet {
		c.limits = totalLimit(maxTotal)
	}
	return c.readError
}

// readFrames reads a Dask message after its first WebSocket header has been read.
func (c *daskConn) readFrames() ([][]byte, error) {
	count, err := c.readBinary(0, 8)
	if err != nil {
		return nil, err
	}
	if len(count) != 8 {
		return nil, fmt.Errorf("websocket: expected a frame count, got a %d-byte message; "+
			"the peer does not speak Dask's protocol", len(count))
	}

	n := binary.LittleEndian.Uint64(count)
	if n == 0 || n > maxFrames {
		return nil, fmt.Errorf("websocket: invalid frame count %d: must be between 1 and %d", n, maxFrames)
	}
	if limit := uint64(c.limits.MaxFrames); n > limit {
		return nil, &wire.LimitError{What: "frames", Value: n, Limit: limit}
	}

	head := append(make([]byte, 8), count...)
	frames := [][]byte{nil}
	total := int64(0)
	frameLimit := min(c.limits.MaxHeaderBytes, c.limits.MaxFrameBytes, maxMessage)

	for range n {
		if err := c.in.nextFrame(); err != nil {
			return nil, c.in.cut(err)
		}

		frame, err := c.readBinary(total, frameLimit)
		if err != nil {
			return nil, err
		}

		head = binary.LittleEndian.AppendUint64(head, uint64(len(frame)))
		frames = append(frames, frame)
		total += int64(len(frame))
		frameLimit = min(c.limits.MaxFrameBytes, maxMessage)
	}

	binary.LittleEndian.PutUint64(head, uint64(len(head)-8)) // the leading region ends before the first frame
	frames[0] = head
	return frames, nil
}

// readBinary reads a binary message after its first header has been read. earlier is the
// size of the frames that precede it in the Dask message.
func (c *daskConn) readBinary(earlier, limit int64) ([]byte, error) {
	var b []byte
	for {
		size := uint64(len(b)) + uint64(c.in.left) // the sum can overflow an int64
		if size > uint64(limit) {
			return nil, fmt.Errorf("websocket: binary message too large: at least %d bytes, the limit is %d",
				size, limit)
		}
		if total := uint64(earlier) + size; total > uint64(c.limits.MaxBytes) {
			return nil, &wire.LimitError{What: "bytes", Value: total, Limit: uint64(c.limits.MaxBytes)}
		}

		// Leave room for further fragments, or each would copy all that came before it.
		capacity := int64(size)
		if !c.in.header.Fin {
			capacity = max(capacity, 2*int64(len(b)))
		}

		for c.in.left > 0 {
			b = bounded.Grow(b, 1, capacity)
			n, err := c.in.readPayload(b[len(b):cap(b)])
			if err != nil {
				return nil, err
			}
			b = b[:len(b)+n]
		}

		if c.in.header.Fin {
			return b, nil
		}
		if err := c.in.nextFrame(); err != nil {
			return nil, c.in.cut(err)
		}
	}
}

// Write implements net.Conn. A message may be split across any number of writes.
func (c *daskConn) Write(p []byte) (int, error) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()

	rest := p
	for len(rest) > 0 && c.writeError == nil {
		rest, c.writeError = c.writePiece(rest)
	}
	if c.writeError == nil {
		c.writeError = c.out.flush()
	}

	if c.writeError != nil {
		return 0, c.writeError
	}
	return len(p), nil
}

// writePiece sends a prefix of p and returns the rest.
func (c *daskConn) writePiece(p []byte) ([]byte, error) {
	if c.out.left > 0 {
		n, err := c.out.writePayload(p)
		p = p[n:]
		if err != nil || c.out.left > 0 {
			return p, err
		}
		return c.beginFrames(p)
	}

	p, err := c.sending.read(p)
	if err != nil || len(c.sending.lengths) == 0 {
		return p, err
	}

	count := binary.LittleEndian.AppendUint64(nil, uint64(len(c.sending.lengths)))
	c.out.add(ws.OpBinary, count)
	return c.beginFrames(p)
}

// beginFrames batches the next frames that are small and fully contained in p, and then
// starts the following frame.
func (c *daskConn) beginFrames(p []byte) ([]byte, error) {
	for len(c.sending.lengths) > 0 {
		n := c.sending.lengths[0]
		c.sending.lengths = c.sending.lengths[1:]

		if n > joinBytes || n > len(p) {
			c.out.begin(ws.OpBinary, n)
			break
		}

		c.out.add(ws.OpBinary, p[:n])
		p = p[n:]

		if len(c.out.head) >= flushBytes {
			if err := c.out.flush(); err != nil {
				return p, err
			}
		}
	}

	return p, nil
}

// messageHead accumulates the header that precedes a message's frames.
type messageHead struct {
	bytes   []byte
	lengths []int // lengths of the frames not yet sent
}

var errHead = errors.New("websocket: outgoing data is not a valid Dask message")

// read consumes header bytes from p and returns the rest. It sets lengths once the header
// is complete.
func (h *messageHead) read(p []byte) ([]byte, error) {
	p = h.take(p, 16)
	if len(h.bytes) < 16 {
		return p, nil
	}

	n := binary.LittleEndian.Uint64(h.bytes[8:])
	if n == 0 || n > maxFrames {
		return p, errHead
	}

	size := 16 + 8*int(n)
	p = h.take(p, size)
	if len(h.bytes) < size {
		return p, nil
	}

	for b := h.bytes[16:]; len(b) > 0; b = b[8:] {
		length := binary.LittleEndian.Uint64(b)
		if length > maxMessage {
			return p, fmt.Errorf("websocket: frame too large: %d bytes, Dask's limit is %d",
				length, int64(maxMessage))
		}
		h.lengths = append(h.lengths, int(length))
	}

	h.bytes = h.bytes[:0]
	return p, nil
}

func (h *messageHead) take(p []byte, size int) []byte {
	n := min(len(p), max(size-len(h.bytes), 0))
	h.bytes = append(h.bytes, p[:n]...)
	return p[n:]
}
