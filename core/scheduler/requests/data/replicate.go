package data

import (
	"fmt"
	"time"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

var replicateHandlers = request.Handlers{"replicate": replicate}

// replicate creates n replicas of each key on the given workers, by default one per
// worker. The response lists the keys that could not be replicated.
func replicate(c *request.Call) (any, error) {
	e, err := replicateFields(c)
	if err != nil {
		return nil, err
	}

	c.AwaitSync = true
	result, err := c.Loop.RunOperation(c.Ctx, func(id int64) state.Event {
		e.ID = id
		return e
	})
	if err != nil {
		return nil, err
	}

	c.Loop.Post(func() {
		c.Loop.RecordFields("all", message.OrderedMap{
			{"action", "replicate"},
			{"keys", fmt.Sprint(len(e.Keys))},
			{"copies", fmt.Sprint(result.Copied)},
		})
	})

	if result.Status == state.OperationOK {
		return nil, nil
	}
	return partialFailReply(result), nil
}

// partialFailReply lists the keys for which an operation failed.
func partialFailReply(result state.OperationResult) any {
	return message.NewResponse(message.OrderedMap{{"status", "partial-fail"}, {"keys", result.Keys}})
}

// replicateFields reads and validates the fields of a replicate request.
func replicateFields(c *request.Call) (e state.Replicate, err error) {
	if e.Keys, err = c.Keys("keys"); err != nil {
		return e, err
	}

	e.N = int(c.Float("n", 0))
	e.BranchingFactor = int(c.Float("branching_factor", 2))
	e.Timeout = c.Duration("timeout", copyTimeout)

	if c.Has("n") && e.N < 1 {
		return e, message.PythonError("ValueError",
			"replicate: invalid n %d: must be at least 1; replicate cannot be used to delete data", e.N)
	}
	if e.BranchingFactor < 1 {
		return e, message.PythonError("ValueError", "replicate: invalid branching_factor %d: must be at least 1",
			e.BranchingFactor)
	}

	names, err := c.WorkerNames()
	if err != nil {
		return e, err
	}

	if e.N == 0 || names != nil {
		if _, err := c.AwaitTargets(names, false); err != nil { // a worker that is given up needs no replica
			return e, err
		}
	}

	running := 0
	err = c.Read(func(l *loop.Loop) {
		if names != nil {
			e.Workers = []string{}
		}

		for _, w := range l.Session().FindWorkers(names) {
			if names != nil {
				e.Workers = append(e.Workers, w.Address)
			}
			if w.Duty() == state.Running {
				running++
			}
		}
	})
	if err == nil && running == 0 {
		err = message.PythonError("ValueError",
			"replicate: no running worker matches %q; wait for one to start, or specify other workers", names)
	}
	return e, err
}

// copyTo creates n replicas of each key on the given workers.
func copyTo(c *request.Call, keys []wire.Key, workers []string, n int) error {
	result, err := c.Loop.RunOperation(c.Ctx, func(id int64) state.Event {
		return state.Replicate{ID: id, Keys: keys, Workers: workers, N: n, Timeout: copyTimeout}
	})
	if err == nil && result.Status != state.OperationOK {
		err = fmt.Errorf("failed to create all replicas: %s", result.Reason)
	}
	return err
}

// copyTimeout is the default timeout for replicate and rebalance.
const copyTimeout = 5 * time.Minute
