// Package requests handles the requests that clients, workers and cluster managers send
// to the scheduler. These are Dask's operations, such as gather, scatter, restart and
// retire_workers. Each operation is registered once, next to its handler, in one of the
// subpackages data, tasks, batches, coordination, workers, operators and usercode.
package requests

import (
	"context"
	"fmt"
	"maps"
	"net"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/requests/batches"
	"github.com/gdask/gdask/core/scheduler/requests/coordination"
	"github.com/gdask/gdask/core/scheduler/requests/data"
	"github.com/gdask/gdask/core/scheduler/requests/operators"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/requests/tasks"
	"github.com/gdask/gdask/core/scheduler/requests/usercode"
	"github.com/gdask/gdask/core/scheduler/requests/workers"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// Scheduler is the view of the scheduler that request handlers use.
type Scheduler = request.Scheduler

// Server handles requests from workers and clients.
type Server struct {
	*data.Data // Data and Workers together implement loop.RequestServer
	*workers.Workers
	Batches        *batches.Batches
	scheduler      *Scheduler
	code           *usercode.Code
	handlers       request.Handlers
	pythonHandlers request.Handlers // available only to Python code running in the scheduler
	inFlight       atomic.Int64     // number of requests awaiting a response
	idle           wait.Notifier    // signaled when that number drops to zero
	relays         atomic.Int64     // number of relayed connections
}

// New returns a server that handles requests for the given scheduler.
func New(scheduler *Scheduler) (s *Server, err error) {
	s = &Server{
		scheduler: scheduler,
		Data:      data.New(scheduler.Loop),
		Workers:   workers.New(scheduler),
		Batches:   batches.New(scheduler),
	}

	s.code = usercode.New(scheduler, func(conn *request.Conn, m wire.Msg) any {
		response, _, _ := s.handle(conn, m)
		return response
	})

	s.handlers, err = request.Join(slices.Concat(
		s.Data.Handlers(), tasks.Handlers(), coordination.Handlers(), s.Workers.Handlers(),
		operators.New(scheduler, s.Data, s.Workers), s.code.Handlers(),
		[]request.Handlers{s.Batches.Handlers(), s.uploadHandlers(), relayHandlers},
	)...)
	if err != nil {
		return nil, err
	}

	s.code.IsBuiltIn = func(op string) bool { return s.handlers[op] != nil }
	s.pythonHandlers, err = request.Join(s.code.PythonHandlers()...)
	return s, err
}

// Recover restores the handlers' state from the journal, and applies the needed uploads. It
// must be called before any request is served, and not on the loop.
func (s *Server) Recover(ctx context.Context, saved *record.State, needed []*uploads.Upload) error {
	l := s.scheduler.Loop
	s.Programs.Recover(saved)
	err := l.Do(ctx, func() { s.Data.Recover(saved) })
	if err != nil {
		return err
	}

	s.continueSession(ctx, func() []*uploads.Upload { return needed })
	return l.Do(ctx, l.Session().AdmitNewWorkers)
}

// WaitForResponses waits until all pending responses have been sent or ctx is done. The
// scheduler must already be rejecting new requests.
func (s *Server) WaitForResponses(ctx context.Context) {
	for {
		idle := s.idle.Next()
		if s.inFlight.Load() == 0 {
			return
		}

		select {
		case <-idle:
		case <-ctx.Done():
			return
		}
	}
}

func (s *Server) finishRequest() {
	remaining := s.inFlight.Add(-1)
	if remaining == 0 {
		s.idle.Notify()
	}
}

// Close releases the handlers' resources. No requests may be served afterward.
func (s *Server) Close() { s.Programs.Close() }

// handle handles a request and returns the response. If the request acquired something,
// undo releases it. The confirm result reports whether the caller will acknowledge the
// response.
func (s *Server) handle(conn *request.Conn, m wire.Msg) (response any, undo func(), confirm bool) {
	op := m.Op()
	defer func() {
		if r := recover(); r != nil {
			s.scheduler.Log.Warn("panic while handling request", "op", op, "panic", r, "stack", string(debug.Stack()))
			response = message.Failure(fmt.Errorf("operation %s: internal scheduler error: %v", op, r))
		}
	}()

	if err := hook.Blocked(op, "Scheduler", s.scheduler.Options.BlockedHandlers); err != nil {
		return message.Failure(message.PythonError("ValueError", "%v", err)), nil, false
	}

	h := s.handlerOf(op, conn)
	if h == nil {
		return message.Failure(s.unknownOp(op)), nil, false
	}

	c := &request.Call{Scheduler: s.scheduler, Ctx: s.scheduler.Lifetime, Msg: m, Conn: conn}
	if _, typed := m.(*wire.HeartbeatWorker); !typed {
		if err := c.Parse(m); err != nil {
			return message.Failure(err), nil, false
		}
	}

	if err := s.admit(c, op); err != nil {
		return message.Failure(err), nil, false
	}

	value, err := h(c)
	if c.AwaitSync {
		syncErr := s.scheduler.Loop.Sync()
		if err == nil {
			err = syncErr
		}
	}

	if c.CallerGone && c.Undo != nil {
		c.Undo()
		c.Undo = nil
	}

	if err != nil {
		s.scheduler.Log.Debug("request failed", "op", op, "error", err)
		return message.Failure(err), nil, false
	}

	return value, c.Undo, c.Confirm && c.Undo != nil
}

func (s *Server) handlerOf(op string, conn *request.Conn) request.Handler {
	if h := s.handlers[op]; h != nil {
		return h
	}
	if conn.FromPython && s.pythonHandlers[op] != nil {
		return s.pythonHandlers[op]
	}
	return s.code.HandlerOf(op)
}

// HandlesOnStream implements loop.RequestServer.
func (s *Server) HandlesOnStream(op string) bool { return s.code.HandlesOnStream(op) }

// HandleOnStream implements loop.RequestServer.
func (s *Server) HandleOnStream(role, sender string, m *wire.UnknownMsg) {
	s.code.HandleOnStream(role, sender, m)
}

func (s *Server) unknownOp(op string) error {
	known := slices.Sorted(maps.Keys(s.handlers))
	err := fmt.Errorf("no operation %q on this scheduler%s", op, textutil.DidYouMean(op, known))
	return knownerrors.Mark(err, knownerrors.ErrUnknownOperation)
}

// ServeConn performs the handshake, then serves requests until the peer disconnects or
// registers as a worker or client.
func (s *Server) ServeConn(nc net.Conn) {
	settings := s.scheduler.Options.Wire
	settings.AdmitsReaders = true
	settings.RefusesRuntimeUpdates = s.scheduler.Options.Programs.Senders == options.Nobody

	opened := time.Now()
	c, err := wire.AcceptConn(s.scheduler.Lifetime, nc, settings)
	if err != nil {
		logRefusal(s.scheduler.Log, settings.Access, nc.RemoteAddr(), err)
		return
	}

	dispatch := s.dispatch
	if c.ReadOnly() {
		dispatch = s.serveReadOnly
	}

	r := s.scheduler.NewConn(c)
	r.Opened = opened
	defer s.scheduler.Finish(r)

	var worker string // whose heartbeats the connection carries
	for {
		in, err := r.Next()
		if err != nil {
			if worker != "" {
				s.scheduler.Loop.HeartbeatsClosed(worker, err)
			}
			s.scheduler.Loop.LogDisconnect(nc, err)
			return
		}

		if len(in.Msgs) == 0 { // a nanny confirms its registration with a bare value
			if err := c.SendValue(nil); err != nil {
				return
			}
			continue
		}

		if m, ok := in.Msgs[0].(*wire.HeartbeatWorker); ok && !c.ReadOnly() {
			worker = m.Address
			s.scheduler.KeepOpen(r)
		}

		finished := dispatch(r, in)
		if finished {
			return
		}
	}
}

// preparer is implemented by graph readers that can start before the first graph arrives.
type preparer interface {
	// Prepare starts the reader in the background. It is called for every Dask client.
	Prepare()
}

// prepareGraphReader starts the graph reader when a Dask client connects, because
// starting it takes longer than reading most first graphs. Workers connect earlier, but
// their clients may all be gdask clients, which never need it.
func (s *Server) prepareGraphReader() {
	if r, ok := s.scheduler.Options.GraphReader.(preparer); ok {
		r.Prepare()
	}
}

// dispatch handles one message and reports whether the connection is finished.
func (s *Server) dispatch(r *request.Conn, in wire.Incoming) (finished bool) {
	c := r.Conn
	switch m := in.Msgs[0].(type) {
	case *wire.RegisterClient:
		if p := c.Peer(); !p.GDask && !p.SendsTasks {
			s.prepareGraphReader()
		}
		s.recognizeReturningPeer(uploads.Peer{Client: m.Client})
		s.scheduler.Loop.ServeClient(c, m)
		return true
	case *wire.RegisterWorker:
		s.recognizeReturningPeer(session.WorkerPeer(m, c.Peer().GDask))
		s.scheduler.Loop.AwaitReturningPeers()
		s.scheduler.Loop.ServeWorker(c, m)
		return true
	case *wire.ResumeWorker:
		return s.scheduler.Loop.ResumeWorker(c, m)
	case *wire.CloseStream:
		return true
	}

	switch in.Msgs[0].Op() {
	case "subscribe_worker_status":
		s.scheduler.Loop.ServeStatusWatcher(c, func() message.OrderedMap { return operators.Identity(s.scheduler, -1) })
		return true
	case "feed":
		s.serveFeed(r, in.Msgs[0])
		return true
	case wire.RelayOp:
		s.serveRelay(r, in.Msgs[0])
		return true
	case "close":
		return true
	}

	s.inFlight.Add(1)
	defer s.finishRequest()

	r.ReplyExpected = in.Reply
	value, undo, confirm := s.handle(r, in.Msgs[0])
	if r.AfterResponse != nil {
		defer func() { go r.AfterResponse() }() // it may wait for this connection to close
	}

	if !in.Reply {
		return in.Close
	}

	tooLarge, err := c.Answer(value)
	if tooLarge && undo != nil {
		undo()
		undo = nil
	}
	if err == nil && confirm && !tooLarge {
		err = r.AwaitConfirmation()
	}

	if err != nil {
		if undo != nil {
			undo()
		}
		s.scheduler.Log.Debug("failed to send response", "op", in.Msgs[0].Op(), "error", err)
		return true
	}

	return in.Close
}
