package child

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/internal/stdstreams"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/actors"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// requests tracks outstanding requests to the worker.
type requests struct {
	mu      sync.Mutex
	last    uint64
	waiting map[uint64]chan *programhost.Answer
}

// request sends a request to the worker and waits for the response.
func (h *programHost) request(ctx context.Context, op string, run uint64, body wire.Opaque) (wire.Opaque, error) {
	id, replyCh := h.requests.begin()
	defer h.requests.end(id)

	request := &programhost.Request{ID: id, Op: op, Run: run, Body: body}
	if err := h.control.SendValue(&programhost.ToWorker{Request: request}); err != nil {
		return wire.Opaque{}, fmt.Errorf("worker: %s: %w", op, err)
	}

	select {
	case reply := <-replyCh:
		if reply.Error != "" {
			return reply.Body, errors.New(reply.Error)
		}
		return reply.Body, nil
	case <-ctx.Done():
		return wire.Opaque{}, fmt.Errorf("worker: %s: %w", op, context.Cause(ctx))
	case <-h.ctx.Done():
		return wire.Opaque{}, fmt.Errorf("worker: %s: %w", op, errStopping)
	}
}

func (r *requests) begin() (uint64, chan *programhost.Answer) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.waiting == nil {
		r.waiting = make(map[uint64]chan *programhost.Answer)
	}

	r.last++
	replyCh := make(chan *programhost.Answer, 1)
	r.waiting[r.last] = replyCh
	return r.last, replyCh
}

func (r *requests) end(id uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.waiting, id)
}

// deliver delivers a response from the worker to the waiting caller.
func (r *requests) deliver(a *programhost.Answer) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if c := r.waiting[a.ID]; c != nil {
		delete(r.waiting, a.ID)
		c <- a
	}
}

// transitionsTimeout limits how long plugins may take to handle a batch of transitions,
// as in the worker.
const transitionsTimeout = 30 * time.Second

// operations returns the handlers for requests from the worker.
func operations() map[string]func(h *programHost, body wire.Opaque) (any, error) {
	return map[string]func(h *programHost, body wire.Opaque) (any, error){
		programhost.OpActorExecute: func(h *programHost, b wire.Opaque) (any, error) {
			return h.actors.Call(actors.OpExecute, b), nil
		},
		programhost.OpActorAttribute: func(h *programHost, b wire.Opaque) (any, error) {
			return h.actors.Call(actors.OpAttribute, b), nil
		},
		programhost.OpRun: func(h *programHost, b wire.Opaque) (any, error) {
			return hook.Run(h.ctx, h.worker, h.settings.Registry, b, func(f func()) { h.executor.Go(f) }), nil
		},
		programhost.OpPluginAdd:    (*programHost).addPlugin,
		programhost.OpPluginRemove: (*programHost).removePlugin,
		programhost.OpTransitions:  (*programHost).notifyPlugins,
		programhost.OpCallStack:    (*programHost).callStack,
		programhost.OpProfile:      func(h *programHost, b wire.Opaque) (any, error) { return h.profile.HandleProfile(b), nil },
		programhost.OpGather:       (*programHost).gather,
		exec.OpHashCall:            (*programHost).hashCall,
		programhost.OpCollectGarbage: func(*programHost, wire.Opaque) (any, error) {
			sharedmemory.FreeOSMemory()
			return nil, nil
		},
	}
}

// maxQueuedMessages is the number of one-way requests buffered for slow plugins.
const maxQueuedMessages = 1000

// queueMessage queues a one-way request for in-order handling.
func (h *programHost) queueMessage(r *programhost.Request) {
	select {
	case h.messages <- r:
	default:
		if !h.messagesLost {
			h.messagesLost = true
			h.worker.logger.Warn("plugin is falling behind; dropping transitions")
		}
	}
}

// handleMessages handles one-way requests until the program host stops.
func (h *programHost) handleMessages() {
	for {
		select {
		case r := <-h.messages:
			h.handleRequest(r)
		case <-h.ctx.Done():
			return
		}
	}
}

// handleRequest handles one request from the worker.
func (h *programHost) handleRequest(r *programhost.Request) {
	a := &programhost.Answer{ID: r.ID}
	var reply any
	err := fmt.Errorf("program host: unknown operation %q", r.Op)
	if f := operations()[r.Op]; f != nil {
		reply, err = f(h, r.Body)
	}
	if err == nil {
		a.Body, err = encodeReply(reply)
	}
	if err != nil {
		a.Error = err.Error()
	}
	h.sendResponse(a)
}

