package engine

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/tcpsocket"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/state"
)

// lastEpoch returns the epoch of the most recent scheduler. It is zero if that scheduler
// has no journal.
func (w *Worker) lastEpoch() wire.Epoch {
	if e := w.session.epoch.Load(); e != nil {
		return *e
	}
	return wire.Epoch{}
}

// handleLostSession reconnects to the scheduler. If the stream can be resumed, nothing is lost. Otherwise
// the worker reports its values when it registers again, and running tasks continue if the scheduler has a journal.
func (w *Worker) handleLostSession(c *wire.Conn, cause error) {
	// Process the messages already received, since one may be a shutdown request.
	w.inbox.Do(func(*taskState) {})
	w.session.stream.Store(nil)

	// A worker that is stopping has no reason to reconnect. One that the scheduler is retiring does: the same stream can
	// complete that retirement, and otherwise resumeOrRegister returns it to service.
	resumable := w.session.resumable.Load() != nil
	w.session.lostWhileRetiring.Store(!w.leaving.Load() && w.askedToRetire())
	if w.leaving.Load() || w.askedToRetire() || (w.duty().isLeaving() && !resumable) {
		w.startLeaving(nil)
		return
	}

	timeout := w.settings.Rejoin

	// Only a gdask scheduler takes a worker back with its results.
	if timeout < 0 || !c.Peer().GDask {
		w.startLeaving(fmt.Errorf("lost connection to scheduler %s: %w", w.Scheduler(), cause))
		return
	}

	// Python's LocalCluster recognizes this warning by its scheduler and timeout fields.
	w.logs.Warn("lost connection to scheduler; keeping results while reconnecting",
		"scheduler", w.Scheduler(), "error", cause, "timeout", timeout.String())

	running := w.disconnect(resumable)

	// The wait for a paused scheduler has used up most of the timeout.
	remaining := timeout
	pauseExpired := w.session.pauseExpired.Swap(false)
	if pauseExpired && len(running) == 0 {
		remaining = min(timeout, heartbeatTimeout)
	}

	// The timeout starts only once the tasks that kept running are done.
	ctx, cancel := context.WithCancelCause(w.ctx)
	w.wg.Go(func() {
		w.awaitTasks(ctx, running)
		_ = wait.Sleep(ctx, remaining)
		cancel(context.DeadlineExceeded)
	})

	err := w.join(ctx)
	cancel(nil)
	if err != nil {
		w.startLeaving(fmt.Errorf("%w (%w); the connection could not be made again within %v: %w",
			knownerrors.ErrSchedulerLost, cause, timeout, err))
		return
	}
	w.installPlugins()
}

// disconnect begins an outage. It returns the tasks in a slot whose results a later scheduler could use.
func (w *Worker) disconnect(resumable bool) (running []wire.Key) {
	journaled := !w.lastEpoch().IsZero()
	if resumable || journaled {
		w.session.outageEnd.Store(math.MaxInt64)
		w.python.notify(&wire.UnknownMsg{Name: "gdask-outage-began"})
	}

	if resumable {
		// Keep the tasks but start none, since the scheduler may give them to other workers.
		w.post(state.Offline(true))
	} else {
		w.dropAssignments()
	}
	if !journaled {
		return nil
	}

	w.inbox.Do(func(s *taskState) {
		s.machine.Each(func(t *state.Task) {
			if t.State == state.Executing {
				running = append(running, t.Key)
			}
		})
	})

	return running
}

// dropAssignments cancels the tasks that a new registration cannot offer.
func (w *Worker) dropAssignments() {
	if !w.lastEpoch().IsZero() {
		w.post(state.Disconnect{})
		return
	}

	w.post(state.Reset{})
	w.python.notify(&wire.UnknownMsg{Name: "gdask-scheduler-lost"})
}

// endOutage is called whenever the worker has connected.
func (w *Worker) endOutage() {
	// Only an outage that disconnect recorded has an end to record.
	outage := w.session.outageEnd.CompareAndSwap(math.MaxInt64, time.Now().UnixNano())
	m, err := wire.NewRequest("gdask-connected", "scheduler", w.Scheduler(), "outage", outage)
	if err == nil {
		w.python.notify(m)
	}
}

// awaitTasks waits until each task has finished or seceded, or ctx is done. Seceded tasks
// usually wait for the scheduler themselves, so they would keep the worker alive forever.
func (w *Worker) awaitTasks(ctx context.Context, keys []wire.Key) {
	for len(keys) > 0 {
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return
		}

		w.inbox.Do(func(s *taskState) {
			keys = slices.DeleteFunc(keys, func(k wire.Key) bool {
				t := s.machine.Task(k)
				return t == nil || t.State != state.Executing
			})
		})
	}
}

