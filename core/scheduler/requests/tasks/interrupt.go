package tasks

import (
	"fmt"
	"slices"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// callKey matches the keys that sdk/gdask generates, and captures the name under which the function was defined. The
// alternatives are a task of a stream or join, an impure call and a pure call. A prefix is no substitute, since it may end at a hyphen.
var callKey = lazyregexp.New(`^(.+?)(?:\.(?:chunk|join-rows)-0[a-z2-7]{25}|-0[a-z2-7]{25}(?:-\d+)?|-[0-9a-f]{32})$`)

// isNamed reports whether a task is named by its key, displayed key, prefix or function.
func isNamed(k wire.Key, named map[string]bool) bool {
	call := callKey().FindStringSubmatch(k.Name())
	return named[k.String()] || named[k.Short()] || named[k.Prefix()] || (call != nil && named[call[1]])
}

// interrupt stops the named tasks, and responds with their keys. With the field "cancelled", it stops only
// abandoned runs, by default all.
func interrupt(c *request.Call, names []wire.Key) (any, error) {
	onlyAbandoned := c.Bool("cancelled", false)
	keys, err := request.Query(c, func(l *loop.Loop) []wire.Key { return l.Machine().Interruptible(onlyAbandoned) })
	if err != nil {
		return nil, err
	}

	named := map[string]bool{}
	for _, name := range names {
		named[name.String()] = true
	}
	if len(names) > 0 || !onlyAbandoned { // off the loop, since there may be a million keys
		keys = slices.DeleteFunc(keys, func(k wire.Key) bool { return !isNamed(k, named) })
	}

	slices.Sort(keys)
	keys = slices.Compact(keys)
	if len(keys) > 0 {
		c.RecordChange(status.Cancelled, fmt.Sprintf("interrupted %s (e.g. %s)", units.Count(len(keys), "task"), keys[0].Prefix()))
		err = c.Commit(func(l *loop.Loop) { l.Apply(state.InterruptTasks{Keys: keys, OnlyAbandoned: onlyAbandoned}) })
	}

	stopped := message.KeyMap{}
	for _, k := range keys {
		stopped = append(stopped, message.KeyEntry{k, true})
	}
	return message.NewResponse(stopped), err
}
