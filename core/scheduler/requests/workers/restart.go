package workers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// restartTimeout is the default time allowed for stopping the old workers and starting
// the new ones.
const restartTimeout = 30 * time.Second

// Restart outcomes, as named by Dask.
const (
	restartOK       = "OK"
	restartRemoved  = "removed"
	restartTimedOut = "timed out"
)

// workerRestart restarts some or all workers.
type workerRestart struct {
	*request.Scheduler
	timeout time.Duration // covers stopping the old workers and starting the new ones
	strict  bool          // fail if a worker does not stop or start in time

	workers      []*session.Worker // workers with a nanny to restart them
	nannies      []request.Target  // parallel to workers
	expected     int               // number of workers before the restart
	withoutNanny []string          // closed and not restarted
	existing     []*session.Worker // all workers before the restart
	outcomes     map[string]string

	interrupted map[string]status.InterruptedWork // by address; set by drain
}

var restartHandlers = request.Handlers{
	"restart":         restart,
	"restart_workers": restartWorkers,
}

// restart forgets all tasks, notifies the clients, and restarts all workers.
func restart(c *request.Call) (any, error) {
	c.RecordChange(status.Restarted, "restarted the cluster, clearing all tasks")
	err := c.Commit(func(l *loop.Loop) {
		l.Apply(state.Restart{StimulusID: c.Text("stimulus_id")})
		loop.NotifyPlugins(l, "restart", hook.Restarter.Restart)
	})
	if err != nil {
		return nil, err
	}

	c.Log.Info("clearing all tasks and restarting all workers", "stimulus", c.Text("stimulus_id"))
	_, err = restartAndWait(c, nil, true)
	return nil, err
}

// restartWorkers restarts the named workers, or all of them, and returns the outcome for each.
func restartWorkers(c *request.Call) (any, error) {
	names, err := c.WorkerNames()
	if err != nil {
		return nil, err
	}
	recordWorkers(c, status.Restarted, "restarted", names)

	r, err := restartAndWait(c, names, c.Text("on_error") != "return")
	if err != nil {
		return nil, err
	}

	response := message.OrderedMap{}
	for _, a := range slices.Sorted(maps.Keys(r.outcomes)) {
		response = append(response, message.Entry{a, r.outcomes[a]})
	}
	if c.Bool("rolling", false) {
		interrupted, _ := json.Marshal(r.interrupted) // has only strings and numbers
		response = append(response, message.Entry{"gdask_interrupted", string(interrupted)})
	}
	return message.NewResponse(response), nil
}

// restartAndWait stops the workers and waits for their replacements, all within the
// request's timeout.
func restartAndWait(c *request.Call, names []string, strict bool) (*workerRestart, error) {
	r := &workerRestart{
		Scheduler: c.Scheduler,
		timeout:   c.Duration("timeout", restartTimeout),
		strict:    strict,
		outcomes:  map[string]string{},
	}

	ctx, cancel := context.WithTimeout(c.Ctx, r.timeout)
	defer cancel()

	missed, err := c.AwaitWorkers(names, r.timeout/2)
	if err != nil {
		return nil, err
	}
	for _, address := range missed {
		r.outcomes[address] = restartTimedOut
	}

	switch {
	case c.Bool("rolling", false):
		deadline, _ := ctx.Deadline()
		err = r.drain(c.Ctx, names, state.Retire{Timeout: time.Until(deadline), Restarts: true})

		// The timeout begins again, or a long task would use up the time that the new workers need to start.
		ctx, cancel = context.WithTimeout(c.Ctx, r.timeout)
		defer cancel()
	case c.Bool("keep_results", false):
		err = r.drain(ctx, names, state.Retire{Timeout: r.timeout / 2, AbandonsWork: true})
	}
	if err != nil {
		return nil, err
	}

	if err := c.Loop.Do(ctx, func() { r.selectWorkers(names) }); err != nil {
		return nil, err
	}
	missed = slices.DeleteFunc(missed, func(address string) bool { return r.outcomes[address] == restartRemoved })

	if names != nil {
		r.saveResults(ctx)
	}

	if err := r.killWorkers(ctx); err != nil {
		return nil, err
	}
	if strict && len(missed) > 0 {
		return nil, message.PythonError("TimeoutError", "these workers have lost contact with the scheduler and "+
			"were not restarted: %s; restart them if they return", strings.Join(missed, ", "))
	}
	if !c.Bool("wait_for_workers", true) {
		return r, nil
	}
	return r, r.awaitWorkers(ctx)
}