// enterEpoch discards what the scheduler that accepted the registration did not adopt.
func (w *Worker) enterEpoch(s *taskState, epoch wire.Epoch) {
	last := w.lastEpoch()
	w.session.epoch.Store(&epoch)

	w.endOutage()

	// Either this is the first registration, or there was no journal and dropAssignments has reset the tasks.
	if last.IsZero() {
		return
	}

	switch {
	case epoch.Cluster != last.Cluster:
		w.logs.Warn("the scheduler does not continue the previous one's journal; discarding results and running tasks")
		w.apply(s, state.Clear{})
		w.python.notify(&wire.UnknownMsg{Name: "gdask-scheduler-lost"})
		s.unsent = nil
	case epoch == last: // the stream was not resumed, so the scheduler has reassigned the tasks
		w.apply(s, state.Reset{})
	}
}

// dialScheduler connects to the scheduler, at the address that its file names by now.
func (w *Worker) dialScheduler(ctx context.Context) (net.Conn, error) {
	if path := w.settings.SchedulerFile; path != "" {
		f, err := schedulerfile.Read(path)
		if err != nil { // the next scheduler has yet to write it
			f = &schedulerfile.File{Address: w.Scheduler()}
		}
		if f.Address != w.Scheduler() {
			w.moveTo(f.Address)
		}
		f.Path = path

		// Give up on this address as soon as another scheduler rewrites the file.
		var stop func()
		ctx, stop = f.UntilReplaced(ctx)
		defer stop()
	}

	if w.grace() > 0 {
		ctx = tcpsocket.WithRedial(ctx)
	}
	return w.settings.Transports.Dial(ctx, w.Scheduler())
}

// moveTo changes the scheduler's address. It cancels the seceded tasks, whose clients would
// keep waiting at the old one. The client of Python tasks follows the worker.
func (w *Worker) moveTo(address string) {
	w.logs.Info("scheduler file has a new address", "scheduler", address)
	w.session.address.Store(&address)
	w.pool.Forget(w.settings.Scheduler)

	w.inbox.Do(func(s *taskState) {
		seceded := &wire.FreeKeys{}
		s.machine.Each(func(t *state.Task) {
			if t.State == state.LongRunning && t.Msg.Runtime != exec.RuntimePython {
				seceded.Keys = append(seceded.Keys, t.Key)
			}
		})
		w.apply(s, seceded)
	})
}

// hadOutageSince reports whether the worker has been without its scheduler at any
// time since start, which is in Unix seconds.
func (w *Worker) hadOutageSince(start float64) bool {
	end := w.session.outageEnd.Load()
	return end != 0 && start <= float64(end)/1e9
}

// failedByOutage reports whether a run failed because it could not reach the scheduler
// during an outage. The Python process decides this for its own tasks.
func (w *Worker) failedByOutage(e *state.Done) bool {
	if e.Overdue != nil || !w.hadOutageSince(e.Start) {
		return false
	}
	return slices.ContainsFunc(knownerrors.Decode(e.Failure.KnownErrors), func(err error) bool {
		return errors.Is(err, knownerrors.ErrSchedulerLost) || errors.Is(err, knownerrors.ErrNotHandled)
	})
}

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
	case reply.Status != "closed" && w.Status() == statusDraining && !w.askedToRetire():
		// The scheduler that began the drain is gone or has given up, and exiting would lose the worker and its remaining results.
		w.changeDuty(func(d *duty) { d.draining = false })
	case reply.Status == "closed", w.duty().isLeaving(): // no scheduler would complete its retirement
		w.handleControlMessage(&wire.CloseWorker{Reason: "scheduler-retire"})
		return nil, &refusedError{"the worker was retired"}
	}

	w.abandonStream(stream)
	return w.sendRegistration(c)
}

// requestResumption returns a reply without a status if the scheduler does not support the request.
func (w *Worker) requestResumption(c *wire.Conn, stream *wire.Stream) (*wire.RegisterWorkerReply, error) {
	reply := new(wire.RegisterWorkerReply)
	if !c.Peer().GDask {
		return reply, nil
	}

	w.session.resumeAttempts++
	err := c.Send(&wire.ResumeWorker{
		Address:  w.address,
		Stream:   w.session.streamID,
		Attempt:  w.session.resumeAttempts,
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
