// Package fakescheduler provides a fake scheduler for testing workers.
package fakescheduler

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// Timeout bounds waits so that a hung test fails. It elapses instantly under synctest.
const Timeout = 5 * time.Minute

// A Scheduler accepts registrations and heartbeats and leaves everything else to the
// test. Its callback fields produce the replies to requests; a nil callback replies OK.
type Scheduler struct {
	*Server
	t          *testing.T
	sessions   chan *Session
	heartbeats chan *wire.HeartbeatWorker // heartbeats are dropped when full

	mu             sync.Mutex // held while a callback runs
	OnRegister     func(*wire.RegisterWorker) any
	OnHeartbeat    func(*wire.HeartbeatWorker) any
	OnRetire       func(m wire.Opaque) any
	RetireRequests []wire.Opaque
	RuntimeUpdates []wire.Opaque  // worker_runtime requests
	OtherWorkers   map[string]any // thread counts of running workers, by address
	Replies        map[string]any // replies to other requests, by op
}

// A Session is one worker's stream.
type Session struct {
	s            *Scheduler
	Conn         *wire.Conn
	Registration *wire.RegisterWorker

	mu      sync.Mutex
	queue   []wire.Msg
	closed  bool
	changes wait.Notifier
}

// AcceptThenFreeze is a reply that makes the scheduler accept a worker and then stop reading.
type AcceptThenFreeze struct{}

// New starts a scheduler that stops when the test finishes.
func New(t *testing.T, set *comm.Set, address string) *Scheduler {
	t.Helper()
	s := &Scheduler{t: t, sessions: make(chan *Session, 16), heartbeats: make(chan *wire.HeartbeatWorker, 64)}
	s.Server = Serve(t, set, address, s.request)
	return s
}

// Configure calls f with the scheduler locked, so that f can modify it while it is in use.
func (s *Scheduler) Configure(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *Scheduler) request(c *wire.Conn, in wire.Incoming) any {
	if in.Batch {
		return nil
	}

	switch m := in.Msgs[0].(type) {
	case *wire.RegisterWorker:
		var reply any = &wire.RegisterWorkerReply{Status: "OK", HeartbeatInterval: 0.5}
		s.Configure(func() {
			if s.OnRegister != nil {
				reply = s.OnRegister(m)
			}
		})

		if _, stuck := reply.(*AcceptThenFreeze); stuck {
			_ = c.SendValue(&wire.RegisterWorkerReply{Status: "OK"})
			return NeverReply{}
		}
		if r, ok := reply.(*wire.RegisterWorkerReply); !ok || r.Status != "OK" {
			return reply
		}
		if err := c.SendValue(reply); err != nil {
			return context.Canceled
		}

		s.readStream(c, m)
		return context.Canceled

	case *wire.HeartbeatWorker:
		select {
		case s.heartbeats <- m:
		default:
		}

		var reply any = &wire.HeartbeatReply{Status: "OK", HeartbeatInterval: 0.5}
		s.Configure(func() {
			if s.OnHeartbeat != nil {
				reply = s.OnHeartbeat(m)
			}
		})
		return reply

	case *wire.UnknownMsg:
		if m.Name == "ncores_running" {
			var running map[string]any
			s.Configure(func() { running = s.OtherWorkers })
			return running
		}

		if m.Name == "worker_runtime" {
			s.Configure(func() { s.RuntimeUpdates = append(s.RuntimeUpdates, m.Map) })
			return "OK"
		}

		if m.Name == "retire_workers" {
			var reply any = map[string]any{}
			s.Configure(func() {
				s.RetireRequests = append(s.RetireRequests, m.Map)
				if s.OnRetire != nil {
					reply = s.OnRetire(m.Map)
				}
			})
			return reply
		}
	}

	var reply any
	s.Configure(func() { reply = s.Replies[in.Msgs[0].Op()] })
	if reply != nil {
		return reply
	}

	return wire.FailureOf(fmt.Errorf("fake scheduler: unexpected %s", in.Msgs[0].Op()))
}

// readStream queues a worker's messages until the stream closes.
func (s *Scheduler) readStream(c *wire.Conn, reg *wire.RegisterWorker) {
	ss := &Session{s: s, Conn: c, Registration: reg}
	s.sessions <- ss

	for {
		in, err := c.Recv()

		ss.mu.Lock()
		ss.queue = append(ss.queue, in.Msgs...)
		ss.closed = err != nil
		ss.changes.Notify()
		ss.mu.Unlock()

		if err != nil {
			return
		}
	}
}

// NextSession waits for a worker to register.
func (s *Scheduler) NextSession() *Session {
	s.t.Helper()

	select {
	case ss := <-s.sessions:
		return ss
	case <-time.After(Timeout):
		s.t.Fatal("no worker joined")
		return nil
	}
}

// NextHeartbeat waits for a heartbeat.
func (s *Scheduler) NextHeartbeat() *wire.HeartbeatWorker {
	s.t.Helper()

	select {
	case m := <-s.heartbeats:
		return m
	case <-time.After(Timeout):
		s.t.Fatal("no heartbeat")
		return nil
	}
}

// Send sends messages to the worker.
func (ss *Session) Send(ms ...wire.Msg) {
	ss.s.t.Helper()
	if err := ss.Conn.SendBatch(ms); err != nil {
		ss.s.t.Fatal(err)
	}
}

// WaitFor waits for a message that satisfies ok, discarding earlier ones.
func (ss *Session) WaitFor(what string, ok func(wire.Msg) bool) {
	ss.s.t.Helper()

	timeout := time.After(Timeout)
	for {
		ss.mu.Lock()
		for i, m := range ss.queue {
			if ok(m) {
				ss.queue = ss.queue[i+1:]
				ss.mu.Unlock()
				return
			}
		}

		seen := OpsOf(ss.queue)
		closed := ss.closed
		changed := ss.changes.Next()
		ss.mu.Unlock()

		if closed {
			ss.s.t.Fatalf("worker stream closed before %s; received %v", what, seen)
		}

		select {
		case <-changed:
		case <-timeout:
			ss.s.t.Fatalf("timed out waiting for %s; received %v", what, seen)
		}
	}
}

// WaitClosed waits for the stream to close and returns the unconsumed messages.
func (ss *Session) WaitClosed() []wire.Msg {
	ss.s.t.Helper()

	timeout := time.After(Timeout)
	for {
		ss.mu.Lock()
		queue := ss.queue
		closed := ss.closed
		changed := ss.changes.Next()
		ss.mu.Unlock()

		if closed {
			return queue
		}

		select {
		case <-changed:
		case <-timeout:
			ss.s.t.Fatal("timed out waiting for the worker stream to close")
		}
	}
}

// OpsOf returns the op name of each message.
func OpsOf(ms []wire.Msg) (ops []string) {
	for _, m := range ms {
		ops = append(ops, m.Op())
	}
	return ops
}

// Receive waits for a message of type T.
func Receive[T wire.Msg](ss *Session) (m T) {
	ss.s.t.Helper()
	ss.WaitFor(fmt.Sprintf("%T", m), func(got wire.Msg) (ok bool) {
		m, ok = got.(T)
		return ok
	})
	return m
}

// WaitStatus waits until the worker reports the given status.
func (ss *Session) WaitStatus(name string) {
	ss.s.t.Helper()
	ss.WaitFor("status "+name, func(m wire.Msg) bool {
		c, ok := m.(*wire.WorkerStatusChange)
		return ok && c.Status == name
	})
}