// selectWorkers selects the workers to restart. Workers without a nanny cannot be
// restarted, so they are closed. It must be called on the loop.
func (r *workerRestart) selectWorkers(names []string) {
	l := r.Loop
	r.existing = slices.Collect(l.Session().Workers())
	r.expected = len(r.existing)

	var restarted []string
	for _, w := range l.Session().FindWorkers(names) {
		if r.skips(w) {
			r.expected--
			continue
		}

		restarted = append(restarted, w.Address)
		w.ExpectedExit = true
		w.Departure = "it was asked to restart"

		if w.Nanny != "" {
			l.Apply(state.ExpectRestart{Address: w.Address})
			r.workers = append(r.workers, w)
			r.nannies = append(r.nannies, r.ToNanny(w))
			continue
		}

		w.Departure = "it was asked to restart, but has no nanny to start it again"
		r.withoutNanny = append(r.withoutNanny, w.Address)
		r.outcomes[w.Address] = restartRemoved
		l.CloseWorker(w, true, true)
	}

	if len(r.withoutNanny) > 0 {
		r.Log.Warn("closing workers that have no nanny to restart them", "workers", r.withoutNanny)
	}
	l.RecordFields("all", message.OrderedMap{{"action", "restart-workers"}, {"workers", strings.Join(restarted, " ")}})
}

// skips reports whether w is left in service because it was absent. One without a nanny closes if it returns.
func (r *workerRestart) skips(w *session.Worker) bool {
	return r.outcomes[w.Address] == restartTimedOut && w.Nanny != ""
}

// drain applies retire to each of the workers. If one fails, it leaves all of them in service.
func (r *workerRestart) drain(ctx context.Context, names []string, retire state.Retire) error {
	d := retirement{stimulus: "restart-workers"}
	results, err := r.Loop.RunOperations(ctx, func() (events []func(int64) state.Event) {
		d.workers = slices.DeleteFunc(r.Loop.Session().FindWorkers(names), r.skips)
		for _, w := range d.workers {
			events = append(events, func(id int64) state.Event {
				retire.ID = id
				retire.Address = w.Address
				retire.StimulusID = d.stimulus
				return retire
			})
		}
		return events
	})

	r.interrupted = map[string]status.InterruptedWork{}
	for i, result := range results {
		name := d.workers[i].Name
		switch result.Status {
		case state.OperationOK:
			r.interrupted[d.workers[i].Address] = result.Interrupted
		case state.OperationWorkerGone:
			err = errors.Join(err, fmt.Errorf("worker %s was not restarted: %s; `gdask history` says why", name, result.Reason))
		default:
			err = errors.Join(err, fmt.Errorf("worker %s was not restarted: %s; add a worker or check the others with `gdask status`, "+
				"or restart it without --rolling to lose them", name, result.Reason))
		}
	}
	if err != nil {
		d.resumeRetired(r.Loop)
	}
	return err
}

// saveRound is how often saveResults checks whether it is worth waiting longer.
const saveRound = time.Second

