package usercode

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/graph"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// shuffles handles requests from Dask's "shuffle" worker plugin. The plugin dispatches on
// the exception class, so most errors are sent as P2PConsistencyError.
type shuffles struct {
	starting chan struct{} // held while a shuffle is starting
}

func shuffleHandlers() request.Handlers {
	s := &shuffles{starting: make(chan struct{}, 1)}
	return request.Handlers{
		"shuffle_get":           afterRecovery("id", shuffleGet),
		"shuffle_get_or_create": afterRecovery("shuffle_id", s.getOrCreate),
		"shuffle_restrict_task": afterRecovery("id", shuffleRestrictTask),
		"shuffle_barrier":       afterRecovery("id", shuffleBarrier),
	}
}

// afterRecovery delays h until a restarted scheduler knows whether the shuffle named by
// field continues, which takes no longer than the recovery.
func afterRecovery(field string, h request.Handler) request.Handler {
	return func(c *request.Call) (any, error) {
		id := c.Text(field)
		err := c.Loop.AwaitRecovery(c.Ctx, func() bool { return c.Loop.Machine().AwaitsShuffleWorkers(id) })
		if err != nil {
			return nil, err
		}

		return h(c)
	}
}

// errNoShuffle indicates that a shuffle is not running.
var errNoShuffle = errors.New("shuffle is not running")

// shuffleGet returns the run spec of a running shuffle to a participating worker.
func shuffleGet(c *request.Call) (any, error) {
	run, err := joinShuffle(c, c.Text("id"), c.Text("worker"))
	return shuffleResponse(run, err), nil
}

// getOrCreate is like shuffleGet, but starts the shuffle if no other worker has.
func (s *shuffles) getOrCreate(c *request.Call) (any, error) {
	id, worker := c.Text("shuffle_id"), c.Text("worker")
	key, _, err := wire.ParseKey(c.Raw("key"))
	if err != nil {
		return nil, fmt.Errorf("operation %s: key: %w", c.Operation, err)
	}

	run, err := joinShuffle(c, id, worker)
	if errors.Is(err, errNoShuffle) {
		run, err = s.start(c, id, worker, key)
	}
	return shuffleResponse(run, err), nil
}

func shuffleResponse(run state.ShuffleRun, err error) any {
	if err != nil {
		return inconsistentShuffle(err)
	}
	return message.NewResponse(message.OrderedMap{{"status", "OK"}, {"run_spec", &run.RunSpec}})
}

// inconsistentShuffle returns a response that makes the worker raise P2PConsistencyError.
func inconsistentShuffle(err error) any {
	pickled := pickle.Call("distributed.shuffle._exceptions", "P2PConsistencyError", pickle.Text(err.Error()))
	exception := wire.BytesOpaque(pickled.Bytes())
	return message.NewResponse(message.OrderedMap{
		{"status", "error"}, {"exception", &exception}, {"traceback", nil},
		{"exception_text", err.Error()}, {"traceback_text", ""}, {"message", err.Error()},
	})
}

// joinShuffle adds a worker to a running shuffle. The journal must hold the run and the
// participant before the worker uses it, or the next scheduler could overlook shards.
func joinShuffle(c *request.Call, id, worker string) (run state.ShuffleRun, err error) {
	loopErr := c.Commit(func(l *loop.Loop) {
		var active bool
		run, active = l.Machine().Shuffle(id)

		switch {
		case !active:
			err = fmt.Errorf("shuffle %s: %w", id, errNoShuffle)
		case l.Session().Worker(worker) == nil:
			err = fmt.Errorf("shuffle %s: unknown worker %q", id, worker)
		default:
			l.Apply(state.JoinShuffle{ID: id, Worker: worker})
		}
	})
	return run, errors.Join(loopErr, err)
}

// maxShufflePlans is the number of attempts to plan a run while workers are joining or leaving.
const maxShufflePlans = 10

