package tasks

import (
	"errors"
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// setRestrictions changes which workers may run the given tasks. The worker field maps
// each key to worker or host names, or to nil for any worker.
func setRestrictions(c *request.Call) (any, error) {
	e, err := restrictionFields(c)
	if err != nil {
		return nil, fmt.Errorf("operation %s: field worker: %w", c.Operation, err)
	}

	var refusal error
	err = c.Commit(func(l *loop.Loop) {
		for k := range e.Workers {
			if _, known := l.Machine().State(k); !known {
				refusal = message.PythonError("KeyError", "set_restrictions: unknown key %v; no restrictions were changed", k)
				return
			}
		}
		l.Apply(e)
	})
	return nil, errors.Join(err, refusal)
}

func restrictionFields(c *request.Call) (e state.SetRestrictions, err error) {
	e = state.SetRestrictions{Workers: map[wire.Key][]string{}, StimulusID: c.Text("stimulus_id")}
	n, b, err := msgp.ReadMapHeaderBytes(c.Raw("worker"))
	if err != nil {
		return e, err
	}

	for range n {
		var k wire.Key
		var v []byte
		if k, b, err = wire.ParseKey(b); err != nil {
			return e, err
		}
		if v, b, err = message.NextValue(b); err != nil {
			return e, err
		}

		if e.Workers[k], err = workerNamesOf(wire.Opaque{Raw: v}); err != nil {
			return e, err
		}
	}

	return e, nil
}

// workerNamesOf decodes a list, a set or a single name. Nil decodes to no names.
func workerNamesOf(o wire.Opaque) ([]string, error) {
	if o.IsNil() {
		return nil, nil
	}

	items, err := message.Elements(o)
	out := make([]string, len(items))
	for i := range items {
		out[i] = message.Text(items[i])
	}
	return out, err
}
