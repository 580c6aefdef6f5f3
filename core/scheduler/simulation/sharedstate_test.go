package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/placeholder"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// dataset reads what a program that has exited published.
func (u *user) dataset() {
	id := u.newID()
	name := fmt.Sprintf("dataset-%d.", id)
	defer func() { u.succeeded(guaranteeDataset, name, u.client.Unpublish(u.ctx, name)) }()

	var want int
	published := u.visit(func(c *gdask.Client) bool {
		var f *gdask.Future[int]
		f, want = u.submitNode(c, 1000*id, u.rng.IntN(6))
		return u.succeeded(guaranteeDataset, name, gdask.Publish(u.ctx, c, name, []*gdask.Future[int]{f}))
	})
	if !published {
		return
	}

	sleep(u.duration())
	futures, err := gdask.Dataset[int](u.ctx, u.client.Client, name)
	if u.succeeded(guaranteeDataset, name, err) {
		u.expect(guaranteeDataset, keep(u, futures[0]), want)
	}
}

// actorCosts returns what can lose the current operation's actor. A crash can do so only just after its creation.
func (u *user) actorCosts(key string) []cost {
	const unsaved = 2 * time.Second

	u.checker.mu.Lock()
	defer u.checker.mu.Unlock()

	// The submission may have waited for a scheduler, so its age counts from the actor's construction.
	constructed, exists := u.constructions[key]
	crashes := u.allowancesSince(u.start, []cost{lostSubmissions})
	if len(crashes) > 0 && (!exists || crashes[0].start.Sub(constructed) < unsaved) {
		return []cost{lostActors, lostSubmissions}
	}
	return []cost{lostActors}
}

// actor checks that each call runs once, on the same object.
func (u *user) actor() {
	f := keep(u, newCounter.Submit(u.client.Client))
	a, err := f.Result(u.ctx)
	if !u.succeeded(guaranteeActor, f.Key(), err, u.actorCosts(f.Key())...) {
		return
	}

	u.world.mu.Lock()
	u.handles = append(u.handles, a)
	u.world.mu.Unlock()

	var calls []int
	for range 1 + u.rng.IntN(8) {
		id := u.newID()
		calls = append(calls, id)
		seen, err := gdask.Call[[]int](u.ctx, a, "Add", id, u.duration()).Result(u.ctx)
		if !u.succeeded(guaranteeActor, f.Key(), err, u.actorCosts(f.Key())...) {
			return
		}

		if !slices.Equal(seen, calls) {
			u.fail(guaranteeActor, f.Key(), "%s saw the calls %v, instead of %v", f.Key(), seen, calls)
			return
		}
	}
}

// pipeline passes an actor to a chain of tasks. A task can run twice, but no call may be forgotten.
func (u *user) pipeline() {
	a := keep(u, newCounter.Submit(u.client.Client))
	var last *gdask.Future[[]int]
	var previous any = []int{}
	var calls []int
	for range 2 + u.rng.IntN(3) {
		id := u.newID()
		calls = append(calls, id)
		last = keep(u, useCounter.Submit(u.client.Client, a, id, u.duration(), previous))
		previous = last
	}

	if u.either() {
		a.Release()
	}

	seen, err := last.Result(u.ctx)
	isMissing := func(id int) bool { return !slices.Contains(seen, id) }
	if u.succeeded(guaranteeActor, a.Key(), err, u.actorCosts(a.Key())...) && slices.ContainsFunc(calls, isMissing) {
		u.fail(guaranteeActor, a.Key(), "%s saw the calls %v, instead of %v", a.Key(), seen, calls)
	}
}

func (u *user) lock() {
	if u.either() {
		id := u.newID()
		u.expect(guaranteeLock, keep(u, locked.Submit(u.client.Client, id, u.duration())), id)
		return
	}

	limited, cancel := context.WithTimeout(u.ctx, pick(u.rng, patience, u.duration()))
	defer cancel()

	lock := gdask.NewLock(u.client.Client, "lock")
	if err := lock.Lock(limited); err != nil {
		if limited.Err() == nil || u.ctx.Err() != nil {
			u.succeeded(guaranteeLock, "lock", err)
		}
		return
	}

	held, cancel := lock.Context(u.ctx)
	defer cancel()

	u.holdLock(held, u.client.process, u.duration())
	u.succeeded(guaranteeLock, "lock", lock.Unlock(u.ctx), lostLocks)
}

func (u *user) putOrGet() {
	if u.queue == nil {
		u.queue = gdask.NewQueue[int](u.client.Client, "queue", 0)
	}

	limited, cancel := context.WithTimeout(u.ctx, 3*u.duration())
	defer cancel()

	var err error
	if u.either() {
		id := u.newID()
		err = u.queue.Put(pick(u.rng, u.ctx, limited), id)
		u.logf("puts %d into the queue: %v", id, err)
		u.update(func(m *model) { m.puts[id] = err == nil })
	} else {
		var id int
		id, err = u.queue.Get(limited)
		u.logf("gets %d from the queue: %v", id, err)
		if err == nil {
			u.update(func(m *model) { m.gets[id]++ })
		}
	}

	if limited.Err() == nil || u.ctx.Err() != nil {
		u.succeeded(guaranteeQueue, "queue", err)
	}
}

// drainQueue empties the queue. Each acknowledged item must then have arrived exactly once.
func (w *world) drainQueue() {
	if len(w.puts) == 0 {
		return
	}

	// A client that got an item after its caller gave up may keep it for its next get.
	for range 2 {
		for _, c := range w.clients {
			w.takeAll(c)
		}
	}

	for id, acknowledged := range w.puts {
		if w.gets[id] > 1 || (acknowledged && w.gets[id] == 0) {
			w.fail(guaranteeQueue, "queue", "item %d arrived %d times", id, w.gets[id])
		}
	}
}