// start starts a run. Shuffles start one at a time, because shuffles that share output
// tasks must assign them to the same workers.
func (s *shuffles) start(c *request.Call, id, worker string, key wire.Key) (run state.ShuffleRun, err error) {
	select {
	case s.starting <- struct{}{}:
		defer func() { <-s.starting }()
	case <-c.Ctx.Done():
		return run, context.Cause(c.Ctx)
	}

	for range maxShufflePlans {
		run, err = joinShuffle(c, id, worker)
		if !errors.Is(err, errNoShuffle) {
			return run, err
		}

		var plan state.ShufflePlan
		loopErr := c.Change(func(l *loop.Loop) { plan, err = l.Machine().PlanShuffle(id, key) })
		if err = errors.Join(loopErr, err); err != nil {
			return run, err
		}

		if err = startPython(c, id, plan.Workers); err != nil {
			return run, err
		}

		planner, err := plannerFor(plan.BarrierRunSpec, c.Options.GraphReader)
		if err != nil {
			return run, err
		}

		planned, err := planner.NewShuffleRun(c.Ctx, (*graph.ShuffleRequest)(&plan))
		if err != nil {
			return run, err
		}

		err = c.Change(func(l *loop.Loop) {
			l.Apply(state.StartShuffle{
				ID:               id,
				RunID:            plan.RunID,
				RunSpec:          planned.RunSpec,
				PartitionWorkers: planned.PartitionWorkers,
				OutputWorkers:    planned.OutputWorkers,
			})
		})
		if err != nil {
			return run, err
		}
		c.Log.Info("shuffle started", "shuffle", id, "run", plan.RunID, "task", key, "worker", worker)
	}

	return run, fmt.Errorf("failed to start shuffle %s: workers kept leaving during planning", id)
}

// startPython binds the workers of a planned run to its environment. Those that cannot use it tell
// the scheduler, which makes the plan stale.
func startPython(c *request.Call, id string, workers []string) error {
	var targets []request.Target
	var program string
	err := c.Change(func(l *loop.Loop) {
		workers, program = l.Machine().UnstartedWorkers(id, workers)
		for _, address := range workers {
			targets = append(targets, request.ToWorker(l.Session().Worker(address)))
		}
	})

	if len(targets) > 0 {
		c.CallAll(c.Ctx, targets, "versions", hook.ProgramField, program)
	}
	return err
}

// shuffleRestrictTask pins an output task to the worker that holds its partition.
func shuffleRestrictTask(c *request.Call) (any, error) {
	key, _, err := wire.ParseKey(c.Raw("key"))
	if err != nil {
		return nil, fmt.Errorf("operation %s: key: %w", c.Operation, err)
	}

	id := c.Text("id")
	runID := int64(c.Float("run_id", 0))
	worker := c.Text("worker")
	stale := false
	err = c.Change(func(l *loop.Loop) {
		run, active := l.Machine().Shuffle(id)
		stale = !active || run.RunID != runID
		if !stale {
			l.Apply(state.BindShuffleOutput{Key: key, Worker: worker})
		}
	})

	if stale {
		return inconsistentShuffle(staleRunError(id, runID)), nil
	}
	return message.NewResponse(message.OrderedMap{{"status", "OK"}}), err
}

func staleRunError(id string, runID int64) error {
	return fmt.Errorf("shuffle %s, run %d: %w", id, runID, loop.ErrShuffleInactive)
}

// shuffleBarrier is called once all input shards have been sent, and waits until every
// worker has received its shards. If the inputs come from different runs, the shuffle is
// restarted.
func shuffleBarrier(c *request.Call) (any, error) {
	id := c.Text("id")
	runID := int64(c.Float("run_id", 0))
	consistent := c.Bool("consistent", true)
	var run state.ShuffleRun
	var runContext context.Context // nil if the run is no longer active
	err := c.Change(func(l *loop.Loop) {
		var active bool
		run, active = l.Machine().Shuffle(id)
		if !active || run.RunID != runID {
			return
		}

		runContext = l.ShuffleContext(runID)

		if !consistent {
			c.Log.Warn("restarting shuffle: inputs belong to different runs", "shuffle", id, "run", runID)
			l.Apply(state.RestartShuffle{
				ID:         id,
				RunID:      runID,
				StimulusID: fmt.Sprintf("p2p-barrier-inconsistent-%d", runID),
			})
		}
	})

	switch {
	case err != nil:
		return nil, err
	case runContext == nil:
		return nil, message.PythonError("ValueError", "%v", staleRunError(id, runID))
	case !consistent:
		return nil, nil
	}

	defer c.CancelOnDisconnect()()

	var cancel context.CancelFunc
	c.Ctx, cancel = request.MergeCancel(c.Ctx, runContext)
	defer cancel()
	return nil, finishInputs(c, id, run)
}

