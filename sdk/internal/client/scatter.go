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
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/route"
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
	for i := range items {
		keys[i] = items[i].Key
	}

	// The futures exist from the start, so that no release of an earlier one can follow the registration.
	futures := c.unsubmittedFutures(keys)
	err := c.distribute(ctx, items, keys, workers, copies)
	if err == nil {
		err = c.adopt(ctx, futures, keys)
	}
	if err != nil {
		ReleaseAll(futures)
		return nil, err
	}
	return futures, nil
}

// unsubmittedFutures returns futures that ignore all reports, such as the losses of a failed attempt, until adopt.
func (c *Client) unsubmittedFutures(keys []wire.Key) []Future {
	c.mu.Lock()
	defer c.mu.Unlock()

	futures := make([]Future, len(keys))
	states := make(map[wire.Key]*keyState, len(keys)) // equal values have the same key
	for i, k := range keys {
		if s := states[k]; s != nil {
			s.futures++
		} else {
			states[k] = c.newState(k, unsubmitted)
		}

		futures[i].c = c
		futures[i].state = states[k]
	}
	return futures
}

// adopt waits until the futures reflect the values that have just been registered.
func (c *Client) adopt(ctx context.Context, futures []Future, keys []wire.Key) error {
	c.mu.Lock()
	generation := c.sendGeneration()
	for i := range futures {
		futures[i].state.generation = generation
	}

	c.send(&wire.ClientDesiresKeys{Keys: keys, Client: c.id})
	if !c.link.isGDask { // Dask's scheduler does not report unknown keys unasked
		for _, k := range keys {
			c.send(&wire.ReportKey{Key: k})
		}
	}
	c.mu.Unlock()

	return c.awaitStream(ctx, reportsSoFar)
}

// callBeforeAdopt sends one of a scatter's requests. It leaves the wait for reports to adopt, since the futures
// ignore them until then.
func (c *Client) callBeforeAdopt(ctx context.Context, op string, fields ...any) (wire.Opaque, error) {
	r := operations[op]
	r.reports = false
	return c.call(ctx, r, op, fields)
}

// errValuesLost means that a worker no longer had values when the scheduler claimed them.
var errValuesLost = errors.New("client: scattered values were lost before their worker confirmed them; scatter them again")

// distribute stores and registers the items, and repeats that if they are lost meanwhile.
func (c *Client) distribute(ctx context.Context, items []Item, keys []wire.Key, workers []string, copies int) error {
	for losses := 0; ; {
		epoch := c.epoch()
		err := c.distributeOnce(ctx, items, keys, workers, copies)

		switch {
		case ctx.Err() != nil || c.Err() != nil:
			return err
		case c.epoch() != epoch:
			// A new scheduler makes workers drop the values that it does not know, and may be sent old releases again.
		case errors.Is(err, knownerrors.ErrWorkerDisconnected):
			// The scheduler will soon have the worker back, or stop listing it.
			if wait.Sleep(ctx, 100*time.Millisecond) != nil {
				return err
			}
		case errors.Is(err, errValuesLost) && losses < maxDrops:
			if dropBackoff.Wait(ctx, losses) != nil {
				return err
			}
			losses++
		default:
			return err
		}
	}
}