// saveResults copies the results of gdask workers to the workers that stay, using at most
// half of the timeout. A worker does this itself when it is killed, but has only a few
// seconds then. Running tasks are not awaited, since a stuck task is a reason to restart.
func (r *workerRestart) saveResults(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout/2)
	defer cancel()

	l := r.Loop
	lastCopy := time.Now()
	for again := true; again && time.Since(lastCopy) < r.Options.RequestTimeout; {
		results, err := l.RunOperations(ctx, func() (events []func(int64) state.Event) {
			heartbeatSeconds := session.WorkerHeartbeat(l.Session().NumWorkers())
			maxSilence := time.Duration(2*heartbeatSeconds*float64(time.Second)) + 3*saveRound
			for _, w := range r.workers {
				if w.GDask && l.Session().NumWorkers() > len(r.workers) && l.Session().Silence(w) < maxSilence {
					events = append(events, func(id int64) state.Event {
						return state.Retire{
							ID:           id,
							Address:      w.Address,
							Timeout:      saveRound,
							Leaves:       true,
							WhileCopying: true,
							StimulusID:   "restart-workers",
						}
					})
				}
			}

			return events
		})

		again = err == nil && slices.ContainsFunc(results, func(e state.OperationResult) bool {
			return e.Status == state.OperationTimeout && len(e.Keys) > 0
		})

		if slices.ContainsFunc(results, func(e state.OperationResult) bool { return e.Copied > 0 }) {
			lastCopy = time.Now()
		}
	}
}

// killWorkers asks the nannies to kill their workers, then removes the workers. In strict
// mode it fails if a nanny does not confirm in time.
func (r *workerRestart) killWorkers(ctx context.Context) error {
	killCtx, cancel := r.WithRequestTimeout(ctx) // a nanny responds quickly unless it hangs
	defer cancel()

	_, errs := r.CallAll(killCtx, r.nannies, "kill", "reason", "scheduler-restart")
	var failed []error
	var late []string
	for i, w := range r.workers {
		var remote *wire.RemoteError
		switch {
		case errs[i] == nil:
			r.outcomes[w.Address] = restartOK
		case errors.As(errs[i], &remote):
			failed = append(failed, errors.New("failed to restart worker "+w.Address+": "+errs[i].Error()))
		default:
			r.Log.Warn("worker did not shut down for restart", "worker", w.Address, "nanny", w.Nanny, "error", errs[i])
			r.outcomes[w.Address] = restartTimedOut
			late = append(late, fmt.Sprintf("%s (nanny %s)", w.Address, w.Nanny))
		}
	}

	err := r.Loop.Do(r.Lifetime, func() { //nolint:contextcheck // must run even after the timeout
		for _, w := range r.workers {
			r.Loop.Session().RemoveWorker(w, "restarted")
		}
	})
	err = errors.Join(append(failed, err)...)
	if err == nil && len(late) > 0 && r.strict {
		err = message.PythonError("TimeoutError", "%d of %d workers did not shut down within %v and were removed: %s; check "+
			"their nannies' logs", len(late), len(r.workers), r.timeout, strings.Join(late, ", "))
	}
	return err
}

// awaitWorkers waits until there are as many workers as before and the new ones have set up
// their plugins, or until a nanny gives up.
func (r *workerRestart) awaitWorkers(ctx context.Context) error {
	var watchers sync.WaitGroup
	defer watchers.Wait()

	watchCtx, cancel := context.WithCancel(ctx)
	defer cancel()

	failed := make(chan error, len(r.workers))
	for _, w := range r.workers {
		if w.GDask || w.HybridNanny { // a Dask nanny would start a second process
			watchers.Go(func() { r.watchNanny(watchCtx, w, failed) })
		}
	}

	var nannies []string // nannies of the workers that are ready
	var ready int
	for {
		var changed <-chan struct{}
		err := r.Loop.Do(r.Lifetime, func() { //nolint:contextcheck // must run even after the timeout
			l := r.Loop
			changed = l.PeersChanged()
			nannies = nannies[:0]
			for w := range l.Session().Workers() {
				if !r.isSettingUp(w) {
					nannies = append(nannies, w.Nanny)
				}
			}
			ready = len(nannies)
		})
		if err != nil || ready >= r.expected {
			return err
		}

		select {
		case <-changed:
		case err := <-failed:
			return err
		case <-ctx.Done():
			return r.reportMissing(ready, nannies)
		}
	}
}

