package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/route"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// An Item is a value to scatter.
type Item struct {
	Key      wire.Key
	Value    wire.Opaque
	Nbytes   int64
	Typename string
}

// AllWorkers is a replica count that means one on every worker.
const AllWorkers = math.MaxInt

// Scatter sends each item to the given number of workers, registers it with the
// scheduler, which maintains that number of replicas, and returns the futures. If workers
// is nil, all running workers are eligible. If none is running, Scatter waits for one.
func (c *Client) Scatter(ctx context.Context, items []Item, workers []string, copies int) ([]Future, error) {
	if len(items) == 0 {
		return nil, nil
	}
	if err := c.Err(); err != nil {
		return nil, err
	}

	keys := make([]wire.Key, len(items))
	var nbytes int64
	for i := range items {
		keys[i] = items[i].Key
		nbytes += items[i].Nbytes
	}

	var targets []string
	var passOn bool
	for losses := 0; ; {
		var err error
		targets, err = c.waitForTargets(ctx, workers)
		epoch := c.epoch()

		if err == nil {
			replicas := min(max(copies, 1), len(targets))
			passOn = replicas > 1 && nbytes >= min(minPassedOn, maxRepeatedUpload/int64(replicas)) && c.keepsTypes(ctx, items)
			if passOn || (replicas > 1 && !c.routes.Direct(ctx, targets[0], items[0].Nbytes)) {
				replicas = 1 // the workers copy it from each other
			}

			holders := c.assignWorkers(items, targets, replicas)
			targets, err = c.placeItems(ctx, items, holders, targets)
		}

		if err == nil && passOn {
			var lost bool
			lost, err = c.passOn(ctx, keys, Replication{N: min(copies, len(targets)), Workers: targets})
			if lost && losses < maxPlacements-1 {
				losses++
				continue
			}
		}

		// The scheduler will soon have a disconnected worker back, or stop listing it.
		if errors.Is(err, knownerrors.ErrWorkerDisconnected) && wait.Sleep(ctx, 100*time.Millisecond) == nil {
			continue
		}
		if err != nil {
			c.releaseUnconfirmed(keys)
			return nil, err
		}

		// A new scheduler makes workers drop the values that it does not know, so they must be sent again.
		if c.epoch() == epoch {
			break
		}
	}

	copies = min(max(copies, 1), len(targets))
	futures := c.FuturesOf(keys)
	if copies == 1 || passOn {
		return futures, nil
	}

	if err := c.Replicate(ctx, keys, Replication{N: copies, Workers: targets}); err != nil {
		for i := range futures {
			futures[i].Release()
		}
		return nil, err
	}

	return futures, nil
}

// Workers pass values on to each other if they have minPassedOn bytes, or all copies together have maxRepeatedUpload.
// Otherwise it is faster for the client to send every copy.
const (
	minPassedOn       = 256 << 10
	maxRepeatedUpload = 1 << 20
)

// keepsTypes reports whether the items are unchanged by passing through any worker. Dask's workers drop the
// notes that record Go types.
func (c *Client) keepsTypes(ctx context.Context, items []Item) bool {
	hasNotes := func(item Item) bool { return len(item.Value.WithoutNotes().Raw) != len(item.Value.Raw) }
	if !slices.ContainsFunc(items, hasNotes) {
		return true
	}

	running, err := c.runningWorkers(ctx, nil)
	if err != nil {
		return false
	}

	field, err := c.Call(ctx, "runtimes")
	if err != nil {
		return false
	}
	for _, name := range []string{"runtimes", "go", "workers"} {
		field, _ = field.Field(name)
	}

	goWorkers, _, err := msgp.ReadIntBytes(field.Raw)
	return err == nil && goWorkers >= len(running)
}

// passOn has the workers copy values that were uploaded once. It reports whether a value was lost before that was done.
func (c *Client) passOn(ctx context.Context, keys []wire.Key, r Replication) (lost bool, err error) {
	err = c.Replicate(ctx, keys, r)
	if _, partial := errors.AsType[*CopiesError](err); err != nil && !partial {
		return false, err
	}

	holders, lookupErr := c.WhoHas(ctx, keys)
	if _, blocked := errors.AsType[*wire.RemoteError](lookupErr); blocked {
		return false, err
	}
	if lookupErr != nil {
		return false, lookupErr
	}

	held := map[wire.Key]bool{}
	for _, h := range holders {
		held[h.Key] = len(h.Addresses) > 0
	}

	missing := slices.DeleteFunc(slices.Clone(keys), func(k wire.Key) bool { return held[k] })
	if len(missing) > 0 {
		return true, &CopiesError{Op: "replicate", Keys: missing}
	}
	return false, err
}

// epoch returns the epoch of the current or latest session.
func (c *Client) epoch() wire.Epoch {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link.epoch
}

// maxPlacements limits the workers that are tried for an item, since it may be what kills them.
const maxPlacements = 3

// placeItems sends the items to their workers and registers them with the scheduler. The items of a
// lost worker go to the other targets. It returns the targets that remain.
func (c *Client) placeItems(ctx context.Context, items []Item, holders map[string][]int, targets []string) ([]string, error) {
	unsent := holders
	for attempt := 1; ; attempt++ {
		failed, err := c.sendItems(ctx, items, unsent)
		if err == nil {
			return targets, c.reportHolders(ctx, items, holders)
		}
		if attempt == maxPlacements || len(failed) == len(targets) {
			return nil, err
		}

		targets, _ = c.runningWorkers(ctx, targets) // err says more than a second failure
		isRunning := func(address string) bool { return slices.Contains(targets, address) }
		if len(targets) == 0 || slices.ContainsFunc(failed, isRunning) {
			return nil, err
		}
		unsent = reassignItems(holders, failed, targets)
	}
}