func (h *programHost) sendResponse(a *programhost.Answer) {
	if a.ID != 0 {
		stdstreams.AwaitHandled(printTimeout)
		_ = h.control.SendValue(&programhost.ToWorker{Answer: a}) // the program host exits if the worker is gone
	}
}

func encodeReply(reply any) (wire.Opaque, error) {
	switch r := reply.(type) {
	case wire.Opaque:
		return r, nil
	case msgp.Marshaler:
		return wire.BodyOpaque(r)
	}
	return wire.OpaqueOf(reply)
}

// hashCall handles exec.OpHashCall.
func (h *programHost) hashCall(request wire.Opaque) (any, error) {
	program, _ := request.Field("program")
	field, _ := request.Field("call")
	packed, _, err := msgp.ReadBytesZC(field.Raw)
	if err != nil {
		return nil, err
	}

	call, err := task.Unpack(packed)
	if err != nil {
		return nil, err
	}
	return exec.HashCall(h.settings.Registry, call, program.Text())
}

func (h *programHost) addPlugin(request wire.Opaque) (any, error) {
	plugin, reply := hook.AddPlugin(h.ctx, h.plugins, request)
	if _, follows := plugin.(hook.WorkerTransition); follows {
		return map[string]any{"status": "OK", "transitions": true}, nil
	}
	return reply, nil
}

func (h *programHost) removePlugin(request wire.Opaque) (any, error) {
	return hook.RemovePlugin(h.ctx, h.plugins, request), nil
}

// notifyPlugins delivers task transitions to plugins.
func (h *programHost) notifyPlugins(changes wire.Opaque) (any, error) {
	transitions, err := decodeTransitions(changes.Raw)
	if err != nil {
		return nil, fmt.Errorf("program host: invalid transitions: %w", err)
	}

	ctx, cancel := context.WithTimeout(h.ctx, transitionsTimeout)
	defer cancel()

	err = h.plugins.Each(ctx, func(name string, p hook.Plugin[hook.Worker]) {
		follower, ok := p.(hook.WorkerTransition)
		if !ok {
			return
		}

		err := hook.Guard(ctx, "transition", func(context.Context) error {
			for _, t := range transitions {
				follower.Transition(t.key, t.from, t.to)
			}
			return nil
		})
		if err != nil {
			h.worker.logger.Error("plugin failed", "plugin", name, "error", err)
		}
	})
	return nil, err
}

type transition struct {
	key      wire.Key
	from, to string
}

func decodeTransitions(b []byte) ([]transition, error) {
	n, b, err := msgp.ReadArrayHeaderBytes(b)
	if err != nil {
		return nil, err
	}

	var transitions []transition
	for range n {
		var fields uint32
		if fields, b, err = msgp.ReadArrayHeaderBytes(b); err != nil {
			return nil, err
		}
		if fields != 3 {
			return nil, fmt.Errorf("entry has %d fields, expected a key and two states", fields)
		}

		var t transition
		if t.key, b, err = wire.ParseKey(b); err != nil {
			return nil, err
		}
		if t.from, b, err = msgp.ReadStringBytes(b); err != nil {
			return nil, err
		}
		if t.to, b, err = msgp.ReadStringBytes(b); err != nil {
			return nil, err
		}
		transitions = append(transitions, t)
	}

	return transitions, nil
}

// callStack returns the call stacks of the running tasks.
func (h *programHost) callStack(request wire.Opaque) (any, error) {
	var executors []*exec.Executor
	for _, w := range h.workConnections() {
		executors = append(executors, w.executor)
	}
	return exec.HandleCallStack(request, executors...)
}

// gather fetches a result from another worker.
func (h *programHost) gather(request wire.Opaque) (any, error) {
	var r programhost.Gather
	if err := wire.DecodeBody(request, &r); err != nil {
		return nil, fmt.Errorf("program host: gather: %w", err)
	}

	ctx, cancel := context.WithTimeout(h.ctx, time.Duration(r.Timeout*float64(time.Second)))
	defer cancel()

	get := &wire.GetData{Keys: []wire.Key{r.Key}, Who: h.worker.Address(), Checksum: true}
	reply, err := h.worker.pool.GetData(ctx, r.Peer, get)
	if err != nil {
		return nil, err
	}
	if len(reply.Data) != 1 || reply.Data[0].Key != r.Key {
		return nil, fmt.Errorf("program host: worker %s did not send %s (status %q)", r.Peer, r.Key, reply.Status)
	}

	item := values.NewItem(r.Key, reply.Data[0].Value)
	h.values.add(r.Handle, item.Data)
	return item.Nbytes, nil
}
