package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/route"
)

// Limits on the number of keys and total result size in one request to a worker.
const (
	maxFetchKeys  = 4096
	maxFetchBytes = 64 << 20
)

// Result waits for the future and fetches its result.
func (f *Future) Result(ctx context.Context) (wire.Opaque, error) {
	if o, ok, err := f.cached(); ok {
		return o, err
	}

	outcomes, err := f.c.Gather(ctx, []*Future{f}, false)
	if err != nil {
		return wire.Opaque{}, err
	}
	return outcomes[0].Value, markObserved(outcomes[0].Err)
}

// cached returns the result or error if the client already has it.
func (f *Future) cached() (_ wire.Opaque, known bool, _ error) {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()

	s := f.state
	s.received = s.received || s.status.done()
	switch {
	case s.status == Finished && s.value != nil:
		return *s.value, true, nil
	case s.status == Erred || s.status == Cancelled:
		return wire.Opaque{}, true, markObserved(s.err)
	}
	return wire.Opaque{}, false, nil
}

// An Outcome is the result or error of one future.
type Outcome struct {
	Value wire.Opaque
	Err   error
}

// gatherBackoff is the delay before looking for missing results again.
var gatherBackoff = retry.Policy{Initial: 5 * time.Millisecond, Max: time.Second}

// busyBackoff is the delay before fetching from a busy worker again.
var busyBackoff = retry.Policy{Initial: 10 * time.Millisecond, Max: time.Second, Jitter: 0.5}