// isSettingUp reports whether w is a new worker that has yet to set up its plugins. A worker
// gets them in the response to its registration, and reports its next status when it is done.
// It must be called on the loop.
func (r *workerRestart) isSettingUp(w *session.Worker) bool {
	lacksPlugins := w.Duty() == state.Starting || r.Loop.IsHeld(w.Address)
	return lacksPlugins && !slices.Contains(r.existing, w)
}

// watchInterval is the delay before asking a nanny again after an inconclusive response.
const watchInterval = time.Second

// watchNanny sends an error to failed if a gdask nanny stops trying to start its worker.
func (r *workerRestart) watchNanny(ctx context.Context, w *session.Worker, failed chan<- error) {
	nanny := r.nannies[slices.Index(r.workers, w)]
	for delay := time.Duration(0); wait.Sleep(ctx, delay) == nil; delay = watchInterval {
		_, errs := r.CallAll(ctx, []request.Target{nanny}, "instantiate") // only waits for the process
		remote, responded := errors.AsType[*wire.RemoteError](errs[0])
		switch {
		case errs[0] == nil:
			return
		case responded && errors.Is(remote, knownerrors.ErrProcessExited):
			failed <- fmt.Errorf("worker %s did not come back: %s", w.Name, remote.ExceptionText)
			return
		case errors.Is(errs[0], syscall.ECONNREFUSED), errors.Is(errs[0], fs.ErrNotExist):
			failed <- fmt.Errorf("worker %s did not come back, and its nanny has exited; run \"gdask logs cluster\" or read "+
				"the output of \"gdask worker\" for the reason", w.Name)
			return
		}
	}
}

// reportMissing returns or logs the workers that did not come back in time. Its arguments
// are the number of ready workers and their nannies.
func (r *workerRestart) reportMissing(ready int, nannies []string) error {
	var missing []string
	for _, w := range r.workers {
		if !slices.Contains(nannies, w.Nanny) {
			r.outcomes[w.Address] = restartTimedOut
			missing = append(missing, fmt.Sprintf("%s (nanny %s)", w.Address, w.Nanny))
		}
	}

	text := fmt.Sprintf("Waited for %d workers to come back after the restart, but after %v, %d have not returned",
		r.expected, r.timeout, r.expected-ready)
	if len(missing) > 0 {
		text += ": " + strings.Join(missing, ", ")
	}
	if len(r.withoutNanny) > 0 {
		text += fmt.Sprintf("; %d without a nanny were shut down and must be restarted externally: %s",
			len(r.withoutNanny), strings.Join(r.withoutNanny, ", "))
	}

	text += "; increase the timeout, which includes the setup of plugins, or do not wait for workers"
	if r.strict {
		return message.PythonError("TimeoutError", "%s", text)
	}

	r.Log.Warn("some workers did not return after restart", "problem", text)
	return nil
}

// ReplaceWorker asks the nanny to replace a worker that was removed for being unresponsive.
func (w *Workers) ReplaceWorker(silent *session.Worker) {
	s := w.scheduler
	if silent.Nanny == "" {
		return
	}

	nanny := s.ToNanny(silent)
	s.Background.Go(func() {
		ctx, cancel := s.WithRequestTimeout(s.Lifetime)
		defer cancel()
		_, errs := s.CallAll(ctx, []request.Target{nanny}, "kill", "reason", "worker-ttl")
		if errs[0] != nil {
			s.Log.Warn("nanny failed to replace unresponsive worker",
				"worker", silent.Address, "nanny", silent.Nanny, "error", errs[0])
		}
	})
}
