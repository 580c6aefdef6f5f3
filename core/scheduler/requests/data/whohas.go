package data

import (
	"maps"
	"slices"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

var whoHasHandlers = request.Handlers{
	"who_has":         request.WithKeys(whoHas),
	"has_what":        hasWhat,
	"nbytes":          request.WithKeys(nbytes),
	"update_data":     updateData,
	"add_keys":        request.WithKeys(addKeys),
	"missing_workers": missingWorkers,
}

func whoHas(c *request.Call, keys []wire.Key) (_ any, err error) {
	if !c.Has("keys") {
		keys, err = request.Query(c, func(l *loop.Loop) []wire.Key { return l.Machine().UnsortedKeys() })
		if err != nil {
			return nil, err
		}
		slices.Sort(keys)
	}

	if err := c.Loop.AwaitRecovered(c.Ctx, keys); err != nil {
		return nil, err
	}

	response := wire.KeyAddresses{}
	err = c.ReadChunks(keys, func(l *loop.Loop, chunk []wire.Key) {
		response = append(response, l.Machine().WhoHas(chunk)...)
	})
	return &response, err
}

// hasWhat returns the keys held by each worker. The list is empty for an unknown worker.
func hasWhat(c *request.Call) (any, error) {
	names, err := c.WorkerNames()
	if err != nil {
		return nil, err
	}

	out := message.OrderedMap{}
	err = c.Read(func(l *loop.Loop) {
		for _, w := range l.Session().FindWorkers(names) {
			out = append(out, message.Entry{w.Address, l.Machine().HasWhat(w.Address)})
		}

		for _, n := range names {
			if len(l.Session().FindWorkers([]string{n})) == 0 {
				out = append(out, message.Entry{n, []wire.Key{}})
			}
		}
	})
	return message.NewResponse(out), err
}

// nbytes returns the size of each key, or the total per task prefix.
func nbytes(c *request.Call, keys []wire.Key) (_ any, err error) {
	if !c.Has("keys") {
		keys = nil // all keys
	}

	summary := c.Bool("summary", true)
	var sizes wire.KeySizes
	sums := map[string]int64{}
	err = c.Read(func(l *loop.Loop) {
		sizes = l.Machine().NBytes(keys)
		for i := range sizes {
			if summary {
				t, _ := l.Machine().Task(sizes[i].Key)
				sums[t.Prefix] += sizes[i].Nbytes
			}
		}
	})
	if err != nil || !summary {
		return &sizes, err
	}

	out := message.OrderedMap{}
	for _, p := range slices.Sorted(maps.Keys(sums)) {
		out = append(out, message.Entry{p, sums[p]})
	}
	return message.NewResponse(out), nil
}

// addKeys handles a worker's report that it has fetched replicas.
func addKeys(c *request.Call, keys []wire.Key) (any, error) {
	m := &wire.AddKeys{Keys: keys, StimulusID: c.Text("stimulus_id")}
	return "OK", c.Apply(state.AddKeys{Worker: c.Text("worker"), AddKeys: m})
}

// missingWorkers is a no-op. Older Dask clients call it while gathering.
func missingWorkers(c *request.Call) (any, error) { return nil, nil }

func updateData(c *request.Call) (any, error) {
	e, err := loop.ReadUpdateData(&c.Fields, "")
	if err != nil {
		return nil, err
	}

	result, err := register(c, func() state.UpdateData { return e })
	if err != nil || result.Status == state.OperationOK {
		return nil, err
	}
	return partialFailReply(result), nil // gdask's clients send those values again; Dask's ignore the response
}
