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
	asks, err := stackRequests(c, keys, selected)
	if err != nil {
		return nil, err
	}

	responses := make([]any, len(asks))
	ctx, cancel := c.WithRequestTimeout(c.Ctx)
	defer cancel()

	var wg sync.WaitGroup
	for i := range asks {
		wg.Go(func() { responses[i] = workerStacks(ctx, c, &asks[i]) })
	}
	wg.Wait()

	out := message.OrderedMap{}
	for i := range asks {
		if responses[i] != nil {
			out = append(out, message.Entry{asks[i].Address, responses[i]})
		}
	}
	return out, nil
}

func stackRequests(c *request.Call, keys []wire.Key, selected bool) (asks []stackRequest, err error) {
	var unknown []wire.Key
	err = c.Read(func(l *loop.Loop) {
		var on map[string][]wire.Key
		if selected {
			on, unknown = l.Machine().ProcessingFor(keys)
		}

		for _, w := range l.Session().ListWorkers() {
			if !selected {
				asks = append(asks, stackRequest{request.ToWorker(w), nil, l.Machine().Processing(w.Address)})
			} else if running := on[w.Address]; len(running) > 0 {
				asks = append(asks, stackRequest{request.ToWorker(w), running, running})
			}
		}
	})

	if len(unknown) > 0 {
		return nil, message.PythonError("KeyError", "call_stack: no task %v", unknown[0])
	}
	return asks, err
}

// workerStacks returns one worker's response, or nil if it is running none of the tasks.
func workerStacks(ctx context.Context, c *request.Call, a *stackRequest) any {
	m, err := wire.NewRequest("call_stack", "keys", a.keys)
	var o wire.Opaque
	if err == nil {
		ctx, cancel := request.MergeCancel(ctx, a.Ctx)
		defer cancel()
		o, err = c.Peers.CallRaw(ctx, a.Address, m)
	}

	if err == nil {
		o = message.Encode(o)
		if message.HasEntries(o) {
			return &o
		}
	}

	if err == nil || len(a.running) == 0 {
		return nil
	}

	reason := message.KeyMap{}
	for _, k := range a.running {
		reason = append(reason, message.KeyEntry{k, []string{"worker " + a.Address + " did not respond: " + err.Error()}})
	}
	return reason
}
