package coordination

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
)

var variableHandlers = request.Handlers{
	"variable_set": variableSet,
	"variable_get": variableGet,
}

func variableSet(c *request.Call) (any, error) {
	name, err := c.Name()
	if err != nil {
		return nil, err
	}

	r, err := recordField(c)
	if err != nil {
		return nil, err
	}

	timeout := timeoutField(c, 30*time.Second)
	reply, err := submit(c, session.CoordinationRequest{
		Key:     r.Key,
		Timeout: timeout,
		Make: func(caller coord.Caller) coord.Event {
			return coord.VariableSet{Caller: caller, Name: name, Record: r}
		},
	})
	if err == nil && reply.TimedOut {
		err = timeoutError(c, timeout, "variable %s not set", name, r.Key)
	}
	return nil, err
}

func variableGet(c *request.Call) (any, error) {
	name, err := c.Name()
	if err != nil {
		return nil, err
	}

	timeout := timeoutField(c, noTimeout)
	reply, err := submit(c, session.CoordinationRequest{
		Timeout: timeout,
		Make: func(caller coord.Caller) coord.Event {
			return coord.VariableGet{Caller: caller, Name: name}
		},
	})
	if err == nil && reply.TimedOut {
		err = timeoutError(c, timeout, "variable %s was not set", name, "")
	}
	if err != nil {
		return nil, err
	}

	c.Undo = func() { c.CoordinateAsync(coord.VariableReceived{Token: reply.Token}) }
	records, err := recordReplies(c, reply.Records, reply.Token)
	if err != nil {
		return nil, err
	}
	return message.NewResponse(records[0]), nil
}
