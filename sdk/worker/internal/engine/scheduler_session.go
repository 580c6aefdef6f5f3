package engine

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/specparts"
)

// session is the scheduler connection on which the worker receives tasks and reports results.
type session struct {
	stream            atomic.Pointer[wire.Stream] // outgoing stream; nil while disconnected
	conn              atomic.Pointer[wire.Conn]   // most recent connection
	heartbeatInterval chan time.Duration          // passes a new interval to the heartbeat loop
	latency           latency
	epoch             atomic.Pointer[wire.Epoch] // of the most recent scheduler; nil before the first
	address           atomic.Pointer[string]     // from the scheduler file; nil until it has been read

	resumable atomic.Pointer[wire.Stream] // like stream, but kept while disconnected; nil if it cannot be resumed
	grace     atomic.Int64                // see Worker.grace

	schedulerClaimsValues atomic.Bool // the scheduler that accepted the latest registration claims scattered values

	parts atomic.Pointer[specparts.Store] // of the resumable stream; used only by the goroutine that reads it

	watch  atomic.Pointer[schedulerWatch] // nil unless a resumable stream is connected
	stalls int                            // consecutive connections that stalled; owned by the heartbeat goroutine

	pauseExpired      atomic.Bool // the connection was closed because pauseLimit had passed
	lostWhileRetiring atomic.Bool // the connection broke after retire was called, so the worker left

	// These are used only by the goroutine that is joining. See wire.ResumeWorker.
	streamID       string
	resumeAttempts int64

	// outageEnd is when the last outage that tasks ran through ended, in Unix
	// nanoseconds. It is math.MaxInt64 while the outage lasts.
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

	w.inbox.Do(func(s *taskState) {
		s.machine.SetReportFreedKeys(c.Peer().GDask == 0)
		w.enterEpoch(s, epoch)
		if w.leaving.Load() { // failures caused by the shutdown are not the tasks' fault
			s.unsent = s.machine.UnlistedOutcomes()
		}

		if s.imports != nil && c.Peer().GDask > 0 {
			stream.Send(s.imports)
		}
		stream.Send(s.unsent...)
		s.registering = false
		s.unsent = nil
		w.session.conn.Store(c)
		w.session.resumable.Store(resumable)
		w.session.stream.Store(stream)
	})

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

	if cause := stream.Err(); cause != nil {
		err = cause
	}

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
		if msg.Status == "closing_gracefully" || msg.Status == "running" || msg.Status == "paused" {
			w.requestStatus(msg.Status)
		}
	case *wire.DownloadEnvironment:
		w.python.beginDownload(msg.ID)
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

func (w *Worker) sendEvent(topic, msg wire.Opaque) error {
	stream := w.session.stream.Load()
	if stream == nil {
		return errNoScheduler
	}
	stream.Send(&wire.LogEvent{Topic: topic, Msg: msg})
	return nil
}