func (w *world) takeAll(c *client) {
	queue := gdask.NewQueue[int](c.Client, "queue", 0)
	for {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		size, err := queue.Len(ctx)
		cancel()
		if err != nil {
			return
		}

		ctx, cancel = context.WithTimeout(context.Background(), time.Second+time.Duration(size)*time.Minute)
		id, err := queue.Get(ctx)
		cancel()
		if err != nil {
			return
		}
		w.gets[id]++
	}
}

// variable has the first client count upwards. A read returns at least the last acknowledged value.
func (u *user) variable() {
	switch u.rng.IntN(4) {
	case 0:
		u.deleteVariable()
	case 1:
		u.setNewLife()
	}

	v := gdask.NewVariable[int](u.client.Client, "variable")
	if u.client == u.clients[0] {
		n := withModel(u.checker, func(m *model) int {
			m.lastSet++
			return m.lastSet
		})
		if u.succeeded(guaranteeVariable, "variable", v.Set(u.ctx, n)) {
			u.update(func(m *model) { m.lastAcknowledged = n })
		}
	}

	least := withModel(u.checker, func(m *model) int { return m.lastAcknowledged })
	if least == 0 {
		sleep(time.Second)
		return
	}

	got, err := v.Get(u.ctx)
	if u.succeeded(guaranteeVariable, "variable", err) && got < least {
		u.fail(guaranteeVariable, "variable", "%s read %d after %d was acknowledged", u.name, got, least)
	}
}

// deleteVariable checks that a deletion does not reach the value that is set after it.
func (u *user) deleteVariable() {
	id := u.newID()
	name := fmt.Sprintf("deleted-%d.", id)
	v := gdask.NewVariable[int](u.client.Client, name)
	if !u.succeeded(guaranteeVariable, name, v.Delete()) || !u.succeeded(guaranteeVariable, name, v.Set(u.ctx, id)) {
		return
	}

	u.maybeSleep()
	got, err := v.Get(u.ctx)
	if u.succeeded(guaranteeVariable, name, err) && got != id {
		u.fail(guaranteeVariable, name, "%s read %d instead of %d", u.name, got, id)
	}
}

// setNewLife checks that a variable gets the life of a key that its future stands for.
func (u *user) setNewLife() {
	if slices.Contains(u.faults, "long-cut") { // a lost client would leave the variable behind
		return
	}

	c := u.client.Client
	id := u.newID()
	key := fmt.Sprintf("shared-%d.", id)
	if !u.expect(guaranteeResult, u.submit(c, key, -id), mix(-id)) {
		return
	}
	u.release()

	v := gdask.NewVariable[int](c, key)
	if u.succeeded(guaranteeVariable, key, v.SetFuture(u.ctx, u.submit(c, key, id))) {
		got, err := v.Get(u.ctx)
		if u.succeeded(guaranteeVariable, key, err) && got != mix(id) {
			u.fail(guaranteeNewLife, key, "%s read %d instead of %d", u.name, got, mix(id))
		}
	}
	u.succeeded(guaranteeVariable, key, v.Delete())
}

// batch runs a small batch, as gdask submit does.
func (u *user) batch() {
	const tasks = 3
	first := int(u.lastID.Add(tasks)) - tasks + 1
	name := fmt.Sprintf("batch%dx", first)
	index := map[string]any{placeholder.Mark: []any{placeholder.Integer, []any{1, ""}}}
	spec := must(wire.OpaqueOf(map[string]any{"first": first, "index": index, "duration": u.duration().String()}))
	isForbidden := slices.Contains(u.workloads, "admit") && u.rng.IntN(3) == 0
	if isForbidden {
		name += forbiddenBatch
		u.forbid(first, first+1, first+2)
	}

	pool := wire.NewPool(u.client.process.transports().Dial, wire.Settings{}, 0)
	defer pool.Close()
	batches := batchClient(pool)

	_, err := batches.Submit(u.ctx, &batch.SubmitRequest{
		ID:      name,
		Name:    name,
		Runtime: batchRuntime,
		Spec:    spec.Raw,
		Items:   batch.Items{Ranges: []batch.Range{{First: 1, Step: 1, Count: tasks}}},
	})

	if isForbidden {
		u.expectRejection(name, err, false)
		return
	}

	var all []batch.Summary
	for err == nil && (all == nil || all[0].Finished.IsZero()) { // its tasks count as done before their outcomes are stored
		all, err = batches.List(u.ctx, batch.ListRequest{Batches: []string{name}, Wait: 10 * time.Second})
	}
	if !u.succeeded(guaranteeBatch, name, err) {
		return
	}

	for id := first; id < first+tasks; id++ {
		u.checkRuns(guaranteeBatch, name, id)
		if finishes := withModel(u.checker, func(m *model) int { return m.finishes[id] }); finishes == 0 || all[0].State != status.BatchDone {
			u.fail(guaranteeBatch, name, "task %d finished %d times, and its batch is %+v", id, finishes, all[0].Batch)
		}
	}
}

// batchClient repeats each request until a scheduler answers it.
func batchClient(pool *wire.Pool) batch.Client {
	return func(ctx context.Context, op string, request []byte) ([]byte, error) {
		m := must(wire.NewRequest(op, batch.RequestField, request))
		for {
			response, err := pool.CallRaw(ctx, schedulerAddress, m)
			if err == nil {
				data, _ := response.AsString()
				return []byte(data), nil
			}

			_, refused := errors.AsType[*wire.RemoteError](err)
			if (refused && !errors.Is(err, knownerrors.ErrNotHandled)) || wait.Sleep(ctx, time.Second) != nil {
				return nil, err
			}
		}
	}
}
