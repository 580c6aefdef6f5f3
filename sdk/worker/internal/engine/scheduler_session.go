package engine

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/specparts"
)

// session is the scheduler connection on which the worker receives tasks and reports results. One goroutine at a time
// joins the scheduler: first the caller of Start, and then the reader of the connection that broke.
type session struct {
	// stream is the outgoing stream. It is set when the worker has joined, and is nil while it is disconnected.
	stream atomic.Pointer[wire.Stream]

	// resumable is the same stream, but is kept while the worker is disconnected. It is nil if the scheduler grants no
	// grace period, or once resuming has failed.
	resumable atomic.Pointer[wire.Stream]

	// conn is the most recent connection. It stays after a disconnect, to tell what kind of scheduler that was.
	conn atomic.Pointer[wire.Conn]

	heartbeatInterval chan time.Duration     // passes a new interval to the heartbeat goroutine
	latency           latency                // updated by each answered heartbeat
	address           atomic.Pointer[string] // set by moveTo when the scheduler file names another address

	// These come from the reply to the latest registration.
	epoch                 atomic.Pointer[wire.Epoch] // identifies the scheduler; nil before the first
	grace                 atomic.Int64               // nanoseconds for which the scheduler keeps this worker after losing contact
	schedulerClaimsValues atomic.Bool                // scattered values stay invisible until the scheduler claims them
	reportsAbandonedRuns  atomic.Bool                // the scheduler understands wire.AbandonedRuns
	replacesInterrupted   atomic.Bool                // it replaces a worker after an interrupt

	// parts holds the pieces of run specs that the scheduler sends only once per stream. It is kept with the resumable
	// stream, and only the goroutine that reads that stream uses its contents.
	parts atomic.Pointer[specparts.Store]

	watch  atomic.Pointer[schedulerWatch] // set by watchScheduler while a resumable stream is connected
	stalls int                            // consecutive connections that stalled; owned by the heartbeat goroutine

	pauseExpired      atomic.Bool // checkHeartbeat closed the connection because pauseLimit had passed
	lostWhileRetiring atomic.Bool // the connection broke after retire was called, so the worker left

	// These are used only by the goroutine that is joining.
	streamID       string // chosen at each registration, and named in requests to resume that stream
	resumeAttempts int64  // numbers those requests, so that the scheduler can ignore one that arrives late

	// outageEnd is when the last outage that tasks ran through ended, in Unix nanoseconds. disconnect sets it to
	// math.MaxInt64, and endOutage to the time.
	outageEnd atomic.Int64
}

func newSession() session { return session{heartbeatInterval: make(chan time.Duration, 1)} }

// beginSession starts streaming on a connection after successful registration.
func (w *Worker) beginSession(c *wire.Conn, epoch wire.Epoch) {
	if stream := w.session.resumable.Load(); stream != nil {
		w.resumeSession(c, stream)
		return
	}

	parts := specparts.Store{}
	var stream, resumable *wire.Stream
	if w.grace() > 0 && !c.ByReference() {
		c.SetWriteTimeout(w.pauseLimit())
		resumable = wire.NewResumableStream(c)
		stream = resumable
		w.session.parts.Store(&parts)
	} else {
		stream = wire.NewStream(c)
	}

	// The stream is published inside the inbox, after the unsent messages. If it were published first, afterBatch could
	// send newer messages ahead of them.
	w.inbox.Do(func(s *taskState) {
		s.machine.SetReportFreedKeys(!c.Peer().GDask)
		s.machine.SetReportAbandoned(w.session.reportsAbandonedRuns.Load())
		s.machine.SetReplaceInterrupted(w.session.replacesInterrupted.Load())
		w.enterEpoch(s, epoch)
		if w.leaving.Load() { // failures caused by the shutdown are not the tasks' fault
			s.unsent = s.machine.UnlistedOutcomes()
		}

		if s.imports != nil && c.Peer().GDask {
			stream.Send(s.imports)
		}
		stream.Send(s.machine.TakeAbandonedReport()...) // first, or the failure of a timeout would start its retry
		stream.Send(s.unsent...)
		s.registering = false
		s.unsent = nil
		w.session.conn.Store(c)
		w.session.resumable.Store(resumable)
		w.session.stream.Store(stream)
	})

	// The status may have changed since the registration was built.
	w.sendStatus()
	w.wg.Go(func() { w.readStream(c, stream, parts) })
}

