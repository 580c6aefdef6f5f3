package engine

import (
	"errors"
	"fmt"
	"math"
	"net"
	"os"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/actorcall"
	"github.com/gdask/gdask/sdk/worker/internal/actors"
)

// serveRequest handles one request and reports whether the connection should be closed.
func (w *Worker) serveRequest(c *wire.Conn, in wire.Incoming) (closeConn bool) {
	if err := hook.Blocked(in.Msgs[0].Op(), "Worker", w.settings.BlockedHandlers); err != nil {
		if !in.Reply {
			return false
		}
		sendErr := c.SendValue(wire.FailureOf(err))
		return sendErr != nil
	}

	var reply any
	switch m := in.Msgs[0].(type) {
	case *wire.GetData:
		// Count first and check afterward, so that concurrent requests cannot all pass the limit.
		sending := w.transfers.sending.Add(1)

		// Until the worker has joined, a request is meant for a predecessor at its address. An empty reply would say that
		// the values are missing, while the scheduler still lists them.
		hasJoined := w.session.conn.Load() != nil
		if !hasJoined || sending > w.maxSending(isSameHost(c)) {
			w.transfers.sending.Add(-1)
			reply = &wire.GetDataReply{Status: "busy"}
			break
		}
		defer w.transfers.sending.Add(-1) // after the values are sent
		w.transfers.sent.Add(1)

		var buffers replyBuffers
		defer buffers.release()

		var nbytes int64
		reply, nbytes = w.getData(c, m, &buffers)
		w.transfers.sentBytes.Add(nbytes)
		w.transfers.sendingBytes.Add(nbytes)
		defer w.transfers.sendingBytes.Add(-nbytes)

	case *wire.UpdateData:
		reply = w.updateData(m, c.ByReference())

	case *wire.CloseStream:
		return true

	case *wire.CloseWorker: // Dask clients close a connection with {"op": "close", "reply": false}
		return true

	default:
		if call, ok := m.(*wire.UnknownMsg); ok && call.Name == actors.OpExecute {
			// A caller may send the same call again, and the method must run only once.
			reply = w.actors.Replies.Once(call, func() any { return w.executeActorCall(call) })
			if f, failed := reply.(*wire.Failure); failed && !c.Peer().GDask {
				reply = actorcall.PythonFailure("RuntimeError", f.ExceptionText)
			}
			break
		}
		if m.Op() == delivery.ReadOp {
			reply = w.programPeers.Answer(w.ctx, m)
			break
		}
		if w.python.handles(m) {
			reply = w.forwardRequest(c, m)
			break
		}
		if op := m.Op(); op != "plugin-add" && op != "plugin-remove" {
			reply = wire.AnswerOperation(m, w.runOperation)
			break
		}

		// A plugin's setup may take long, so it is cancelled if the caller that waits for it disconnects.
		ctx := w.ctx
		stop := func() {}
		if in.Reply {
			ctx, stop = c.EndWithPeer(ctx)
		}
		defer stop()

		reply = wire.AnswerOperation(m, func(op string, request wire.Opaque) (any, error) {
			return w.changePlugin(ctx, op, request), nil
		})
	}

	if !in.Reply {
		return false
	}
	if _, err := c.Answer(reply); err != nil {
		w.logs.Debug("failed to send response", "op", in.Msgs[0].Op(), "error", err)
		return true
	}

	return false
}

// executeActorCall calls an actor's method in the process that holds the actor.
func (w *Worker) executeActorCall(m wire.Msg) any {
	if w.python.handles(m) {
		return w.python.forward(w.ctx, m)
	}
	return wire.AnswerOperation(m, w.runOperation)
}

// maxSending returns the maximum number of concurrent outgoing transfers. The limit is
// doubled for peers on the same host, since they use no network bandwidth.
func (w *Worker) maxSending(sameHost bool) int32 {
	n := int32(min(w.settings.Tuning.Incoming, math.MaxInt32/2))
	switch {
	case w.Status() == statusPaused || w.isMemoryLow(): // a retiring worker never reports "paused"
		return 1
	case sameHost:
		return 2 * n
	}
	return n
}