func (c *Client) distributeOnce(ctx context.Context, items []Item, keys []wire.Key, workers []string, copies int) error {
	// Earlier releases of the keys must also precede the values that go directly to workers.
	if err := c.awaitStream(ctx, wholeStream); err != nil {
		return err
	}

	targets, err := c.waitForTargets(ctx, workers)
	if err != nil {
		return err
	}

	var nbytes int64
	for i := range items {
		nbytes += items[i].Nbytes
	}

	replicas := min(max(copies, 1), len(targets))
	passOn := replicas > 1 && nbytes >= min(minPassedOn, maxRepeatedUpload/int64(replicas)) && c.keepsTypes(ctx, items)
	if passOn || (replicas > 1 && !c.routes.Direct(ctx, targets[0], items[0].Nbytes)) {
		replicas = 1 // the workers copy it from each other
	}

	targets, err = c.placeItems(ctx, items, c.assignWorkers(items, targets, replicas), targets)
	copies = min(copies, len(targets))
	if err != nil || copies <= 1 {
		return err
	}
	return c.passOn(ctx, keys, Replication{N: copies, Workers: targets})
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

// passOn has the workers make the missing copies, and the scheduler maintain their number.
func (c *Client) passOn(ctx context.Context, keys []wire.Key, r Replication) error {
	err := c.Replicate(ctx, keys, r)
	copies, partial := errors.AsType[*CopiesError](err)
	if partial && len(copies.Keys) == 0 { // all of the workers were draining, so the next attempt must choose again
		return fmt.Errorf("%w: %w", errValuesLost, err)
	}

	_, refused := errors.AsType[*wire.RemoteError](err) // perhaps because all of the workers have left
	if err != nil && !partial && !refused {
		return err
	}

	holders, lookupErr := c.WhoHas(ctx, keys)
	if _, blocked := errors.AsType[*wire.RemoteError](lookupErr); blocked {
		return err
	}
	if lookupErr != nil {
		return lookupErr
	}

	held := map[wire.Key]bool{}
	for _, h := range holders {
		held[h.Key] = len(h.Addresses) > 0
	}

	missing := slices.DeleteFunc(slices.Clone(keys), func(k wire.Key) bool { return held[k] })
	if len(missing) > 0 {
		return fmt.Errorf("%w: %w", errValuesLost, &CopiesError{Op: "replicate", Keys: missing})
	}

	// If all of the workers were drained meanwhile, the values are safe elsewhere, but the next attempt must name new ones.
	if refused {
		running, lookupErr := c.runningWorkers(ctx, r.Workers)
		if lookupErr == nil && len(running) == 0 {
			return fmt.Errorf("%w: %w", errValuesLost, err)
		}
	}
	return err
}

// epoch returns the epoch of the current or latest session.
func (c *Client) epoch() wire.Epoch {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link.epoch
}

// maxPlacements limits the workers that are tried for an item, since it may be what kills them.
const maxPlacements = 3

// placeItems sends the items to their workers and registers them with the scheduler. Those whose connection
// breaks are sent again, to the other targets if their worker is gone. It returns the targets that remain.
func (c *Client) placeItems(ctx context.Context, items []Item, holders map[string][]int, targets []string) ([]string, error) {
	placement := wire.NewPlacement()
	unsent := holders
	losses := 0
	for attempt := 0; ; attempt++ {
		failed, err := c.sendItems(ctx, items, unsent, placement)
		if err == nil {
			return targets, c.reportHolders(ctx, items, holders, placement)
		}
		if attempt == maxDrops || dropBackoff.Wait(ctx, attempt) != nil {
			return nil, err
		}

		running, lookupErr := c.runningWorkers(ctx, nil)
		isGone := func(address string) bool { return !slices.Contains(running, address) }
		gone := slices.DeleteFunc(slices.Clone(failed), func(address string) bool { return !isGone(address) })

		// A worker that was removed during the request may have registered again before the lookup.
		lostWorker := len(gone) > 0 || errors.Is(err, errWorkerGone)
		if lostWorker {
			losses++
		}

		targets = slices.DeleteFunc(slices.Clone(targets), isGone)
		isPermanent := !lostWorker && !isLost(err) && !isStalled(err)
		switch {
		case lookupErr != nil || losses == maxPlacements || isPermanent:
			return nil, err
		case len(targets) == 0:
			return nil, fmt.Errorf("%w: %w", errValuesLost, err) // others may have joined
		}

		unsent = reassignItems(holders, gone, targets)
		for _, address := range failed {
			if !isGone(address) {
				unsent[address] = holders[address]
			}
		}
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
func (c *Client) sendItems(
	ctx context.Context, items []Item, holders map[string][]int, placement int64,
) (failed []string, err error) {
	results := map[string]chan error{}
	for address, indexes := range holders {
		errs := make(chan error, 1)
		results[address] = errs

		go func() { // awaited below
			m := &wire.UpdateData{Data: make(wire.DataMap, len(indexes)), Placement: placement}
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
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	watch := time.AfterFunc(c.settings.FetchCheckInterval, func() { c.watchWorker(ctx, cancel, address) })
	defer watch.Stop()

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
	_, err = c.callBeforeAdopt(ctx, "scatter", "data", data, "workers", []string{address}, "client", c.id)

	// The scheduler may block the operation, or accept smaller messages than workers do.
	if err != nil && c.routes.Direct(ctx, address, route.Patient) {
		return c.routes.Watch(ctx, address, direct)
	}
	return err
}

// watchWorker cancels a request when its worker has left the cluster. A dial would otherwise continue
// until the caller's deadline.
func (c *Client) watchWorker(ctx context.Context, cancel context.CancelCauseFunc, address string) {
	for {
		v, err := c.callForValue(ctx, "ncores", "workers", []string{address})
		if workers, _ := v.(map[string]any); err == nil && workers[address] == nil {
			cancel(errWorkerGone)
			return
		}

		if wait.Sleep(ctx, c.settings.FetchCheckInterval) != nil {
			return
		}
	}
}

// reportHolders reports to the scheduler which workers hold each item.
func (c *Client) reportHolders(ctx context.Context, items []Item, holders map[string][]int, placement int64) error {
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

	fields := []any{"who_has", whoHas, "nbytes", sizes, "client", c.id}
	if c.latest().repeatsGenerations { // Dask's scheduler rejects unknown fields
		fields = append(fields, "gdask_placement", placement)
	}

	reply, err := c.callBeforeAdopt(ctx, "update_data", fields...)
	if status, _ := reply.Field("status"); err == nil && status.Text() == "partial-fail" {
		return errValuesLost
	}
	return err
}
