package gdask

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// A StoryRow is one event in a task's history.
type StoryRow struct {
	// Where is "scheduler" or a worker's address. Each records times with its own clock.
	Where string
	Key   string

	// From and To are task states, using Dask's names. Python workers also report events
	// that are not state transitions; those set Event instead.
	From, To, Event string
	Stimulus        string // ID of the stimulus that caused the event
	Time            time.Time
}

// String formats the row, for example:
//
//	15:04:05.000 scheduler add-5c…: waiting > processing (update-graph)
func (r StoryRow) String() string {
	what := r.From + " > " + r.To
	if r.Event != "" {
		what = r.Event
	}
	return fmt.Sprintf("%s %s %s: %s (%s)", r.Time.Format("15:04:05.000"), r.Where, r.Key, what, r.Stimulus)
}

// Story returns the events that the scheduler and workers have recorded for the given
// tasks, in chronological order. Each argument is a future, a key or a stimulus ID.
// Unresponsive workers are omitted.
func (a Admin) Story(ctx context.Context, tasks ...any) ([]StoryRow, error) {
	keys, err := parseKeys("Story", tasks)
	if err != nil {
		return nil, err
	}
	if len(keys) == 0 {
		return nil, errors.New("gdask: Story requires at least one task or stimulus ID")
	}

	request := []any{"keys_or_stimuli", keys}
	reply, err := a.c.client.Call(ctx, "get_story", request...)
	if err != nil {
		return nil, err
	}

	rows := storyRows("scheduler", reply.Raw)
	err = a.c.callWorkers(ctx, "get_story", request, func(worker string, reply []byte) {
		rows = append(rows, storyRows(worker, reply)...)
	})

	slices.SortStableFunc(rows, func(a, b StoryRow) int { return a.Time.Compare(b.Time) })
	return rows, err
}

// storyRows decodes story rows. Transitions have six columns on the scheduler and seven
// on a worker; Python workers also report rows of other shapes.
func storyRows(where string, raw []byte) (rows []StoryRow) {
	for _, item := range items(raw) {
		columns := items(item)
		if len(columns) < 3 {
			continue
		}

		r := StoryRow{Where: where, Time: timeOf(columns[len(columns)-1]), Stimulus: textOf(columns[len(columns)-2])}
		if k, _, err := wire.ParseKey(columns[0]); err == nil { // some rows have no key
			r.Key = k.String()
		}

		switch len(columns) {
		case 6:
			r.From = textOf(columns[1])
			r.To = textOf(columns[2])
		case 7:
			r.From = textOf(columns[1])
			r.To = textOf(columns[3])
		default:
			r.Event = textOf(columns[1])
		}

		rows = append(rows, r)
	}

	return rows
}

// CallStack holds the current stack traces of a running task.
type CallStack struct {
	Key    string
	Worker string // worker address

	// Stack holds the stack traces of the task's goroutines, starting with its main
	// goroutine. For a Python worker, it holds the frames of the task's thread, innermost
	// last.
	Stack []string
}

// CallStack returns stack traces for the given tasks and the tasks they are waiting for,
// if they are running. Each argument is a future or a key. With no arguments, it covers
// all running tasks.
func (a Admin) CallStack(ctx context.Context, tasks ...any) ([]CallStack, error) {
	keys, err := parseKeys("CallStack", tasks)
	if err != nil {
		return nil, err
	}

	var stacks []CallStack
	var decodeErr error
	err = a.c.callForMap(ctx, "call_stack", optionalField("keys", keys), func(worker wire.Key, raw []byte) {
		err := eachEntry(raw, func(k wire.Key, lines []byte) {
			stacks = append(stacks, CallStack{Key: k.String(), Worker: worker.String(), Stack: textsOf(lines)})
		})
		decodeErr = errors.Join(decodeErr, err)
	})
	return stacks, errors.Join(err, decodeErr)
}

// Explain returns, for each task key, a human-readable explanation of why the task is not
// running or what happened to it. It accepts up to 100 futures or keys.
func (a Admin) Explain(ctx context.Context, tasks ...any) (map[string][]string, error) {
	keys, err := parseKeys("Explain", tasks)
	if err != nil {
		return nil, err
	}

	explanations := make(map[string][]string, len(keys))
	err = a.c.callForMap(ctx, "explain", []any{"keys", keys}, func(k wire.Key, lines []byte) {
		explanations[k.String()] = textsOf(lines)
	})
	return explanations, err
}

// parseKeys converts the arguments of the named method, which are futures or keys, to keys.
func parseKeys(method string, tasks []any) (keys []wire.Key, err error) {
	for _, t := range tasks {
		switch t := t.(type) {
		case AnyFuture:
			keys = append(keys, t.TaskKey())
		case string:
			keys = append(keys, wire.StrKey(t))
		case wire.Key:
			keys = append(keys, t)
		default:
			return nil, fmt.Errorf("gdask: invalid %s argument of type %T: must be a future or a string key", method, t)
		}
	}
	return keys, nil
}