// isSameHost reports whether both ends of c are on this host.
func isSameHost(c *wire.Conn) bool {
	local, ok := c.NetConn().LocalAddr().(*net.TCPAddr)
	if !ok {
		return true // all other transports are host-local
	}
	remote, ok := c.NetConn().RemoteAddr().(*net.TCPAddr)
	return ok && local.IP.Equal(remote.IP)
}

// runOperation handles the operations that have no dedicated message type.
func (w *Worker) runOperation(op string, request wire.Opaque) (any, error) {
	switch op {
	case "identity":
		return w.identity(), nil
	case "versions":
		return versions(), nil
	case "keys":
		return wire.KeySet(w.Keys()), nil
	case wire.RunningOp:
		return w.runningKeys(), nil
	case "free_keys":
		return w.freeKeys(request)
	case "gather":
		return w.gatherOnRequest(request)
	case "get_logs":
		return w.logs.Reply(request), nil
	case "run":
		if program, other := w.otherProgram(request); other {
			return w.callProgram(program, op, request), nil
		}
		return hook.Run(w.ctx, w, w.settings.Registry, request, w.wg.Go), nil
	case "get_story":
		return w.story(request)
	case "call_stack":
		return w.callStacks(request)
	case "dump_state":
		return w.dumpState(request)
	case "terminate":
		if _, isForNanny := request.Field("gdask_scheduler"); isForNanny {
			return nil, errors.New("this request is for a nanny that had this worker's port")
		}
		w.startLeaving(nil)
		return "OK", nil
	case "ping", "echo":
		if w.python.isRunning() {
			return []byte("pong"), nil // Dask workers reply with bytes
		}
		return "pong", nil
	case actors.OpExecute, actors.OpAttribute:
		return w.callActor(op, request), nil
	case "profile":
		return w.handleProfile(request), nil
	case delivery.CheckRoomOp:
		return w.checkRoom(request)
	case wire.LiveOutputOp:
		return w.liveOutput(request)
	case wire.WorkerPage:
		return hook.CallPage(hook.WithHost(w.ctx, w), w.settings.Page)
	case "run_coroutine":
		return nil, fmt.Errorf("worker: operation %q requires a Python worker, but this is a Go worker", op)
	}

	return nil, fmt.Errorf("worker: unknown operation %q", op)
}

// identity describes the worker using Dask's field names.
func (w *Worker) identity() map[string]any {
	return map[string]any{
		"type":            "Worker",
		"id":              w.id,
		"name":            w.name,
		"address":         w.address,
		"scheduler":       w.Scheduler(),
		"nthreads":        w.settings.NThreads,
		"memory_limit":    w.settings.MemoryLimit,
		"local_directory": w.directory.Path(),
		"status":          w.Status(),
		"pid":             os.Getpid(),
		"nanny":           w.settings.Nanny,
		"resources":       w.resources(),
		"listen_address":  w.boundAddress(),

		actorcall.IdentityField: true,
	}
}

// resources returns the worker's current resource amounts.
func (w *Worker) resources() (amounts map[string]float64) {
	w.inbox.Do(func(s *taskState) { amounts = s.machine.Resources() })
	return amounts
}

// freeKeys handles the free_keys request like the scheduler's message of that name.
func (w *Worker) freeKeys(request wire.Opaque) (any, error) {
	keys, err := keysField(request, "keys")
	if err != nil {
		return nil, fmt.Errorf("worker: free_keys: %w", err)
	}
	w.inbox.Do(func(s *taskState) { w.handleMessage(s, &wire.FreeKeys{Keys: keys, StimulusID: "free_keys"}) })
	return map[string]any{"status": "OK"}, nil
}
