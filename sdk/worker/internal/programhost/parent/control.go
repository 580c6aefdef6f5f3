package parent

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
)

// maxRequests is the maximum number of concurrent requests from one program host.
const maxRequests = 1000

// maxUnread is the maximum number of messages queued for a program host that is not reading.
const maxUnread = 20_000

// control is a program host's control connection. A goroutine does the writing, so
// senders never block.
type control struct {
	programHost *programHost
	wake        chan struct{} // signaled when there is something to send

	mu          sync.Mutex            // guards the fields below
	conn        *wire.Conn            // nil until the hello arrives
	pending     programhost.ToHost    // releases, cancellations and so on, coalesced into one message
	queue       []*programhost.ToHost // other messages, sent after orders
	responses   map[uint64]chan *programhost.Answer
	lastRequest uint64
	serving     int // requests from the program host in progress
}

func newControl(h *programHost) *control {
	return &control{programHost: h, wake: make(chan struct{}, 1), responses: make(map[uint64]chan *programhost.Answer)}
}

// open starts the read and write loops on conn.
func (c *control) open(conn *wire.Conn) {
	c.mu.Lock()
	c.conn = conn
	c.mu.Unlock()

	c.programHost.programs.wg.Go(c.write)
	c.programHost.programs.wg.Go(c.read)
}

// close closes the connection after the program host has exited.
func (c *control) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn != nil {
		_ = c.conn.Close()
	}
}

// enqueue applies add to the pending message, which coalesces the orders of all callers
// until it is sent.
func (c *control) enqueue(add func(*programhost.ToHost)) {
	c.mu.Lock()
	add(&c.pending)
	c.mu.Unlock()
	c.wakeWriter()
}

// send queues a message. It kills a program host that leaves too many unread, since the
// queue would exhaust the worker's memory.
func (c *control) send(m *programhost.ToHost) {
	c.mu.Lock()
	c.queue = append(c.queue, m)
	unread := len(c.queue)
	c.mu.Unlock()

	c.wakeWriter()
	if unread > maxUnread && c.programHost.pid() != 0 {
		c.programHost.kill(process.ReasonFrozen,
			fmt.Errorf("process stopped reading from the worker (%d messages queued)", unread))
	}
}

func (c *control) wakeWriter() {
	select {
	case c.wake <- struct{}{}:
	default: // a wakeup is already pending
	}
}

func (c *control) write() {
	for {
		select {
		case <-c.wake:
		case <-c.programHost.ctx.Done():
			return
		}

		for _, m := range c.takeMessages() {
			if err := c.conn.SendValue(m); err != nil {
				c.sendFailed(m, err)
			}
		}
	}
}

// takeMessages drains the queue.
func (c *control) takeMessages() []*programhost.ToHost {
	c.mu.Lock()
	defer c.mu.Unlock()

	messages := c.queue
	c.queue = nil

	if o := c.pending; len(o.Release) > 0 || len(o.Cancel) > 0 || o.Connect > 0 || o.HeapLimit > 0 {
		messages = append([]*programhost.ToHost{&o}, messages...)
		c.pending = programhost.ToHost{}
	}
	return messages
}

// sendFailed responds with err to a message that could not be sent, because a caller in
// this process or in the program host is waiting on it. Connection failures are also
// detected by read.
func (c *control) sendFailed(m *programhost.ToHost, err error) {
	switch {
	case m.Request != nil:
		c.deliver(&programhost.Answer{ID: m.Request.ID, Error: err.Error()})
	case m.Answer != nil && m.Answer.Error == "": // encoding failed, but the program host is still waiting
		c.send(&programhost.ToHost{Answer: &programhost.Answer{ID: m.Answer.ID, Error: err.Error()}})
	}
}

func (c *control) read() {
	for {
		var m programhost.ToWorker
		err := c.conn.RecvValue(&m)
		incomplete := errors.Is(err, wire.ErrFilesLost)
		if err != nil && !incomplete {
			_ = c.programHost.connectionLost(err)
			return
		}

		if m.Answer != nil {
			if incomplete {
				m.Answer.Error = err.Error()
			}
			c.deliver(m.Answer)
		}

		switch {
		case m.Request == nil:
		case incomplete:
			c.send(&programhost.ToHost{Answer: &programhost.Answer{ID: m.Request.ID, Error: err.Error()}})
		default:
			c.serve(m.Request)
		}
	}
}

func (c *control) deliver(a *programhost.Answer) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if replyCh := c.responses[a.ID]; replyCh != nil {
		delete(c.responses, a.ID)
		replyCh <- a
	}
}

// serve handles a request from the program host in a new goroutine, since some are slow.
// One-way requests, such as log lines, are handled synchronously to preserve their order.
func (c *control) serve(r *programhost.Request) {
	h := c.programHost
	if r.ID == 0 {
		if _, err := h.programs.settings.HandleRequest(h.ctx, h.program.id, r); err != nil {
			h.logger.Debug("failed to handle program host message", "program", h.name, "op", r.Op, "error", err)
		}
		return
	}

	c.mu.Lock()
	tooMany := c.serving >= maxRequests
	if !tooMany {
		c.serving++
	}
	c.mu.Unlock()

	reply := &programhost.Answer{ID: r.ID}
	if tooMany {
		reply.Error = fmt.Sprintf("too many concurrent requests from this program (limit %d); wait for some to complete",
			maxRequests)
		c.send(&programhost.ToHost{Answer: reply})
		return
	}

	h.programs.wg.Go(func() {
		body, err := h.handleRequest(r)
		if err != nil {
			reply.Error = err.Error()
		}
		reply.Body = body

		c.mu.Lock()
		c.serving--
		c.mu.Unlock()

		c.send(&programhost.ToHost{Answer: reply})
	})
}

// request sends a request to the program host and waits for the response.
func (c *control) request(ctx context.Context, op string, run uint64, body wire.Opaque) (wire.Opaque, error) {
	replyCh := make(chan *programhost.Answer, 1)

	c.mu.Lock()
	c.lastRequest++
	id := c.lastRequest
	c.responses[id] = replyCh
	c.mu.Unlock()

	c.send(&programhost.ToHost{Request: &programhost.Request{ID: id, Op: op, Run: run, Body: body}})

	select {
	case reply := <-replyCh:
		if reply.Error != "" {
			return wire.Opaque{}, errors.New(reply.Error)
		}
		return reply.Body, nil
	case <-c.programHost.gone:
		return wire.Opaque{}, c.programHost.exit
	case <-ctx.Done():
		c.mu.Lock()
		delete(c.responses, id)
		c.mu.Unlock()
		return wire.Opaque{}, context.Cause(ctx)
	}
}
