package engine

import (
	"context"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/actors"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// taskState holds the state of the worker's tasks. It may be accessed only from functions
// called by the inbox, which serializes them.
type taskState struct {
	machine  *state.Machine                // makes all decisions about tasks
	runs     []*exec.Run                   // buffer that updateRuns reuses; empty between batches
	gathers  map[string]context.CancelFunc // cancels the fetch that is in flight, by peer; set by startGather
	prefetch exec.PrefetchTuner            // decides from task durations how many runs to submit ahead
	held     heldReports                   // messages that sendOrHold is delaying

	// imports is the Python process's latest report of its imports. beginSession repeats it after each registration.
	imports *wire.LogEvent

	// A registration lists the worker's tasks as of a snapshot. A task that finishes after the snapshot but before the
	// stream exists would go unreported, so its messages are kept for beginSession to send.
	registering bool       // set at the snapshot, and cleared when the registration succeeds or fails
	unsent      []wire.Msg // messages since the snapshot

	// State for plugins that observe task transitions.
	sendTransitions bool   // set by updateTransitionPlugins if at least one such plugin is installed
	transitionsSent uint64 // number of transitions that queueTransitions has taken so far
	transitionsLost bool   // the last batch was dropped because the queue was full; limits the warnings
}

func newTaskState(c state.Config) taskState {
	return taskState{machine: state.New(c), gathers: make(map[string]context.CancelFunc)}
}

// beforeBatch is called before each batch of events.
func (w *Worker) beforeBatch(s *taskState) { s.machine.SetNow(time.Now().UnixNano()) }

// handle processes a single event from a batch.
func (w *Worker) handle(s *taskState, event any) {
	switch e := event.(type) {
	case []wire.Msg: // batch from the scheduler stream
		for _, msg := range e {
			w.handleMessage(s, msg)
		}
	case []state.Event: // events from several runs
		for _, inner := range e {
			w.handle(s, inner)
		}
	case func():
		e()
	case *state.Revoked:
		s.prefetch.AddReturned()
		w.apply(s, e)
	case *state.Done:
		s.prefetch.Add(e.Stop - e.Start)

		// The task is not at fault, so it runs again instead of failing.
		if e.Failure != nil && w.failedByOutage(e) {
			e.Failure = nil
			e.Reschedule = true
		}

		w.apply(s, e)

		// The state machine discards the result of a task that was released while it ran, so check that it kept the
		// actor.
		if a, ok := e.Data.(*actors.Actor); ok {
			t := s.machine.Task(a.Key())
			w.actors.Add(a, t != nil && t.Data == a)
		}
	default:
		w.apply(s, e)
	}
}

// apply passes an event to the state machine, and logs it if it is rejected.
func (w *Worker) apply(s *taskState, event state.Event) {
	if err := s.machine.Handle(event); err != nil {
		w.logs.Error("ignoring event", "error", err)
	}
}

// handleMessage handles one message from the scheduler. Those about tasks go to the state machine, after any step that
// it cannot take itself.
func (w *Worker) handleMessage(s *taskState, msg wire.Msg) {
	switch msg := msg.(type) {
	case *wire.FreeKeys:
		w.revoke(s, msg.Keys...)
	case *wire.StealRequest:
		w.revoke(s, msg.Key)
	case *wire.RemoveWorker:
		// A fetch from the removed peer could otherwise hang until its timeout.
		if cancel := s.gathers[msg.Worker]; cancel != nil {
			cancel()
		}
		w.pool.Forget(msg.Worker)
		w.python.notify(msg)
	case *wire.ComputeTask:
		w.python.route(msg)
	case *wire.InterruptRuns:
	case *wire.AcquireReplicas, *wire.RemoveReplicas, *wire.RefreshWhoHas, *wire.OutcomesSaved, *wire.ClaimValues, *wire.Isolated:
	default:
		w.handleControlMessage(msg)
		return
	}

	w.apply(s, msg)
}

// revoke withdraws runs that have not started yet, so that the state machine can drop
// their tasks like any other waiting task.
func (w *Worker) revoke(s *taskState, keys ...wire.Key) {
	for _, k := range keys {
		t := s.machine.Task(k)
		if t == nil || t.State != state.Executing {
			continue
		}

		// Revoke fails if a slot has started the run in the meantime.
		if r, ok := t.Run.(*exec.Run); ok && r.Revoke() {
			t.Run = nil
			w.apply(s, &state.Revoked{Key: k})
		}
	}
}

// afterBatch schedules runnable tasks after a batch of events and carries out the state
// machine's instructions.
func (w *Worker) afterBatch(s *taskState) {
	if tasks, changed := s.prefetch.Update(w.settings.NThreads); changed {
		w.apply(s, state.SetPrefetch{Tasks: tasks})
	}

	s.machine.Schedule()
	out := s.machine.Drain()
	if s.sendTransitions {
		w.queueTransitions(s)
	}

	w.updateRuns(s, out)
	w.retainFailures(out.Send)
	out.Send = w.appendStartedAlone(out.Send, out.Execute)

	if stream := w.outgoingStream(); stream == nil {
		s.held.drop() // the next registration lists their outcomes
		if s.registering {
			s.unsent = append(s.unsent, out.Send...)
		}
	} else if len(out.Send)+len(s.held.messages) > 0 {
		if !w.isGDaskScheduler() {
			adaptForDask(out.Send)
		}
		w.sendOrHold(s, stream, out.Send)
	}

	for _, peer := range out.Abandon {
		if cancel := s.gathers[peer]; cancel != nil {
			cancel()
		}
	}

	for _, g := range out.Gather {
		w.startGather(s, g)
	}

	for _, t := range out.Timers {
		w.startTimer(t)
	}

	if len(out.Spill) > 0 || len(out.DropFiles) > 0 {
		w.spiller.Add(out.Spill, out.DropFiles)
	}

	for _, v := range out.EndedActors {
		if a, ok := v.(*actors.Actor); ok {
			w.actors.Remove(a)
		}
	}

	// Hosted values are released late, because the steps above may retain them.
	for _, v := range out.FreedValues {
		if hosted, ok := v.(values.Hosted); ok {
			hosted.Release()
		}
	}

	// This follows the releases, so that a collection finds their memory.
	w.applyMemoryOrders(&out.Memory)

	stats := s.machine.Stats()
	if changed := w.stats.Store(&stats); changed {
		w.idleSleep.wakeAll()
	}
}

// updateRuns cancels runs, grants slots to rejoining runs, and submits new ones.
func (w *Worker) updateRuns(s *taskState, out *state.Output) {
	w.executor.HoldInterrupts(s.machine.HoldsInterrupts())

	// An interrupt includes the cancellation. Python would wait for the GIL once for each of two messages.
	for _, k := range out.Interrupt {
		if r := runOf(s, k); r != nil {
			r.Interrupt()
		}
	}

	for _, k := range out.Cancel {
		if r := runOf(s, k); r != nil {
			r.Cancel(context.Canceled)
		}
	}

	for _, k := range out.Rejoined {
		if r := runOf(s, k); r != nil {
			r.GrantSlot()
		}
	}

	if len(out.Execute) == 0 {
		return
	}

	for _, t := range out.Execute {
		r := w.executor.NewRun(t)
		t.Run = r
		s.runs = append(s.runs, r)
	}

	w.executor.Submit(s.runs)
	clear(s.runs)
	s.runs = s.runs[:0]
}

// runOf returns a task's current run, or nil if it has none.
func runOf(s *taskState, key wire.Key) *exec.Run {
	t := s.machine.Task(key)
	if t == nil {
		return nil
	}
	r, _ := t.Run.(*exec.Run)
	return r
}

// startTimer posts the timer's event after its delay.
func (w *Worker) startTimer(t state.Timer) {
	w.wg.Go(func() {
		if wait.Sleep(w.ctx, t.After) == nil {
			w.post(t.Event)
		}
	})
}

// appendStartedAlone appends a message for each started task that the scheduler asked to run
// alone. If the worker then runs out of memory, it may not be able to say what it was
// running, and the scheduler must not blame a task that was still waiting to start.
func (w *Worker) appendStartedAlone(send []wire.Msg, started []*state.Task) []wire.Msg {
	limit := w.settings.MemoryLimit
	for _, t := range started {
		if limit <= 0 || t.Msg.Memory < limit {
			continue
		}

		m, err := wire.NewRequest("gdask-started-alone", "run_id", t.Msg.RunID)
		if err == nil { // a number can always be encoded
			send = append(send, m)
		}
	}
	return send
}
