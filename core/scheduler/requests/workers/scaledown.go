package workers

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/wire"
)

var scaleDownHandlers = request.Handlers{
	"workers_to_close": workersToClose,
	"adaptive_target":  adaptiveTarget,
}

// workersToClose returns the workers that a cluster should close when it scales down.
func workersToClose(c *request.Call) (any, error) {
	addresses, err := chooseWorkersToClose(c)
	if err != nil {
		return nil, err
	}

	attribute := "address"
	if c.Has("attribute") {
		attribute = c.Text("attribute")
	}
	if !isAttribute(attribute) {
		return nil, message.PythonError("ValueError", "workers_to_close: invalid attribute %q: must be address, name, host or nanny",
			attribute)
	}

	out := []any{}
	err = c.Read(func(l *loop.Loop) {
		for _, w := range l.Session().FindWorkers(addresses) {
			out = append(out, workerAttribute(w, attribute))
		}
	})
	return message.NewResponse(out), err
}

// workerAttributes lists the attributes that callers can request or group by.
var workerAttributes = [...]string{"address", "name", "host", "nanny"}

func isAttribute(name string) bool { return slices.Contains(workerAttributes[:], name) }

// workerAttribute returns an attribute of the worker. Numeric names stay numeric, as
// cluster managers expect.
func workerAttribute(w *session.Worker, name string) any {
	switch name {
	case "name":
		if n := w.Registration.Name; !n.IsNil() {
			return &n
		}
		return w.Name
	case "host":
		return message.Host(w.Address)
	case "nanny":
		return w.Nanny
	}
	return w.Address
}

// chooseWorkersToClose returns the addresses of the workers that are cheapest to close.
// It picks n workers, or enough to leave target workers, or by default the idle ones.
func chooseWorkersToClose(c *request.Call) (addresses []string, err error) {
	want := state.ScaleDown{N: -1, Minimum: int(c.Float("minimum", 0)), MemoryRatio: c.Float("memory_ratio", 0)}
	if want.Valid, err = mayClose(c); err != nil {
		return nil, err
	}
	if want.Group, err = groupBy(c); err != nil {
		return nil, err
	}

	err = c.Read(func(l *loop.Loop) {
		if c.Has("n") {
			want.N = max(0, int(c.Float("n", 0)))
		} else if c.Has("target") {
			want.N = max(0, l.Session().NumWorkers()-int(c.Float("target", 0)))
		}
		addresses = append([]string{}, l.Machine().WorkersToClose(want)...) // nil would mean all workers
	})
	if err != nil {
		return nil, fmt.Errorf("operation %s: %w", c.Operation, err)
	}
	return addresses, nil
}

// CheapestToClose returns up to n of the named workers, sorted by the cost of closing
// them. The sort is stable.
func CheapestToClose(c *request.Call, names []string, n int) (cheapest []string, err error) {
	err = c.Read(func(l *loop.Loop) {
		workers := l.Session().FindWorkers(names)
		addresses := make([]string, len(workers))
		for i, w := range workers {
			addresses[i] = w.Address
		}

		for _, a := range l.Machine().WorkersToClose(state.ScaleDown{N: n, Valid: addresses, SmallestFirst: true}) {
			cheapest = append(cheapest, l.Session().Worker(a).Name)
		}
	})
	return cheapest, err
}

// mayClose returns the workers that the scheduler plugins allow to be closed, or nil if
// there are no plugins.
func mayClose(c *request.Call) ([]string, error) {
	if !c.Loop.Plugins().Registered.Load() {
		return nil, nil
	}

	all, err := c.WorkerAddresses()
	if err != nil {
		return nil, err
	}
	return append([]string{}, c.Loop.ApproveScaleDown(c.Ctx, all)...), nil
}

// groupBy returns the grouping function for the key field, which is either an attribute
// name or a pickled Python function.
func groupBy(c *request.Call) (func(state.WorkerInfo) string, error) {
	if !c.Has("key") {
		return nil, nil
	}

	name := attributeFromPickle(c.Opaque("key"))
	if name == "" {
		return groupByPython(c)
	}

	l := c.Loop
	return func(w state.WorkerInfo) string {
		p := l.Session().Worker(w.Address)
		if p == nil || name == "name" {
			return w.Name
		}
		text, _ := workerAttribute(p, name).(string)
		return text
	}, nil
}

// groupByPython evaluates the key function for each worker in the Python process.
func groupByPython(c *request.Call) (func(state.WorkerInfo) string, error) {
	// Every pickle starts with the byte 0x80.
	if text, isText := c.Opaque("key").AsString(); isText && !strings.HasPrefix(text, "\x80") {
		return nil, message.PythonError("ValueError", "%s: invalid key %q: must be \"host\", \"name\", \"address\", \"nanny\" "+
			"or a function that takes a worker", c.Operation, text)
	}

	p, err := c.Python(`group by "host", "name", "address" or "nanny"`)
	if err != nil {
		return nil, err
	}

	response, err := request.CallPython(c.Ctx, p, "group_workers", "key", c.Opaque("key"))
	if err != nil {
		return nil, err
	}

	groups, err := message.SplitMap(response)
	if err != nil {
		return nil, fmt.Errorf("decode worker groups: %w", err)
	}

	return func(w state.WorkerInfo) string {
		if group, ok := groups[w.Address]; ok {
			return string(group.Raw)
		}
		return w.Address // joined in the meantime
	}, nil
}

// attributeFromPickle returns the attribute named by a string or a pickled attrgetter, or
// "" if there is none.
func attributeFromPickle(o wire.Opaque) string {
	text := message.Text(o)
	if isAttribute(text) {
		return text
	}
	if getter := pickle.Inspect([]byte(text)); getter.Class == "operator.attrgetter" && isAttribute(getter.Text) {
		return getter.Text
	}
	return ""
}

// adaptiveTarget returns the number of workers needed for the current workload.
func adaptiveTarget(c *request.Call) (any, error) {
	duration := c.Duration("target_duration", state.DefaultTargetDuration)
	return request.Query(c, func(l *loop.Loop) any { return l.Machine().AdaptiveTarget(duration) })
}