// reassignItems removes the lost workers from holders, and spreads the items that only they had over
// targets. It returns these new assignments.
func reassignItems(holders map[string][]int, lost, targets []string) map[string][]int {
	orphans := map[int]bool{}
	for _, address := range lost {
		for _, i := range holders[address] {
			orphans[i] = true
		}
		delete(holders, address)
	}

	for _, indexes := range holders {
		for _, i := range indexes {
			delete(orphans, i)
		}
	}

	added := map[string][]int{}
	for n, i := range slices.Sorted(maps.Keys(orphans)) {
		address := targets[n%len(targets)]
		holders[address] = append(holders[address], i)
		added[address] = append(added[address], i)
	}
	return added
}

// releaseUnconfirmed releases keys that the scheduler may have registered for this client
// even though its response never arrived.
func (c *Client) releaseUnconfirmed(keys []wire.Key) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, k := range keys {
		if c.keys.table.Get(k) == nil {
			c.keys.released = append(c.keys.released, k)
		}
	}
	c.flushReleases()
}

// waitForTargets waits until at least one of the wanted workers is running, and returns
// the sorted addresses of those that are.
func (c *Client) waitForTargets(ctx context.Context, wanted []string) ([]string, error) {
	for {
		targets, err := c.runningWorkers(ctx, wanted)
		if err != nil || len(targets) > 0 {
			return targets, err
		}

		if err := wait.Sleep(ctx, 100*time.Millisecond); err != nil {
			return nil, fmt.Errorf("client: no worker to scatter to: %w", context.Cause(ctx))
		}
	}
}

func (c *Client) runningWorkers(ctx context.Context, wanted []string) ([]string, error) {
	v, err := c.callForValue(ctx, "ncores_running")
	running, _ := v.(map[string]any)
	targets := slices.Sorted(maps.Keys(running))
	if wanted != nil {
		targets = slices.DeleteFunc(targets, func(a string) bool { return !slices.Contains(wanted, a) })
	}
	return targets, err
}

// assignWorkers returns a map from each worker's address to the indexes of the items that
// it should receive.
func (c *Client) assignWorkers(items []Item, targets []string, copies int) map[string][]int {
	c.mu.Lock()
	next := c.keys.scattered
	c.keys.scattered += len(items)
	c.mu.Unlock()

	holders := map[string][]int{}
	for i := range items {
		for n := range copies {
			address := targets[(next+i+n)%len(targets)]
			holders[address] = append(holders[address], i)
		}
	}
	return holders
}

// sendItems sends the items to their workers concurrently, and returns the workers for which that failed.
func (c *Client) sendItems(ctx context.Context, items []Item, holders map[string][]int) (failed []string, err error) {
	results := map[string]chan error{}
	for address, indexes := range holders {
		errs := make(chan error, 1)
		results[address] = errs

		go func() { // awaited below
			m := &wire.UpdateData{Data: make(wire.DataMap, len(indexes))}
			var nbytes int64
			for i, j := range indexes {
				nbytes += items[j].Nbytes
				m.Data[i] = wire.DataItem{Key: items[j].Key, Value: items[j].Value}
			}

			err := c.sendToWorker(ctx, address, m, nbytes)
			if err != nil {
				err = fmt.Errorf("client: scatter to %s: %w", address, err)
			}
			errs <- err
		}()
	}

	var all []error
	for address, errs := range results {
		err := <-errs
		if err != nil {
			failed = append(failed, address)
			all = append(all, err)
		}
	}
	return failed, errors.Join(all...)
}

// sendToWorker stores values on a worker, using the route that works.
func (c *Client) sendToWorker(ctx context.Context, address string, m *wire.UpdateData, nbytes int64) error {
	direct := func(ctx context.Context) error { return c.pool.Call(ctx, address, m, nil) }
	if c.routes.Direct(ctx, address, nbytes) {
		err := c.routes.Watch(ctx, address, direct)
		if !errors.Is(err, route.ErrBroken) {
			return err
		}
	}

	body, err := wire.BodyOpaque(m)
	if err != nil {
		return err
	}

	data, _ := body.Field("data")
	_, err = c.Call(ctx, "scatter", "data", data, "workers", []string{address}, "client", c.id)

	// The scheduler may block the operation, or accept smaller messages than workers do.
	if err != nil && c.routes.Direct(ctx, address, route.Patient) {
		return c.routes.Watch(ctx, address, direct)
	}
	return err
}

// reportHolders reports to the scheduler which workers hold each item.
func (c *Client) reportHolders(ctx context.Context, items []Item, holders map[string][]int) error {
	whoHas := make(wire.KeyAddresses, len(items))
	sizes := make(wire.KeySizes, len(items))
	for i, item := range items {
		whoHas[i].Key = item.Key
		sizes[i] = wire.KeySize{Key: item.Key, Nbytes: item.Nbytes}
	}

	for address, indexes := range holders {
		for _, i := range indexes {
			whoHas[i].Addresses = append(whoHas[i].Addresses, address)
		}
	}

	_, err := c.Call(ctx, "update_data", "who_has", whoHas, "nbytes", sizes, "client", c.id)
	return err
}
