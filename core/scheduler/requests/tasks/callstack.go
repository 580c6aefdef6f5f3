package tasks

import (
	"context"
	"sync"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/wire"
)

var callStackHandlers = request.Handlers{"call_stack": request.WithKeys(callStack)}

// callStack returns the current call stacks of the tasks in the keys field and their
// dependencies, or of all tasks. If a worker does not respond, its tasks show the error
// instead of a stack.
func callStack(c *request.Call, keys []wire.Key) (any, error) {
	defer c.CancelOnDisconnect()()
	stacks, err := CallStacks(c, keys, c.Has("keys"))
	return message.NewResponse(stacks), err
}

// stackRequest is a request to one worker for the stacks of its tasks.
type stackRequest struct {
	request.Target
	keys    any        // requested keys; nil for all
	running []wire.Key // requested tasks that are assigned to this worker
}

// CallStacks returns call stacks grouped by worker. It covers the given keys if selected
// is true, and all tasks otherwise.
func CallStacks(c *request.Call, keys []wire.Key, selected bool) (message.OrderedMap, error) {
	requests, err := stackRequests(c, keys, selected)
	if err != nil {
		return nil, err
	}

	responses := make([]any, len(requests))
	ctx, cancel := c.WithRequestTimeout(c.Ctx)
	defer cancel()

	var wg sync.WaitGroup
	for i := range requests {
		wg.Go(func() { responses[i] = workerStacks(ctx, c, &requests[i]) })
	}
	wg.Wait()

	out := message.OrderedMap{}
	for i := range requests {
		if responses[i] != nil {
			out = append(out, message.Entry{requests[i].Address, responses[i]})
		}
	}
	return out, nil
}

func stackRequests(c *request.Call, keys []wire.Key, selected bool) (requests []stackRequest, err error) {
	var unknown []wire.Key
	err = c.Read(func(l *loop.Loop) {
		var byWorker map[string][]wire.Key
		if selected {
			byWorker, unknown = l.Machine().ProcessingFor(keys)
		}

		for _, w := range l.Session().ListWorkers() {
			target := request.ToWorker(w)
			target.Absent = w.Absent()

			if !selected {
				requests = append(requests, stackRequest{
					Target:  target,
					running: l.Machine().Processing(w.Address),
				})
			} else if running := byWorker[w.Address]; len(running) > 0 {
				requests = append(requests, stackRequest{Target: target, keys: running, running: running})
			}
		}
	})

	if len(unknown) > 0 {
		return nil, message.PythonError("KeyError", "call_stack: no task %v", unknown[0])
	}
	return requests, err
}

// workerStacks returns one worker's response, or nil if it is running none of the tasks.
func workerStacks(ctx context.Context, c *request.Call, req *stackRequest) any {
	m, err := wire.NewRequest("call_stack", "keys", req.keys)
	var stacks wire.Opaque
	if err == nil {
		stacks, err = c.Send(ctx, req.Target, m)
	}

	if err == nil {
		stacks = message.Encode(stacks)
		if message.HasEntries(stacks) {
			return &stacks
		}
	}

	if err == nil || len(req.running) == 0 {
		return nil
	}

	reason := message.KeyMap{}
	for _, k := range req.running {
		reason = append(reason, message.KeyEntry{k, []string{"worker " + req.Address + " did not respond: " + err.Error()}})
	}
	return reason
}
