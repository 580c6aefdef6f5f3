package actorcall

import (
	"errors"
	"sync"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

const (
	replyLifetime = repeatTimeout
	laneLifetime  = 24 * time.Hour // a lane without its reply still prevents a second run

	// A large reply is kept only long enough for a caller to notice a broken connection.
	largeReply         = 1 << 20
	largeReplyLifetime = 45 * time.Second
)

var errReplyExpired = errors.New("worker: the connection broke during an actor call, and its result is no longer available")

// Replies holds the latest call of each lane on a worker. The zero value is ready for use.
type Replies struct {
	mu    sync.Mutex
	lanes map[string]*call
}

type call struct {
	number uint64
	done   chan struct{}
	reply  any
	expiry *time.Timer
}

// Once returns the result of run, or the saved result if m is a repeated call.
func (r *Replies) Once(m *wire.UnknownMsg, run func() any) any {
	field, _ := m.Map.Field(numberField)
	number, _, err := msgp.ReadUint64Bytes(field.Raw)
	if err != nil { // the caller never repeats
		return run()
	}

	id, _ := m.Map.Field(laneField)
	c, isNew := r.begin(id.Text(), number)
	if c.number != number { // delayed in the network until the caller had moved on
		return wire.FailureOf(errReplyExpired)
	}
	if isNew {
		r.finish(id.Text(), c, run())
	}

	<-c.done
	r.mu.Lock()
	defer r.mu.Unlock()
	return c.reply
}

func (r *Replies) begin(id string, number uint64) (c *call, isNew bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	latest := r.lanes[id]
	if latest != nil && latest.number >= number {
		return latest, false
	}
	if latest != nil && latest.expiry != nil {
		latest.expiry.Stop()
	}

	if r.lanes == nil {
		r.lanes = map[string]*call{}
	}
	r.lanes[id] = &call{number: number, done: make(chan struct{})}
	return r.lanes[id], true
}

func (r *Replies) finish(id string, c *call, reply any) {
	lifetime := replyLifetime
	if o, ok := reply.(wire.Opaque); ok && o.Nbytes() > largeReply {
		lifetime = largeReplyLifetime
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	c.reply = reply
	c.expiry = time.AfterFunc(lifetime, func() { r.expire(id, c) })
	close(c.done)
}

func (r *Replies) expire(id string, c *call) {
	r.mu.Lock()
	defer r.mu.Unlock()

	c.reply = wire.FailureOf(errReplyExpired)
	c.expiry = time.AfterFunc(laneLifetime, func() {
		r.mu.Lock()
		defer r.mu.Unlock()

		if r.lanes[id] == c {
			delete(r.lanes, id)
		}
	})
}