// Gather waits for fs, which must belong to c, and fetches their results in order. If
// failFast is set, it returns the first future's error that it sees. Otherwise those
// errors are reported in the outcomes, and Gather fails only if ctx is done. If a worker
// is lost, Gather waits for its results to be recomputed.
func (c *Client) Gather(ctx context.Context, fs []*Future, failFast bool) ([]Outcome, error) {
	g := &gatherState{
		c:         c,
		futures:   fs,
		outcomes:  make([]Outcome, len(fs)),
		fetched:   make([]bool, len(fs)),
		remaining: make([]int, len(fs)),
	}
	for i := range fs {
		g.remaining[i] = i
	}

	for attempt := 0; ; attempt++ {
		if err := c.Wait(ctx, g.remainingFutures(), failFast); err != nil {
			return nil, err
		}

		batches, err := g.planFetches(failFast)
		if err != nil {
			return nil, err
		}
		g.fetchAll(ctx, batches)

		if len(g.remaining) == 0 {
			return g.ownOutcomes(), nil
		}
		if len(g.missing) == 0 {
			continue
		}

		if err := g.fetchViaScheduler(ctx); err != nil {
			return nil, err
		}
		if failFast && g.unreadable != nil {
			return nil, g.unreadable
		}
		if len(g.remaining) == 0 {
			return g.ownOutcomes(), nil
		}

		if err := gatherBackoff.Wait(ctx, attempt); err != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// gatherState holds the state of one call to Gather.
type gatherState struct {
	c         *Client
	futures   []*Future
	outcomes  []Outcome
	fetched   []bool // parallel to futures
	remaining []int  // indexes of futures that have no outcome yet

	mu         sync.Mutex
	missing    []int         // indexes of futures whose workers did not return the result
	refused    map[int]error // why a worker refused to send a result, by index
	unreadable error         // error for the last result that no worker could send
}

// ownOutcomes gives each value its own memory, since large slices are decoded in place
// and the program may modify them.
func (g *gatherState) ownOutcomes() []Outcome {
	seen := map[wire.Key]bool{}
	for i, f := range g.futures {
		value := &g.outcomes[i].Value
		if len(value.Frames) == 0 {
			continue
		}

		if seen[f.Key()] {
			*value = value.CloneFrames()
		} else {
			*value = value.Unshare()
		}
		seen[f.Key()] = true
	}
	return g.outcomes
}

func (g *gatherState) remainingFutures() []*Future {
	if len(g.remaining) == len(g.futures) {
		return g.futures
	}

	fs := make([]*Future, len(g.remaining))
	for i, j := range g.remaining {
		fs[i] = g.futures[j]
	}
	return fs
}

// fetchBatch describes a single request for data.
type fetchBatch struct {
	address string
	indexes []int // indexes into gathering.futures
	bytes   int64
}

// planFetches records the outcomes that the client already knows, and returns the
// requests needed to fetch the other finished results.
func (g *gatherState) planFetches(failFast bool) ([]*fetchBatch, error) {
	g.c.mu.Lock()
	defer g.c.mu.Unlock()

	var batches []*fetchBatch
	open := map[string]*fetchBatch{} // latest batch for each worker, which may have room
	remaining := g.remaining[:0]
	for _, i := range g.remaining {
		s := g.futures[i].state
		s.received = s.received || s.status.done()
		switch {
		case s.status == Erred || s.status == Cancelled:
			if failFast {
				return nil, markObserved(s.err)
			}
			g.outcomes[i].Err = s.err
			continue
		case s.status == Finished && s.value != nil:
			g.outcomes[i].Value = *s.value
			continue
		case s.status == Finished:
			batches = addToBatch(batches, open, s, i)
		}

		remaining = append(remaining, i)
	}

	g.remaining = remaining
	return batches, nil
}

func addToBatch(batches []*fetchBatch, open map[string]*fetchBatch, s *keyState, i int) []*fetchBatch {
	address := "" // fetch through the scheduler if no worker is known
	if len(s.workers) > 0 {
		address = s.workers[i%len(s.workers)]
	}

	b := open[address]
	if b == nil || len(b.indexes) >= maxFetchKeys || (b.bytes+s.nbytes > maxFetchBytes && b.bytes > 0) {
		b = &fetchBatch{address: address}
		open[address] = b
		batches = append(batches, b)
	}

	b.indexes = append(b.indexes, i)
	b.bytes += s.nbytes
	return batches
}

// fetchAll sends the requests, up to 16 concurrently.
func (g *gatherState) fetchAll(ctx context.Context, batches []*fetchBatch) {
	g.missing = nil

	if len(batches) == 1 {
		g.fetch(ctx, batches[0])
	} else {
		var wg sync.WaitGroup
		slots := make(chan struct{}, 16)
		for _, b := range batches {
			slots <- struct{}{}
			wg.Go(func() {
				g.fetch(ctx, b)
				<-slots
			})
		}
		wg.Wait()
	}

	g.remaining = slices.DeleteFunc(g.remaining, func(i int) bool { return g.fetched[i] })
}

func (g *gatherState) fetch(ctx context.Context, b *fetchBatch) {
	keys := make(wire.KeySet, len(b.indexes))
	for i, j := range b.indexes {
		keys[i] = g.futures[j].state.key
	}

	data, err := g.c.fetch(ctx, b.address, keys, b.bytes)
	if err != nil && ctx.Err() == nil {
		g.c.settings.Logger.Debug("failed to fetch results", "worker", b.address, "keys", len(keys), "error", err)
	}

	if refusal, ok := errors.AsType[*wire.RemoteError](err); ok && !errors.Is(err, knownerrors.ErrNotHandled) {
		// Retry individually to find the result that cannot be sent.
		if len(b.indexes) > 1 {
			for i := range b.indexes {
				g.fetch(ctx, &fetchBatch{address: b.address, indexes: b.indexes[i : i+1]})
			}
			return
		}
		g.refuse(b.indexes[0], refusal)
	}

	if errors.Is(err, errWorkerGone) {
		g.c.forgetWorker(b.address)
	}

	// Results usually arrive in the requested order, so the map is built only on demand.
	var byKey map[wire.Key]wire.Opaque
	var missing []int
	for i, j := range b.indexes {
		if i < len(data) && data[i].Key == keys[i] {
			g.outcomes[j] = Outcome{Value: data[i].Value}
			g.fetched[j] = true
			continue
		}

		if byKey == nil {
			byKey = valuesByKey(data)
		}

		if v, ok := byKey[keys[i]]; ok {
			g.outcomes[j] = Outcome{Value: v}
			g.fetched[j] = true
		} else {
			missing = append(missing, j)
		}
	}

	g.mu.Lock()
	g.missing = append(g.missing, missing...)
	g.mu.Unlock()
}

func (g *gatherState) refuse(index int, reason error) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.refused == nil {
		g.refused = map[int]error{}
	}
	g.refused[index] = reason
}

func valuesByKey(data wire.DataMap) map[wire.Key]wire.Opaque {
	m := make(map[wire.Key]wire.Opaque, len(data))
	for _, d := range data {
		m[d.Key] = d.Value
	}
	return m
}

// fetchViaScheduler asks the scheduler for the results that workers did not return. This
// also lets the scheduler discover lost results and recompute them, in which case their
// futures are no longer done.
func (g *gatherState) fetchViaScheduler(ctx context.Context) error {
	keys := make([]wire.Key, len(g.missing))
	versions := make([]uint32, len(g.missing))

	g.c.mu.Lock()
	for i, j := range g.missing {
		keys[i] = g.futures[j].state.key
		versions[i] = g.futures[j].state.version
	}
	g.c.mu.Unlock()

	data, err := g.c.gatherViaScheduler(ctx, keys)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if errors.Is(err, syscall.EMFILE) { // out of file descriptors, so no fetch can succeed
		return err
	}

	values := valuesByKey(data)

	g.c.mu.Lock()
	defer g.c.mu.Unlock()

	var queries []wire.Msg
	for i, j := range g.missing {
		s := g.futures[j].state
		value, received := values[keys[i]]
		refusal := g.refused[j]

		switch {
		case received:
			g.outcomes[j] = Outcome{Value: value}
			g.fetched[j] = true
		case s.version != versions[i]:
		// The key changed during the request, so the next round tries again.
		case refusal != nil:
			// The scheduler has already retried, including on other workers.
			g.unreadable = fmt.Errorf("client: cannot read the result of %s: %w", s.key, refusal)
			g.outcomes[j] = Outcome{Err: g.unreadable}
			g.fetched[j] = true
		case s.status == Finished:
			s.reset(Lost)
			queries = append(queries, &wire.ReportKey{Key: s.key})
		}
	}

	g.c.send(queries...)
	g.remaining = slices.DeleteFunc(g.remaining, func(i int) bool { return g.fetched[i] })
	return nil
}

// errWorkerGone cancels a request to a worker that no longer has the data.
var errWorkerGone = errors.New("client: the scheduler reports that the worker is gone")

// errNotGathered may mean that a result is lost and will be recomputed, so it is not a refusal.
var errNotGathered = errors.New("the scheduler could not fetch a result from its worker; see the logs of both")

// maxSchedulerFetches is how often the scheduler may fail to fetch a result that a worker still holds.
const maxSchedulerFetches = 8

// fetch requests results from one worker, on the route that works. If address is empty,
// it fetches them through the scheduler.
func (c *Client) fetch(ctx context.Context, address string, keys wire.KeySet, nbytes int64) (wire.DataMap, error) {
	if address == "" {
		return c.gatherViaScheduler(ctx, keys)
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	watch := time.AfterFunc(c.settings.FetchCheckInterval, func() { c.watchFetch(ctx, cancel, address, keys[0]) })
	defer watch.Stop()

	for attempt := 0; ; attempt++ {
		var data wire.DataMap
		var err error
		if c.routes.Direct(ctx, address, nbytes) {
			err = c.routes.Watch(ctx, address, func(ctx context.Context) (err error) {
				data, err = c.fetchDirectly(ctx, address, keys)
				return err
			})
			if errors.Is(err, route.ErrBroken) {
				continue
			}
			return data, err
		}

		data, err = c.gatherViaScheduler(ctx, keys)
		_, refused := errors.AsType[*wire.RemoteError](err)
		if refused && c.routes.Direct(ctx, address, route.Patient) { // the scheduler may block the operation
			continue
		}
		if !errors.Is(err, errNotGathered) {
			return data, err
		}

		// The scheduler gives the same response for a lost result as for one that cannot be sent.
		holders, lookupErr := c.WhoHas(ctx, keys[:1])
		if lookupErr != nil || !isHolder(holders, address) {
			return nil, lookupErr
		}
		if attempt >= maxSchedulerFetches {
			return nil, &wire.RemoteError{Op: "gather", Address: c.Address(), ExceptionText: err.Error()}
		}

		if gatherBackoff.Wait(ctx, attempt) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// fetchDirectly requests results from a worker, retrying while it is busy.
func (c *Client) fetchDirectly(ctx context.Context, address string, keys wire.KeySet) (wire.DataMap, error) {
	for attempt := 0; ; attempt++ {
		reply, err := c.pool.GetData(ctx, address, &wire.GetData{Keys: keys, Who: c.id})
		if err != nil {
			return nil, errors.Join(err, context.Cause(ctx))
		}
		if reply.Status != "busy" {
			return reply.Data, nil
		}

		if err := busyBackoff.Wait(ctx, attempt); err != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// watchFetch polls the scheduler while a fetch is pending, and cancels the fetch if the
// worker no longer has the data. Otherwise a frozen worker would block it forever.
func (c *Client) watchFetch(ctx context.Context, cancel context.CancelCauseFunc, address string, key wire.Key) {
	for ctx.Err() == nil {
		holders, err := c.WhoHas(ctx, []wire.Key{key})
		if err == nil && !isHolder(holders, address) {
			cancel(errWorkerGone)
			return
		}

		if wait.Sleep(ctx, c.settings.FetchCheckInterval) != nil {
			return
		}
	}
}

// forgetWorker stops fetching from a worker that has left the cluster or is unresponsive.
// Its results are fetched through the scheduler instead.
func (c *Client) forgetWorker(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for s := range c.keys.all() {
		if slices.Contains(s.workers, address) {
			s.workers = slices.DeleteFunc(slices.Clone(s.workers), func(a string) bool { return a == address })
		}
	}
}

func isHolder(holders wire.KeyAddresses, address string) bool {
	for _, h := range holders {
		if slices.Contains(h.Addresses, address) {
			return true
		}
	}
	return false
}

// gatherViaScheduler asks the scheduler to fetch results from the workers. Its callers repeat it themselves,
// since the results may have moved meanwhile.
func (c *Client) gatherViaScheduler(ctx context.Context, keys []wire.Key) (wire.DataMap, error) {
	m, err := wire.NewRequest("gather", "keys", keys)
	if err != nil {
		return nil, err
	}
	if err := c.awaitStream(ctx, operations["gather"].follows); err != nil {
		return nil, err
	}

	var reply wire.GetDataReply
	if err := c.pool.Call(ctx, c.dialled, m, &reply); err != nil {
		return nil, err
	}
	if reply.Status != "OK" {
		return reply.Data, errNotGathered
	}
	return reply.Data, nil
}
