package workers

import (
	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// heartbeat records a worker's metrics. The status "missing" tells an unknown worker to
// register again.
func heartbeat(c *request.Call) (any, error) {
	m, ok := c.Msg.(*wire.HeartbeatWorker)
	if !ok {
		return nil, message.PythonError("ValueError", "heartbeat_worker: invalid fields")
	}

	reply := &wire.HeartbeatReply{Status: "missing"}
	running := readDurations(m.Executing)
	l := c.Loop
	err := l.Do(c.Ctx, func() {
		w := l.Session().Worker(m.Address)
		if w == nil {
			if l.IsRetired(m.Address) {
				reply.Status = "OK"
				reply.HeartbeatInterval = session.WorkerHeartbeat(l.Session().NumWorkers())
			}
			return
		}

		if w.Disconnected() { // "missing" makes it reconnect
			return
		}

		reply.Status = "OK"
		l.Session().Heartbeat(w, m.Metrics, running)
		reply.HeartbeatInterval = session.WorkerHeartbeat(l.Session().NumWorkers())
	})

	reply.Time = message.UnixNow()
	return reply, err
}

// readDurations decodes the {key: seconds} map of running tasks, up to the first invalid entry.
func readDurations(o wire.Opaque) []state.KeyDuration {
	if d, ok := o.Ref.([]state.KeyDuration); ok {
		return d
	}
	if len(o.Raw) == 0 || msgp.NextType(o.Raw) != msgp.MapType {
		return nil
	}

	n, b, err := msgp.ReadMapHeaderBytes(o.Raw)
	if err != nil {
		return nil
	}

	var out []state.KeyDuration
	for range n {
		var key wire.Key
		key, b, err = wire.ParseKey(b)
		if err != nil {
			return out
		}

		var seconds wire.Number
		b, err = seconds.UnmarshalMsg(b)
		if err != nil {
			return out
		}
		out = append(out, state.KeyDuration{Key: key, Seconds: float64(seconds)})
	}

	return out
}
