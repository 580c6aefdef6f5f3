package coordination

import (
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// recordField reads a queue or variable item: either a future from the key field or a
// value from the data field.
func recordField(c *request.Call) (coord.Record, error) {
	if c.Has("key") {
		k, _, err := wire.ParseKey(c.Raw("key"))
		if err != nil {
			return coord.Record{}, fmt.Errorf("operation %s: key: %w", c.Operation, err)
		}
		return coord.Record{Key: k}, nil
	}

	v, err := message.Extract(message.Encode(c.Opaque("data")))
	if err != nil {
		return coord.Record{}, fmt.Errorf("operation %s: data: %w", c.Operation, err)
	}

	v.Raw = append([]byte(nil), v.Raw...)
	return coord.Record{Value: v}, nil
}

// recordReplies calls recordReply for each item.
func recordReplies(c *request.Call, rs []coord.Record, token string) ([]any, error) {
	out := make([]any, len(rs))
	format := func() {
		for i := range rs {
			out[i] = recordReply(c.Loop.Machine(), rs[i], token)
		}
	}
	if slices.ContainsFunc(rs, func(r coord.Record) bool { return r.Key != "" }) {
		return out, c.Loop.Do(c.Ctx, format)
	}

	format() // values do not need the loop, so they are delivered even if it has just stopped
	return out, nil
}

// recordReply formats a queue or variable item as clients expect it: either a value, or a
// future with its task's state. For variables, token identifies the response in the
// client's acknowledgment.
func recordReply(m *state.Machine, r coord.Record, token string) message.OrderedMap {
	if r.Key == "" {
		return message.OrderedMap{{"type", "msgpack"}, {"value", &r.Value}}
	}

	o := message.OrderedMap{{"type", "Future"}, {"value", r.Key}}
	if token != "" {
		o = append(o, message.Entry{"token", token})
	}

	t, ok := m.Task(r.Key)
	if !ok {
		return append(o, message.Entry{"state", "lost"})
	}

	o = append(o, message.Entry{"state", t.State.String()})
	if t.State == state.Erred {
		if t.Exception.IsNil() {
			t.Exception = wire.StringOpaque(t.ExceptionText)
		}
		o = append(o, message.Entry{"exception", &t.Exception}, message.Entry{"traceback", &t.Traceback})
	}
	return o
}

// timeoutError explains why a request timed out. If the request referred to a task, the
// likely cause is that the scheduler never received it.
func timeoutError(c *request.Call, timeout time.Duration, what string, name, key wire.Key) error {
	known := key == ""
	if !known {
		var rejection *wire.AdmissionError
		err := c.Read(func(l *loop.Loop) {
			_, known = l.Machine().State(key)
			_, rejection = l.Machine().NotAdmitted(key)
		})
		if err != nil {
			return err
		}
		if rejection != nil {
			return rejection
		}
	}

	if !known {
		return message.PythonError("TimeoutError", "Task %s unknown to scheduler.", key)
	}
	return message.PythonError("TimeoutError", what+" within %v", name, timeout)
}
