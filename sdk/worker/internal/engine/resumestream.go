package engine

import (
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// grace returns how long the scheduler keeps this worker after losing contact with it.
func (w *Worker) grace() time.Duration { return time.Duration(w.session.grace.Load()) }

// outgoingStream returns the stream for messages that must arrive even if the connection is down at
// the moment. It returns nil if a registration will replace them.
func (w *Worker) outgoingStream() *wire.Stream {
	if stream := w.session.resumable.Load(); stream != nil {
		return stream
	}
	return w.session.stream.Load()
}

// resumeOrRegister continues the previous stream on c, and registers if the scheduler does not have it.
func (w *Worker) resumeOrRegister(c *wire.Conn) (*wire.RegisterWorkerReply, error) {
	stream := w.session.resumable.Load()
	if stream == nil {
		return w.sendRegistration(c)
	}

	reply, err := w.requestResumption(c, stream)
	if err != nil {
		return nil, err
	}

	switch {
	case reply.Status == "OK":
		c.SetWriteTimeout(w.pauseLimit())
		err = stream.Resume(c, reply.Received)
		if err != nil {
			w.abandonStream(stream)
		}
		return reply, err
	case reply.Status == "closed", isLeaving(w.Status()): // no scheduler would complete its retirement
		w.handleControlMessage(&wire.CloseWorker{Reason: "scheduler-retire"})
		return nil, &refusedError{"the worker was retired"}
	}

	w.abandonStream(stream)
	return w.sendRegistration(c)
}

// requestResumption returns a reply without a status if the scheduler does not support the request.
func (w *Worker) requestResumption(c *wire.Conn, stream *wire.Stream) (*wire.RegisterWorkerReply, error) {
	reply := new(wire.RegisterWorkerReply)
	if c.Peer().GDask == 0 {
		return reply, nil
	}

	w.session.attempts++
	err := c.Send(&wire.ResumeWorker{
		Address:  w.address,
		Stream:   w.session.streamID,
		Attempt:  w.session.attempts,
		Received: stream.Interrupt(),
	})
	if err != nil {
		return nil, err
	}

	in, err := c.Recv()
	if err != nil {
		return nil, err
	}
	if wire.DecodeBody(in.Raw, reply) != nil {
		reply.Status = ""
	}
	return reply, nil
}

// abandonStream prepares for a new registration.
func (w *Worker) abandonStream(stream *wire.Stream) {
	w.session.resumable.Store(nil)
	w.session.parts.Store(nil)
	stream.Abort()
	w.dropAssignments()
	w.post(state.Offline(false))
}

// resumeSession is like beginSession, for a stream that continues on c.
func (w *Worker) resumeSession(c *wire.Conn, stream *wire.Stream) {
	w.logs.Info("reconnected to scheduler", "scheduler", w.Scheduler())
	w.inbox.Do(func(s *taskState) {
		w.endOutage()
		w.session.conn.Store(c)
		w.session.stream.Store(stream)
		w.apply(s, state.Offline(false))
	})

	parts := *w.session.parts.Load()
	w.wg.Go(func() { w.readStream(c, stream, parts) })

	// This report is not part of the stream, so it may have been lost.
	if err := w.python.failure(); err != nil && w.python.isEnabled() {
		_ = w.python.report(w.ctx, "error", err.Error()) // it logs its failure
	}
}
