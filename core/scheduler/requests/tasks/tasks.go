// Package tasks handles requests about tasks: what they are doing, why they are not
// running, and how they completed.
package tasks

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/sharedspec"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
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
	"interrupt":        request.WithKeys(interrupt),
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

		// Tuple keys and long keys may be given as they are displayed.
		resolved := k
		if text, _ := k.Str(); strings.HasPrefix(text, "(") || textutil.IsShortenedName(text) {
			var err error
			if resolved, err = c.Loop.FindKey(c.Ctx, text); err != nil {
				return nil, fmt.Errorf("explain %v: %w", k, err)
			}
		}

		reason, err := request.Query(c, func(l *loop.Loop) []string {
			return append(l.Session().Explain(resolved), warningsAbout(l, resolved)...)
		})
		if err != nil {
			return nil, fmt.Errorf("explain %v: %w", k, err)
		}
		out = append(out, message.KeyEntry{k, reason})
	}

	return message.NewResponse(out), nil
}

// functionWarning matches the warnings that Go workers give about a function, and captures its name.
var functionWarning = lazyregexp.New(`^gdask: warning: function "([^"]+)" `)

// warningsAbout returns the recent warnings about the function that a task or prefix belongs to.
func warningsAbout(l *loop.Loop, k wire.Key) (warnings []string) {
	const topic = "warn"
	for _, e := range l.Topics().Events(topic)[topic] {
		text := message.Text(e.Message)
		match := functionWarning().FindStringSubmatch(text)
		if match == nil || !isNamed(k, map[string]bool{match[1]: true}) {
			continue
		}

		if line := strings.TrimPrefix(text, "gdask: "); !slices.Contains(warnings, line) {
			warnings = append(warnings, line)
		}
	}
	return warnings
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

	spec = sharedspec.Expand(spec)
	if spec.Ref == nil || c.Conn.ByReference() {
		return spec, nil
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
