package simulate

import (
	"cmp"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

func (c *client) submitRandomGraph() {
	c.post(func() {
		if c.gone {
			return
		}
		g := c.world.randomGraph(c.usable())
		c.submit(g, c.chooseWanted(g), "")
	})
}

// usable returns the tasks that a new graph can depend on.
func (c *client) usable() (r []*taskModel) {
	for _, f := range c.futureList {
		if f.status != cancelled {
			r = append(r, f.model)
		}
	}
	return r
}

// chooseWanted returns a random subset of g that always includes the last task.
func (c *client) chooseWanted(g []*taskModel) []*taskModel {
	n := c.world.rng.IntN(100)
	r := []*taskModel{g[len(g)-1]}
	for _, model := range g[:len(g)-1] {
		if c.world.chance(n) {
			r = append(r, model)
		}
	}
	return r
}

// submit sends a graph. parent is the key of the submitting task, if any.
func (c *client) submit(g, wishes []*taskModel, parent wire.Key) {
	e := state.UpdateGraph{Client: c.id, Keys: keysOf(wishes), SubmittingTask: parent, FifoTimeout: 10 * time.Millisecond}
	for _, model := range g {
		e.Tasks = append(e.Tasks, model.task)
		model.binding = cmp.Or(model.binding, c.binding())
	}

	if c.world.chance(20) { // task order must not matter
		c.world.rng.Shuffle(len(e.Tasks), func(i, j int) { e.Tasks[i], e.Tasks[j] = e.Tasks[j], e.Tasks[i] })
	}

	for _, model := range wishes {
		c.want(model)
	}
	c.send(e)
}

// want returns the future for a task, creating a new one if the previous one was cancelled.
func (c *client) want(model *taskModel) *future {
	if old := c.futures[model.key]; old != nil && old.status != cancelled {
		return old
	}

	_, before := c.futures[model.key]
	f := &future{model: model, outOfOrder: before}
	c.forget(model.key)
	c.futures[model.key] = f
	c.futureList = append(c.futureList, f)
	return f
}

// forget removes a future, leaving a tombstone in the map.
func (c *client) forget(k wire.Key) {
	c.futureList = slices.DeleteFunc(c.futureList, func(f *future) bool { return f.model.key == k })
	if c.futures[k] != nil {
		c.futures[k] = nil
	}
}

// actPeriodically performs a random action at intervals.
func (c *client) actPeriodically() {
	if c.gone || c.world.faultsStopped || c.world.Scripted {
		return
	}

	c.post(c.actRandomly)
	pause := c.world.between(5*time.Millisecond, 400*time.Millisecond)
	if c.world.scenario.frequentResubmits {
		pause /= 20
	}
	if c.world.Environments || c.world.Broadcasts { // such worlds last longer
		pause *= 4
	}
	c.world.afterInBackground(pause, c.actPeriodically)
}

func (c *client) actRandomly() {
	if c.gone {
		return
	}
	if c.world.scenario.frequentResubmits && c.world.chance(70) {
		c.resubmitUnfinished()
		return
	}

	switch n := c.world.rng.IntN(100); {
	case c.world.scenario.harmlessOutages: // other actions cause tasks to run again
		c.useLock()
	case n < 35:
		c.release(c.pickFutures(1 + c.world.rng.IntN(4)))
	case n < 39:
		c.cancel(c.pickFutures(1 + c.world.rng.IntN(2)))
	case n < 47:
		c.retry()
	case n < 62:
		c.resubmitOld()
	case n < 70:
		c.wantForeignTask()
	case c.world.scenario.locks:
		c.useLock()
	}
}

// pickFutures returns up to n random futures.
func (c *client) pickFutures(n int) (r []*future) {
	for range min(n, len(c.futureList)) {
		if f := c.futureList[c.world.rng.IntN(len(c.futureList))]; !slices.Contains(r, f) {
			r = append(r, f)
		}
	}
	return r
}

func (c *client) release(es []*future) {
	var keys []wire.Key
	for _, f := range es {
		keys = append(keys, f.model.key)
		c.forget(f.model.key)
	}

	if len(keys) > 0 {
		c.send(state.ClientReleasesKeys{Client: c.id, Keys: keys})
	}
}

func (c *client) cancel(es []*future) {
	var keys []wire.Key
	for _, f := range es {
		if f.status != cancelled {
			keys = append(keys, f.model.key)
			f.model.cancelledForAll = true
		}
	}

	if len(keys) > 0 {
		c.send(state.CancelKeys{Client: c.id, Keys: keys, Force: c.world.chance(30), Reason: "cancelled"})
	}
}

// retry retries some of the failed tasks.
func (c *client) retry() {
	var keys []wire.Key
	for _, f := range c.futureList {
		if f.status == erred && c.world.chance(50) {
			keys = append(keys, f.model.key)
		}
	}

	if len(keys) > 0 {
		c.send(state.RetryKeys{Keys: keys})
	}
}

// resubmitOld resubmits a task from an earlier graph, along with all of its dependencies.
func (c *client) resubmitOld() {
	if n := len(c.world.oracle.list); n > 0 {
		model := c.world.oracle.list[c.world.rng.IntN(n)]
		if c.mayUse(model) {
			c.submit(withAncestors(model), []*taskModel{model}, "")
		}
	}
}

// wantForeignTask requests the result of another client's task.
func (c *client) wantForeignTask() {
	o := c.world.clients[c.world.rng.IntN(len(c.world.clients))]
	if o == c || o.gone || len(o.futureList) == 0 {
		return
	}

	f := o.futureList[c.world.rng.IntN(len(o.futureList))]
	if f.status == cancelled || c.futures[f.model.key] != nil || !c.mayUse(f.model) {
		return
	}

	mine := c.want(f.model)
	mine.outOfOrder = true
	f.model.borrowed = true // the other client may release it before this message arrives
	c.send(state.ClientDesiresKeys{Client: c.id, Keys: []wire.Key{f.model.key}})
}

// withAncestors returns a task and its transitive dependencies, dependencies first.
func withAncestors(model *taskModel) (r []*taskModel) {
	seen := map[*taskModel]bool{}
	var visit func(*taskModel)
	visit = func(x *taskModel) {
		if seen[x] {
			return
		}

		seen[x] = true
		for _, in := range x.deps {
			visit(in)
		}
		r = append(r, x)
	}

	visit(model)
	return r
}

// resubmitUnfinished releases an unfinished task and resubmits it immediately or shortly
// afterward, while reports from the first run are still in flight.
func (c *client) resubmitUnfinished() {
	es := c.pickFutures(1)
	if len(es) == 0 || es[0].status != pending {
		return
	}

	model := es[0].model
	c.release(es)

	again := func() { c.submit(withAncestors(model), []*taskModel{model}, "") }
	if c.world.chance(50) {
		again()
		return
	}
	c.world.after(c.world.between(0, 5*time.Millisecond), func() { c.post(again) })
}
