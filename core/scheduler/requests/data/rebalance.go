package data

import (
	"fmt"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
)

var rebalanceHandlers = request.Handlers{
	"rebalance":   rebalance,
	"amm_handler": manageMemory,
}

// rebalance moves data from the fullest workers to the emptiest. If the caller specified
// keys, the response lists those that do not exist or could not be moved.
func rebalance(c *request.Call) (any, error) {
	e := state.Rebalance{Timeout: c.Duration("timeout", copyTimeout)}
	var err error
	if c.Has("keys") {
		if e.Keys, err = c.Keys("keys"); err != nil {
			return nil, err
		}
	}

	if e.Workers, err = addressesOf(c, "workers"); err != nil {
		return nil, err
	}

	result, err := c.Loop.RunOperation(c.Ctx, func(id int64) state.Event {
		e.ID = id
		return e
	})
	if err != nil {
		return nil, err
	}

	c.Loop.Post(func() {
		c.Loop.RecordFields("all", message.OrderedMap{{"action", "rebalance"}, {"moved_keys", fmt.Sprint(result.Copied)}})
	})

	if result.Status != state.OperationOK && c.Has("keys") {
		return partialFailReply(result), nil
	}

	return message.NewResponse(message.OrderedMap{{"status", "OK"}}), nil
}

// addressesOf resolves a field of worker names to addresses. Every worker must exist. It
// returns nil if the field is absent.
func addressesOf(c *request.Call, name string) ([]string, error) {
	if !c.Has(name) {
		return nil, nil
	}

	names, err := c.Texts(name)
	if err != nil {
		return nil, err
	}

	addresses := []string{}
	unknown := ""
	err = c.Read(func(l *loop.Loop) {
		for _, n := range names {
			found := l.Session().FindWorkers([]string{n})
			if len(found) == 0 {
				unknown = n
			}
			for _, w := range found {
				addresses = append(addresses, w.Address)
			}
		}
	})
	if err == nil && unknown != "" {
		err = message.PythonError("KeyError", "%s: no worker %q; use the identity operation to list workers",
			c.Operation, unknown)
	}
	return addresses, err
}

// manageMemory starts, stops or runs the active memory manager, or reports whether it is
// running.
func manageMemory(c *request.Call) (any, error) {
	method := c.Text("method")
	switch method {
	case state.ManagerStart, state.ManagerStop, state.ManagerRunOnce:
		return nil, c.Apply(state.ManageMemory{Method: method})
	case "running":
		return request.Query(c, func(l *loop.Loop) any { return l.Machine().ManagesMemory() })
	}
	return nil, message.PythonError("ValueError",
		"amm_handler: unknown method %q: must be start, stop, run_once or running", method)
}
