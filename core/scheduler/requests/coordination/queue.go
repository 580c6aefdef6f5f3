package coordination

import (
	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/wire"
)

var queueHandlers = request.Handlers{
	"queue_create": queueCreate,
	"queue_put":    queuePut,
	"queue_get":    queueGet,
	"queue_qsize":  queueSize,
}

func queueCreate(c *request.Call) (any, error) {
	return coordinate(c, func(by coord.Caller, name wire.Key) coord.Event {
		return coord.QueueCreate{Caller: by, Name: name, Max: int(c.Float("maxsize", 0))}
	})
}

func queuePut(c *request.Call) (any, error) {
	name, err := c.Name()
	if err != nil {
		return nil, err
	}

	r, err := recordField(c)
	if err != nil {
		return nil, err
	}

	timeout := timeoutField(c, noTimeout)
	a, err := submit(c, session.CoordinationRequest{
		Key:     r.Key,
		Timeout: timeout,
		Make: func(by coord.Caller) coord.Event {
			return coord.QueuePut{Caller: by, Name: name, Record: r}
		},
	})
	if err == nil && a.TimedOut {
		err = timeoutError(c, timeout, "no room in queue %s", name, r.Key)
	}
	return nil, err
}

func queueGet(c *request.Call) (any, error) {
	name, err := c.Name()
	if err != nil {
		return nil, err
	}

	e := coord.QueueGet{Name: name, Batch: int(c.Float("batch", 0))}
	const msgpackFalse, msgpackTrue = "\xc2", "\xc3"
	e.All = string(c.Raw("batch")) == msgpackTrue

	single := !c.Has("batch") || string(c.Raw("batch")) == msgpackFalse
	if !e.All && !single && e.Batch < 1 {
		return nil, message.PythonError("ValueError", "queue_get: invalid batch %d for queue %s: must be at least 1, or True "+
			"for all available items", e.Batch, name)
	}

	timeout := timeoutField(c, noTimeout)
	a, err := submit(c, session.CoordinationRequest{Timeout: timeout, Make: func(by coord.Caller) coord.Event {
		e.Caller = by
		return e
	}})
	if err == nil && a.TimedOut {
		err = timeoutError(c, timeout, "no item in queue %s", name, "")
	}
	if err == nil && single && len(a.Records) == 0 {
		err = message.PythonError("RuntimeError", "queue_get for queue %s was repeated after its item was confirmed; use a new request number", name)
	}
	if err != nil {
		return nil, err
	}

	c.Confirm = c.Bool("confirm", false)
	undoIfUnsent(c, e.Caller, coord.QueueReturn{Owner: e.Owner, Name: name, Records: a.Records})

	records, err := recordReplies(c, a.Records, "")
	if err != nil || !single {
		return message.NewResponse(records), err
	}
	return message.NewResponse(records[0]), nil
}

func queueSize(c *request.Call) (any, error) {
	a, err := submitNamed(c, noTimeout, func(by coord.Caller, name wire.Key) coord.Event {
		return coord.QueueSize{Caller: by, Name: name}
	})
	return a.N, err
}
