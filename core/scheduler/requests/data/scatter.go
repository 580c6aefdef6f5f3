package data

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// scatterTimeout is how long scatter waits for a running worker by default.
const scatterTimeout = 30 * time.Second

func scatterHandlers() request.Handlers {
	var scattered atomic.Uint32 // number of values scattered so far
	return request.Handlers{
		"scatter": func(c *request.Call) (any, error) { return scatter(c, &scattered) },
	}
}

// scatter distributes a client's values among the workers and registers them as results.
func scatter(c *request.Call, scattered *atomic.Uint32) (any, error) {
	values, err := readDataMap(c.Opaque("data"))
	if err != nil {
		return nil, fmt.Errorf("operation scatter: field data: %w", err)
	}

	defer c.CancelOnDisconnect()()

	keys := make([]wire.Key, len(values))
	for i := range values {
		keys[i] = values[i].Key
	}

	first := nextWorker(scattered, len(values))
	for attempt := 1; ; attempt++ {
		workers, err := scatterTargets(c)
		if err != nil {
			return nil, err
		}

		shares := distribute(values, workers, first)
		err = sendShares(c, shares)
		if err == nil {
			err = registerScattered(c, shares)
		}
		if err == nil {
			err = copyScattered(c, keys, workers)
			if !c.Bool("broadcast", false) || allInMemory(c, keys) || !mayResend(c, shares, attempt) {
				return message.NewResponse(keys), err
			}
			continue
		}

		undoScatter(c, shares)
		retry := mayResend(c, shares, attempt) || (attempt < maxScatterAttempts && anySwitched(c, shares))
		if !retry {
			return nil, err
		}
	}
}

// maxBroadcastAttempts limits the workers that are tried as the source of a broadcast, since the value may be what kills them.
const maxBroadcastAttempts = 3

// mayResend reports whether a broadcast has lost a worker that was to pass values on, and may try another.
func mayResend(c *request.Call, shares []scatterShare, attempt int) bool {
	isLost := func(s scatterShare) bool { return s.to.Ctx.Err() != nil }
	return c.Bool("broadcast", false) && attempt < maxBroadcastAttempts && slices.ContainsFunc(shares, isLost)
}

func allInMemory(c *request.Call, keys []wire.Key) bool {
	missing := false
	err := c.Loop.Do(c.Ctx, func() {
		missing = slices.ContainsFunc(keys, func(k wire.Key) bool {
			current, _ := c.Loop.Machine().State(k)
			return current != state.Memory
		})
	})
	return err != nil || !missing
}

// maxScatterAttempts limits how often values are sent again because a worker switched environments.
const maxScatterAttempts = 5

// anySwitched reports whether a recipient was replaced for another Python environment.
func anySwitched(c *request.Call, shares []scatterShare) bool {
	switched := false
	err := c.Loop.Do(c.Ctx, func() {
		switched = slices.ContainsFunc(shares, func(s scatterShare) bool { return c.Loop.Machine().HasSwitched(s.to.Address) })
	})
	return err == nil && switched
}

// scatterShare is the subset of values sent to one worker.
type scatterShare struct {
	to    request.Target
	data  wire.DataMap
	sizes wire.KeySizes
}

func distribute(values wire.DataMap, workers []request.Target, first int) []scatterShare {
	shares := make([]scatterShare, min(len(workers), len(values)))
	for i, v := range values {
		s := &shares[i%len(shares)]
		s.to = workers[(first+i)%len(workers)]
		s.data = append(s.data, v)
	}
	return shares
}

// readDataMap decodes a {key: value} map. Each value retains only its own frames.
func readDataMap(o wire.Opaque) (wire.DataMap, error) {
	n, b, err := msgp.ReadMapHeaderBytes(o.Raw)
	if err != nil {
		return nil, err
	}

	data := make(wire.DataMap, 0, min(int(n), len(b)))
	for range n {
		var k, v []byte
		if k, b, err = message.NextValue(b); err != nil {
			return nil, err
		}
		if v, b, err = message.NextValue(b); err != nil {
			return nil, err
		}

		value, err := message.Extract(wire.Opaque{Raw: v, Frames: o.Frames})
		if err != nil {
			return nil, err
		}

		key, _, err := wire.ParseKey(k)
		if err != nil {
			return nil, err
		}
		data = append(data, wire.DataItem{Key: key, Value: value})
	}

	return data, nil
}

