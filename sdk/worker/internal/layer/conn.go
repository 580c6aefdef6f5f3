package layer

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"net"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/bounded"
)

const (
	headerSize = 4
	bufferSize = 64 << 10

	// MaxData is the size of the largest value in a message. It leaves room for the other fields.
	MaxData = math.MaxUint32 - 1<<20
)

// A Conn carries messages between an engine and a layer. It is safe for concurrent use.
type Conn struct {
	conn   net.Conn
	wake   chan struct{} // signaled when unsent is no longer empty
	done   chan struct{}
	writer sync.WaitGroup

	received atomic.Uint64 // counted by Serve

	mu          sync.Mutex
	unsent      []byte
	replies     map[uint64]chan *Message // by request
	lastRequest uint64
	err         error // set before done is closed
}

// NewConn returns a Conn that owns conn. The caller must call Serve and Close.
func NewConn(conn net.Conn) *Conn {
	c := &Conn{
		conn:    conn,
		wake:    make(chan struct{}, 1),
		done:    make(chan struct{}),
		replies: map[uint64]chan *Message{},
	}
	c.writer.Go(c.write)
	return c
}

// Send queues m without blocking. The number of queued messages is bounded by the tasks
// and requests in progress. A failure to send m breaks the connection, which Serve reports.
func (c *Conn) Send(m *Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sendLocked(m)
}

func (c *Conn) sendLocked(m *Message) {
	if c.err != nil {
		return
	}

	start := len(c.unsent)
	encoded, err := m.MarshalMsg(append(c.unsent, make([]byte, headerSize)...))
	size := int64(len(encoded) - start - headerSize)
	if err != nil || size > math.MaxUint32 {
		_ = c.conn.Close()
		return
	}

	binary.BigEndian.PutUint32(encoded[start:], uint32(size))
	c.unsent = encoded

	if start == 0 {
		select {
		case c.wake <- struct{}{}:
		default: // a wakeup is already pending
		}
	}
}

// write sends the queued messages until the connection is closed.
func (c *Conn) write() {
	var spare []byte
	for {
		select {
		case <-c.wake:
		case <-c.done:
			return
		}

		messages := c.takeUnsent(spare)
		if _, err := c.conn.Write(messages); err != nil {
			_ = c.conn.Close() // Serve reports it
			return
		}

		spare = nil
		if cap(messages) <= 4*bufferSize {
			spare = messages[:0]
		}
	}
}

// takeUnsent exchanges the queued messages for an empty buffer. The tasks of a group become
// runnable together, so it yields while they add messages, and one write carries them all.
func (c *Conn) takeUnsent(empty []byte) []byte {
	previous := -1
	for {
		c.mu.Lock()
		size := len(c.unsent)
		if size == previous || size >= bufferSize {
			messages := c.unsent
			c.unsent = empty
			c.mu.Unlock()
			return messages
		}
		c.mu.Unlock()

		previous = size
		runtime.Gosched()
	}
}

// Call sends a request and waits for its reply. If the reply has an error, Call returns both.
func (c *Conn) Call(ctx context.Context, request *Message) (*Message, error) {
	replied := make(chan *Message, 1)

	c.mu.Lock()
	c.lastRequest++
	request.Request = c.lastRequest
	c.replies[request.Request] = replied
	c.sendLocked(request)
	c.mu.Unlock()

	var err error
	select {
	case reply := <-replied:
		return reply, reply.Error.Decode(nil)
	case <-c.done:
		err = c.Err()
	case <-ctx.Done():
		err = context.Cause(ctx)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.replies, request.Request)

	if len(replied) > 0 { // the peer replied and then closed the connection
		reply := <-replied
		return reply, reply.Error.Decode(nil)
	}
	return nil, err
}

// Reply responds to a request with err if that is not nil, and otherwise with reply, which may be nil.
func (c *Conn) Reply(request, reply *Message, err error) {
	if err != nil || reply == nil {
		reply = &Message{Error: NewError(err)}
	}

	reply.Op = OpReply
	reply.Request = request.Request
	c.Send(reply)
}

// Serve calls handle for each message that is not a reply, in order, until the connection
// breaks or handle fails. Calls in progress keep waiting until Close.
func (c *Conn) Serve(handle func(m *Message) error) error {
	r := bufio.NewReaderSize(c.conn, bufferSize)
	for {
		m, err := read(r)
		if err != nil {
			return err
		}

		c.received.Add(1)
		if m.Op == OpReply {
			c.deliver(m)
		} else if err := handle(m); err != nil {
			return err
		}
	}
}

// Received returns the number of messages that have arrived.
func (c *Conn) Received() uint64 { return c.received.Load() }

func read(r *bufio.Reader) (*Message, error) {
	// Check the first byte before trusting the length, which is arbitrary if the peer sent anything else.
	start, err := r.Peek(headerSize + 1)
	if err != nil {
		return nil, err
	}
	if msgp.NextType(start[headerSize:]) != msgp.MapType {
		return nil, fmt.Errorf("a message starts with % x; expected a 4-byte length and a msgpack map", start)
	}

	data, err := bounded.ReadFull(r, headerSize+int64(binary.BigEndian.Uint32(start)))
	if err != nil {
		return nil, err
	}
	if err := bounded.CheckMsgpack(data[headerSize:]); err != nil {
		return nil, fmt.Errorf("invalid message: %w", err)
	}

	m := &Message{}
	if _, err := m.UnmarshalMsg(data[headerSize:]); err != nil {
		return nil, fmt.Errorf("invalid message: %w", err)
	}
	return m, nil
}

func (c *Conn) deliver(reply *Message) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if replied, isWaiting := c.replies[reply.Request]; isWaiting {
		delete(c.replies, reply.Request)
		replied <- reply
	}
}

// Close discards unsent messages, and fails calls with err, which must not be nil. Only the
// first call has an effect.
func (c *Conn) Close(err error) {
	c.mu.Lock()
	if c.err == nil {
		c.err = err
		close(c.done)
	}
	c.mu.Unlock()

	_ = c.conn.Close() // nothing is waiting to be flushed
	c.writer.Wait()
}

// Done returns a channel that is closed by Close.
func (c *Conn) Done() <-chan struct{} { return c.done }

// Err returns the error passed to Close, or nil if the connection is open.
func (c *Conn) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}
