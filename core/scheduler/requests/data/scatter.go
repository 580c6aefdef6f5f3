package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/retry"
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
	losses := 0
	for attempt := 0; ; attempt++ {
		workers, err := scatterTargets(c)
		if err != nil {
			return nil, err
		}

		shares := distribute(values, workers, first)
		mayRepeat, err := place(c, shares)
		if err == nil {
			err = copyScattered(c, keys, workers)
			if !c.Bool("broadcast", false) || allInMemory(c, keys) {
				return message.NewResponse(keys), err
			}
			mayRepeat = true
			err = cmp.Or(err, errors.New("scatter: values were lost with their worker before they were copied"))
		}

		if anyLost(c, shares) {
			losses++
		}
		if !mayRepeat || losses == maxScatterLosses || attempt == maxScatterRepeats || scatterBackoff.Wait(c.Ctx, attempt) != nil {
			return nil, err
		}
	}
}

const (
	maxScatterRepeats = 8
	maxScatterLosses  = 3 // of workers, since the values may be what kills them
)

// scatterBackoff is the delay before values are sent again.
var scatterBackoff = retry.Policy{Initial: 10 * time.Millisecond, Max: time.Second}

// place sends the shares to their workers and registers them. If that fails, it reports whether
// the reason was a worker or a connection rather than the values.
func place(c *request.Call, shares []scatterShare) (mayRepeat bool, err error) {
	placement := wire.NewPlacement()
	if err := sendShares(c, shares, placement); err != nil {
		abandon(c, shares, placement)
		_, refused := errors.AsType[*wire.RemoteError](err)
		return !refused || errors.Is(err, knownerrors.ErrWorkerDisconnected), err
	}

	e := state.UpdateData{Client: c.Text("client"), Placement: placement, Replace: c.Bool("gdask_replace", false)}
	for i := range shares {
		s := &shares[i]
		for _, d := range s.data {
			e.WhoHas = append(e.WhoHas, wire.KeyAddress{Key: d.Key, Addresses: []string{s.to.Address}})
		}
		e.Nbytes = append(e.Nbytes, s.sizes...)
	}

	var switching error
	result, err := register(c, func() state.UpdateData {
		switching = checkRecipients(c.Loop, shares)
		if switching != nil {
			return state.UpdateData{}
		}
		return e
	})

	switch {
	case err != nil:
		abandon(c, shares, placement)
	case switching != nil:
		abandon(c, shares, placement)
		return true, switching
	case result.Status != state.OperationOK:
		return true, fmt.Errorf("scatter: %s; scatter them again", result.Reason)
	}
	return false, err
}

// register reports scattered values to the state machine, and waits until their workers have confirmed them.
// It calls event on the loop.
func register(c *request.Call, event func() state.UpdateData) (state.OperationResult, error) {
	ctx, cancel := context.WithTimeoutCause(c.Ctx, copyTimeout,
		fmt.Errorf("scatter: the workers did not confirm the values within %v; see `gdask status`", copyTimeout))
	defer cancel()

	c.AwaitSync = true
	return c.Loop.RunOperation(ctx, func(id int64) state.Event {
		e := event()
		e.ID = id
		return e
	})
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

// anyLost reports whether a recipient has left, other than to switch to another Python environment.
func anyLost(c *request.Call, shares []scatterShare) bool {
	lost := false
	err := c.Loop.Do(c.Ctx, func() {
		lost = slices.ContainsFunc(shares, func(s scatterShare) bool {
			return s.to.Ctx.Err() != nil && !c.Loop.Machine().HasSwitched(s.to.Address)
		})
	})
	return err == nil && lost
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

	size := c.Opaque("data").Nbytes()
	timeout := c.Duration("timeout", scatterTimeout)
	var deadline clock.Time

	for {
		var found []request.Target
		var expired bool
		err := c.Loop.Do(c.Ctx, func() {
			// A replacement has its own timeouts, and its successor will take the values.
			now := c.Loop.Session().Clock().Now()
			if deadline.IsZero() || c.Loop.Machine().IsReplacingWorker() {
				deadline = now.Add(timeout)
			}
			expired = now.After(deadline)

			for _, w := range c.Loop.Session().ScatterTargets(names, c.FromDask(), size) {
				found = append(found, request.ToWorker(w))
			}
		})
		if err == nil && len(found) > 0 {
			return found, nil
		}

		if err != nil || expired || wait.Sleep(c.Ctx, retryDelay) != nil {
			return nil, message.PythonError("TimeoutError", "No valid workers found within %v: scatter needs a running worker", timeout)
		}
	}
}

// sendShares sends all shares concurrently.
func sendShares(c *request.Call, shares []scatterShare, placement int64) error {
	errs := make([]error, len(shares))
	var wg sync.WaitGroup
	for i := range shares {
		wg.Go(func() { errs[i] = sendShare(c, &shares[i], placement) })
	}
	wg.Wait()

	for i, err := range errs {
		if err != nil {
			return fmt.Errorf("scatter to %s: %w", shares[i].to.Address, err)
		}
	}
	return nil
}

func sendShare(c *request.Call, s *scatterShare, placement int64) error {
	ctx, cancel := request.MergeCancel(c.Ctx, s.to.Ctx)
	defer cancel()

	var response wire.UpdateDataReply
	err := request.AwaitBusy(ctx, func() error {
		return c.Peers.Call(ctx, s.to.Address, &wire.UpdateData{Data: s.data, Placement: placement}, &response)
	})

	s.sizes = response.Nbytes
	return err
}

// abandon tells workers to delete the values of a failed attempt.
func abandon(c *request.Call, shares []scatterShare, placement int64) {
	l := c.Loop
	l.Post(func() {
		for _, s := range shares {
			e := state.AbandonScatter{Worker: s.to.Address, Placement: placement}
			for _, d := range s.data {
				e.Keys = append(e.Keys, d.Key)
			}
			l.Apply(e)
		}
	})
}

// checkRecipients fails if a worker that has accepted values is about to lose them.
func checkRecipients(l *loop.Loop, shares []scatterShare) error {
	for _, s := range shares {
		if l.Machine().IsSwitching(s.to.Address) {
			return fmt.Errorf("scatter to %s: it is switching to another Python environment; scatter the values again", s.to.Address)
		}
	}
	return nil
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
