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
	return coordinate(c, func(caller coord.Caller, name wire.Key) coord.Event {
		return coord.QueueCreate{Caller: caller, Name: name, Max: int(c.Float("maxsize", 0))}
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

	front := c.Bool("gdask_front", false)
	timeout := timeoutField(c, noTimeout)
	reply, err := submit(c, session.CoordinationRequest{
		Key:     r.Key,
		Timeout: timeout,
		Make: func(caller coord.Caller) coord.Event {
			return coord.QueuePut{Caller: caller, Name: name, Record: r, Front: front}
		},
	})
	if err == nil && reply.TimedOut {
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
	reply, err := submit(c, session.CoordinationRequest{
		Timeout: timeout,
		Make: func(caller coord.Caller) coord.Event {
			e.Caller = caller
			return e
		},
	})
	if err == nil && reply.TimedOut {
		err = timeoutError(c, timeout, "no item in queue %s", name, "")
	}
	if err == nil && single && len(reply.Records) == 0 {
		err = message.PythonError("RuntimeError",
			"queue_get for queue %s was repeated after its item was confirmed; use a new request number", name)
	}
	if err != nil {
		return nil, err
	}

	c.Confirm = c.Bool("confirm", false)
	undoIfUnsent(c, e.Caller, coord.QueueReturn{Owner: e.Owner, Name: name, Records: reply.Records})

	records, err := recordReplies(c, reply.Records, "")
	if err != nil || !single {
		return message.NewResponse(records), err
	}
	return message.NewResponse(records[0]), nil
}

func queueSize(c *request.Call) (any, error) {
	reply, err := submitNamed(c, noTimeout, func(caller coord.Caller, name wire.Key) coord.Event {
		return coord.QueueSize{Caller: caller, Name: name}
	})
	return reply.N, err
}