// closeSession closes the scheduler connection, leaving readStream to handle the disconnect.
func (w *Worker) closeSession() {
	if c := w.session.conn.Load(); c != nil {
		_ = c.Close() // readStream reports the error
	}
}

// readStream posts the scheduler's messages until the connection closes.
func (w *Worker) readStream(c *wire.Conn, stream *wire.Stream, parts specparts.Store) {
	// Shutdown closes the connection in w.session, but that may still be the previous one.
	stop := context.AfterFunc(w.ctx, func() { _ = c.Close() })
	defer stop()

	fail := func(task *wire.ComputeTask, err error) { stream.Send(unreadableTask(task, err)) }

	stopWatching := w.watchScheduler(c)
	var err error
	for {
		var messages []wire.Msg
		messages, err = stream.Recv()
		if err != nil {
			break
		}

		messages = parts.Receive(messages, fail)
		if len(messages) > 0 {
			w.post(messages)
		}
	}
	stopWatching()

	// If the stream failed first, its error explains why reading did.
	if cause := stream.Err(); cause != nil {
		err = cause
	}

	// An interrupted stream keeps its unconfirmed messages for the next connection.
	if w.session.resumable.Load() == stream {
		stream.Interrupt()
	} else {
		stream.Abort()
	}

	if w.ctx.Err() == nil {
		w.handleLostSession(c, err)
	}
}

// unreadableTask reports that a task's run spec cannot be put together.
func unreadableTask(task *wire.ComputeTask, err error) *wire.TaskErred {
	text := fmt.Sprintf("cannot read task %s: %v", task.Key, err)
	return &wire.TaskErred{
		Key:           task.Key,
		RunID:         task.RunID,
		Status:        "error",
		Exception:     wire.StringOpaque(text),
		ExceptionText: text,
	}
}

// handleControlMessage handles scheduler messages that concern the worker itself rather than its tasks.
func (w *Worker) handleControlMessage(msg wire.Msg) {
	switch msg := msg.(type) {
	case *wire.CloseWorker:
		w.logs.Info("scheduler requested shutdown", "reason", msg.Reason)
		w.startLeaving(nil)
	case *wire.WorkerStatusChange:
		w.handleStatusRequest(msg.Status)
	case *wire.DownloadEnvironment:
		w.python.beginDownload(msg.ID)
	case *wire.RebindEnvironment:
		w.python.beginRebind(msg)
	case *wire.SwitchEnvironment:
		w.python.beginSwitch(msg.Binding)
	case *wire.CloseStream: // the connection is about to close
	default:
		if w.python.isEnabled() {
			w.python.notify(msg)
			return
		}
		w.logs.Warn("ignoring unknown scheduler message", "op", msg.Op())
	}
}

// PublishEvent sends msg to the clients subscribed to any of the topics.
func (w *Worker) PublishEvent(msg wire.Opaque, topics ...string) error {
	names, err := wire.OpaqueOf(topics)
	if err != nil {
		return err
	}
	return w.sendEvent(names, msg)
}

// LogEvent implements hook.Worker.
func (w *Worker) LogEvent(topic string, msg any) error {
	o, err := wire.OpaqueOf(msg)
	if err == nil {
		err = w.sendEvent(wire.StringOpaque(topic), o)
	}
	if err != nil {
		return fmt.Errorf("worker %s: failed to publish event to topic %q: %w", w.address, topic, err)
	}
	return nil
}

// sendEvent sends an event to the scheduler. It fails while the worker is disconnected, instead of queuing the event.
func (w *Worker) sendEvent(topic, msg wire.Opaque) error {
	stream := w.session.stream.Load()
	if stream == nil {
		return errNoScheduler
	}
	stream.Send(&wire.LogEvent{Topic: topic, Msg: msg})
	return nil
}
