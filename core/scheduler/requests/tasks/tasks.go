// Package tasks handles requests about tasks: what they are doing, why they are not
// running, and how they completed.
package tasks

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/sharedspec"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/wire"
)

// Handlers returns the package's request handlers.
func Handlers() []request.Handlers {
	return []request.Handlers{taskHandlers, stateHandlers, callStackHandlers}
}

var taskHandlers = request.Handlers{
	"explain":          request.WithKeys(explain),
	"get_runspec":      runSpec,
	"get_error_cause":  request.WithKeys(errorCause),
	"get_story":        story,
	"retry":            request.WithKeys(retry),
	"set_restrictions": setRestrictions,
}

// maxExplained is the maximum number of keys in one request.
const maxExplained = 100

// explain returns the reasons why each key's task is not running. Keys are explained one
// at a time to avoid blocking the loop.
func explain(c *request.Call, keys []wire.Key) (any, error) {
	if len(keys) > maxExplained {
		return nil, message.PythonError("ValueError", "explain: too many keys (%d): the limit is %d per request",
			len(keys), maxExplained)
	}

	out := message.KeyMap{}
	seen := map[wire.Key]bool{}
	for _, k := range keys {
		if seen[k] {
			continue
		}

		seen[k] = true

		meant := k
		if text, _ := k.Str(); strings.HasPrefix(text, "(") || textutil.IsShortenedName(text) { // a tuple key or a long key, as it is displayed
			var err error
			if meant, err = c.Loop.FindKey(c.Ctx, text); err != nil {
				return nil, fmt.Errorf("explain %v: %w", k, err)
			}
		}

		reason, err := request.Query(c, func(l *loop.Loop) []string { return l.Session().Explain(meant) })
		if err != nil {
			return nil, fmt.Errorf("explain %v: %w", k, err)
		}
		out = append(out, message.KeyEntry{k, reason})
	}

	return message.NewResponse(out), nil
}

// runSpec returns a task's run spec so that the client can run it locally.
func runSpec(c *request.Call) (any, error) {
	k, _, err := wire.ParseKey(c.Raw("key"))
	if err != nil {
		return nil, fmt.Errorf("operation get_runspec: field key: %w", err)
	}

	var spec wire.Opaque
	var known bool
	if err := c.Read(func(l *loop.Loop) { spec, known = l.Machine().RunSpec(k) }); err != nil {
		return nil, err
	}
	if !known {
		return nil, message.PythonError("KeyError", "unknown task %s; keep a reference to its future while inspecting it", k)
	}
	if spec.Ref == nil || c.Conn.ByReference() {
		return sharedspec.Expand(spec), nil
	}

	if call, ok := spec.Ref.(interface{ Encode() (wire.Opaque, error) }); ok {
		return call.Encode()
	}
	return nil, fmt.Errorf("run spec of type %T cannot be serialized", spec.Ref)
}

// errorCause returns the key of the task whose failure caused the given keys to fail.
func errorCause(c *request.Call, keys []wire.Key) (any, error) {
	blame, err := request.Query(c, func(l *loop.Loop) wire.Key { return l.Machine().Blame(keys) })
	if err != nil || blame == "" {
		return nil, err
	}
	return message.NewResponse(blame), nil
}

func story(c *request.Call) (any, error) {
	keys, err := c.Keys("keys_or_stimuli")
	if err != nil {
		return nil, err
	}
	story, err := request.Query(c, func(l *loop.Loop) []state.Transition { return l.Machine().Story(keys...) })
	return message.NewResponse(loop.StoryRows(story)), err
}

// retry reruns tasks. The response lists only the keys that are not done, because Dask
// clients wait for a new result for every key in it.
func retry(c *request.Call, keys []wire.Key) (any, error) {
	// gdask.Client names no client, because it sends report-key after the response.
	client := c.Text("client")
	mayMissOutcomes := c.FromDask() && client != ""

	err := c.Commit(func(l *loop.Loop) {
		l.Apply(state.RetryKeys{Keys: keys})
		keys = slices.DeleteFunc(keys, func(k wire.Key) bool {
			now, known := l.Machine().State(k)
			return !known || now == state.Memory || now == state.Erred
		})
		if mayMissOutcomes {
			l.Session().AfterSync(func() { resendOutcomes(l, client, keys) })
		}
	})
	return message.NewResponse(keys), err
}

// resendOutcomes repeats the outcomes of retried tasks. The response to retry and the outcomes
// use different connections, and a Dask client discards an outcome that it reads first.
// It does not acknowledge the response, so the second attempt is for a busy client.
func resendOutcomes(l *loop.Loop, client string, keys []wire.Key) {
	report := func() {
		for _, k := range keys {
			if _, known := l.Machine().State(k); known {
				l.Apply(state.ReportKey{Client: client, Key: k})
			}
		}
	}
	for _, delay := range []time.Duration{500 * time.Millisecond, 15 * time.Second} {
		time.AfterFunc(delay, func() { l.Post(report) }) // does nothing once the loop is closed
	}
}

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