// scatterTargets returns the requested workers that are running, waiting until there is
// at least one.
func scatterTargets(c *request.Call) ([]request.Target, error) {
	names, err := c.WorkerNames()
	if err != nil {
		return nil, err
	}

	if c.Bool("broadcast", false) || names != nil {
		if _, err := c.AwaitTargets(names, false); err != nil { // a worker that is given up needs no replica
			return nil, err
		}
	}

	timeout := c.Duration("timeout", scatterTimeout)
	ctx, cancel := context.WithTimeout(c.Ctx, timeout)
	defer cancel()

	for {
		var found []request.Target
		err := c.Loop.Do(ctx, func() {
			for _, w := range c.Loop.Session().ScatterTargets(names, c.FromDask()) {
				found = append(found, request.ToWorker(w))
			}
		})
		if err == nil && len(found) > 0 {
			return found, nil
		}

		if wait.Sleep(ctx, retryDelay) != nil {
			return nil, message.PythonError("TimeoutError", "No valid workers found within %v: scatter needs a running worker", timeout)
		}
	}
}

// sendShares sends all shares concurrently.
func sendShares(c *request.Call, shares []scatterShare) error {
	errs := make([]error, len(shares))
	var wg sync.WaitGroup
	for i := range shares {
		wg.Go(func() { errs[i] = sendShare(c, &shares[i]) })
	}
	wg.Wait()

	for i, err := range errs {
		if err != nil {
			return fmt.Errorf("scatter to %s: %w", shares[i].to.Address, err)
		}
	}
	return nil
}

func sendShare(c *request.Call, s *scatterShare) error {
	ctx, cancel := request.MergeCancel(c.Ctx, s.to.Ctx)
	defer cancel()

	var response wire.UpdateDataReply
	err := request.AwaitBusy(ctx, func() error {
		return c.Peers.Call(ctx, s.to.Address, &wire.UpdateData{Data: s.data}, &response)
	})

	s.sizes = response.Nbytes
	return err
}

// undoScatter tells workers to delete the values from a failed scatter.
func undoScatter(c *request.Call, shares []scatterShare) {
	l := c.Loop
	l.Post(func() {
		for i := range shares {
			w := l.Session().Worker(shares[i].to.Address) // the worker may have reconnected
			if w == nil {
				continue
			}

			m := &wire.FreeKeys{StimulusID: "scatter-failed"}
			for _, d := range shares[i].data {
				if _, known := l.Machine().State(d.Key); !known {
					m.Keys = append(m.Keys, d.Key)
				}
			}

			if len(m.Keys) > 0 {
				l.Session().SendToWorker(w, m)
			}
		}

		l.Session().Flush()
	})
}

// registerScattered registers the values with the state machine. It fails if a worker was
// lost in the meantime, because a worker that reconnects is told to delete any values the
// scheduler does not know.
func registerScattered(c *request.Call, shares []scatterShare) error {
	e := state.UpdateData{Client: c.Text("client")}
	for i := range shares {
		s := &shares[i]
		for _, d := range s.data {
			e.WhoHas = append(e.WhoHas, wire.KeyAddress{Key: d.Key, Addresses: []string{s.to.Address}})
		}
		e.Nbytes = append(e.Nbytes, s.sizes...)
	}

	var lost error
	err := c.Commit(func(l *loop.Loop) {
		for i := range shares {
			to := shares[i].to
			if to.Ctx.Err() != nil {
				lost = fmt.Errorf("scatter to %s: %w; scatter the values again", to.Address, context.Cause(to.Ctx))
				return
			}
			if l.Machine().IsSwitching(to.Address) {
				lost = fmt.Errorf("scatter to %s: it is switching to another Python environment; scatter the values again", to.Address)
				return
			}
		}
		l.Apply(e)
	})
	return errors.Join(err, lost)
}

// copyScattered replicates the values to all workers, or to the number given in the
// broadcast field.
func copyScattered(c *request.Call, keys []wire.Key, workers []request.Target) error {
	n := int(c.Float("broadcast", 0))
	if c.Bool("broadcast", false) && n == 0 {
		n = len(workers)
	}
	if n <= 1 {
		return nil
	}

	names := make([]string, len(workers))
	for i := range workers {
		names[i] = workers[i].Address
	}
	return copyTo(c, keys, names, min(n, len(names)))
}

// nextWorker returns the first worker for the next n values, so that single-value
// scatters are distributed round-robin.
func nextWorker(scattered *atomic.Uint32, n int) int {
	return int((scattered.Add(uint32(n)) - uint32(n)) & (1<<30 - 1))
}