const (
	inputsRetryDelay = 100 * time.Millisecond // as in Dask
	maxInputsRetries = 20                     // consecutive retries in which no worker succeeds
)

// finishInputs tells all workers in a shuffle that no more shards will be sent, and waits
// until each has received those in flight. It retries on connection errors: either the
// connection recovers, or the scheduler detects the lost worker and cancels the context.
func finishInputs(c *request.Call, id string, run state.ShuffleRun) error {
	missing := run.Workers
	for retries := 0; len(missing) > 0; retries++ {
		targets, err := c.FindTargets(missing, false)
		if err != nil {
			return err
		}

		var failed []string
		errs := sendInputsDone(c, targets, id, run.RunID)
		for i, e := range errs {
			if e == nil {
				continue
			}

			failed = append(failed, targets[i].Name)
			err = e

			if !isConnectionError(e) {
				return message.PythonError("RuntimeError", "shuffle %s: worker %s failed to finish its inputs: %v",
					id, targets[i].Name, e)
			}
		}

		switch {
		case c.Ctx.Err() != nil:
			return message.PythonError("RuntimeError", "shuffle %s: %v", id, context.Cause(c.Ctx))
		case len(failed) < len(missing):
			retries = 0
		case retries == maxInputsRetries:
			return message.PythonError("RuntimeError", "shuffle %s: %d workers are unreachable or cannot reach their peers "+
				"(last error: %v); if the workers are overloaded, try increasing distributed.comm.timeouts.connect",
				id, len(failed), err)
		}

		missing = failed
		if len(missing) > 0 {
			_ = wait.Sleep(c.Ctx, inputsRetryDelay) // the next attempt detects cancellation
		}
	}

	return nil
}

// slowBarrier is how long a worker may take to send its last shards before users are warned.
const slowBarrier = 40 * time.Second

// sendInputsDone calls all targets, and warns about the first slow one. Workers without the
// relay retry a broken link for many minutes, and report nothing.
func sendInputsDone(c *request.Call, targets []request.Target, id string, runID int64) []error {
	m, _ := wire.NewRequest("shuffle_inputs_done", "shuffle_id", id, "run_id", runID) // strings and numbers always encode
	warn := func(address string) {
		text := fmt.Sprintf("shuffle %s has waited %v for worker %s to send its last shards; "+
			"check that it can reach the other workers", id, slowBarrier, address)
		c.Log.Warn(text)
		c.Loop.Post(func() { c.Loop.RecordEvent("warn", wire.StringOpaque(text)) })
	}

	var warned sync.Once
	_, errs := request.ForEach(targets, func(t request.Target) (wire.Opaque, error) {
		timer := time.AfterFunc(slowBarrier, func() {
			warned.Do(func() { warn(t.Address) })
		})
		defer timer.Stop()

		return c.Send(c.Ctx, t, m)
	})
	return errs
}

// isConnectionError reports whether a worker was unreachable or could not reach another worker.
func isConnectionError(err error) bool {
	remote, responded := errors.AsType[*wire.RemoteError](err)
	if !responded {
		return true
	}
	class := pickle.Inspect([]byte(message.Text(remote.Exception))).Class
	return strings.HasPrefix(class, "builtins.Connection") || class == "builtins.OSError" ||
		class == "builtins.TimeoutError" || class == "distributed.comm.core.CommClosedError"
}
