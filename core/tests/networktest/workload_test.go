//go:build network && linux

package networktest

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

const batchScript = `echo run command {} >>history
until grep -q ^finish history; do sleep 1; done
echo command-done {} >>history`

// workload is work of every kind that stays in progress until finish is called. Faults aim at w0, which
// holds the lock. Each slice has one element per worker.
type workload struct {
	*testCluster

	queue     *gdask.Queue[string]
	scattered []*gdask.Future[[]byte]
	actors    []gdask.Actor[*ledger] // the tasks call the one on w1
	locks     []*gdask.Future[bool]
	traffic   []*gdask.Future[bool]
}

// startJobs starts the part of the workload whose tasks have no clients.
func (c *testCluster) startJobs() *workload {
	w := &workload{testCluster: c, queue: gdask.NewQueue[string](c.client, "items", 0)}
	_, err := w.queue.Len(c.ctx) // keeps the queue after the tasks have finished
	c.check(err)

	if w.hasShuffle() {
		c.startPython("shuffle")
	}

	for i, h := range c.workers {
		actor, err := newLedger.With(on(h.Name)).Submit(c.client).Result(c.ctx)
		c.check(err)
		w.actors = append(w.actors, actor)

		futures, err := gdask.Scatter(c.ctx, c.client, [][]byte{value(i)}, gdask.ScatterOptions{Workers: []string{actor.Worker()}})
		c.check(err)
		w.scattered = append(w.scattered, futures[0])
	}

	if w.hasShuffle() {
		c.waitForEvents("shuffle", 1)
	}

	c.gdask("submit", "--name=batch", "--array=1-3", "--resources=commands=1", "--shell", "--", batchScript)
	w.waitForRuns("command")
	return w
}

func (c *testCluster) startWorkload() *workload {
	w := c.startJobs()
	for _, h := range c.workers {
		w.locks = append(w.locks, lockTask.With(on(h.Name)).Submit(c.client))
		w.traffic = append(w.traffic, trafficTask.With(on(h.Name)).Submit(c.client, w.actors[1]))
		c.waitForEvents("lock", 1)
	}

	// These must survive every fault, so there is no point in waiting after one has failed.
	for _, future := range slices.Concat(w.locks[1:], w.traffic[1:]) {
		future.AddDoneCallback(func(f *gdask.Future[bool]) {
			if err := f.Exception(c.ctx); err != nil {
				record("error", err.Error())
			}
		})
	}

	w.waitForRuns("lock")
	w.waitForRuns("traffic")
	return w
}

func (w *workload) waitForRuns(name string) { w.waitForEvents("run "+name, len(w.workers)) }

// hasShuffle is false for comm plugins, which Python clients cannot use.
func (w *workload) hasShuffle() bool { return w.protocol != "relayed" }

// continueShuffle lets the second half of the shuffle run into the fault.
func (w *workload) continueShuffle() { record("fault", time.Now().Format(time.TimeOnly)) }

// finishIntact checks that nothing was lost and nothing ran twice.
func (w *workload) finishIntact() {
	w.finish(0)
	w.checkLock("released")
	w.checkUnique("runs", recorded("run"))
}

// finishWithoutFirstWorker checks that only what lived on w0 was lost.
func (w *workload) finishWithoutFirstWorker() {
	w.finish(1)
	w.checkLock("cancelled")

	if _, err := w.scattered[0].Result(w.ctx); !errors.As(err, new(*gdask.CancelledError)) {
		w.Errorf("scattered data on w0: got %v, want a CancelledError", err)
	}
}

// finish completes the work on all but the first lost workers.
func (w *workload) finish(lost int) {
	record("finish", time.Now().Format(time.TimeOnly))

	combined, err := concatenate.With(on("w1")).Submit(w.client, w.scattered[lost], w.scattered[2]).Result(w.ctx)
	w.check(err)
	if !bytes.Equal(combined, slices.Concat(value(lost), value(2))) {
		w.Error("the scattered data changed")
	}

	_, err = gdask.Gather(w.ctx, slices.Concat(w.locks[lost:], w.traffic[lost:]))
	w.check(err)
	w.checkQueue(lost)
	w.checkActors(lost)
	w.checkBatch(lost)

	if w.hasShuffle() {
		w.waitForEvents("shuffle", 2)
	}
}

// checkLock checks that each holder had stopped before the next one started, and how w0 stopped.
func (w *workload) checkLock(outcome string) {
	history := func(second, third string) []string {
		return []string{"w0 acquired", "w0 " + outcome, second + " acquired", second + " released", third + " acquired", third + " released"}
	}

	got := recorded("lock")
	if !slices.Equal(got, history("w1", "w2")) && !slices.Equal(got, history("w2", "w1")) {
		w.Errorf("lock history: got %q, want %q with w1 and w2 in either order", got, history("w1", "w2"))
	}
}

func (w *workload) checkQueue(lost int) {
	left, err := w.queue.Len(w.ctx)
	w.check(err)

	delivered := recorded("got")
	for range left {
		item, err := w.queue.Get(w.ctx)
		w.check(err)
		delivered = append(delivered, item)
	}
	w.checkUnique("delivered items", delivered)

	// A lost worker can take one item with it.
	if missing := without(recorded("put"), delivered); len(missing) > lost {
		w.Errorf("the queue lost %q", missing)
	}
}

func (w *workload) checkActors(lost int) {
	items, err := gdask.Attribute[[]string](w.ctx, w.actors[1], "Items")
	w.check(err)
	w.checkUnique("actor calls", items)
	if missing := without(recorded("added"), items); len(missing) > 0 {
		w.Errorf("the actor lost %q", missing)
	}

	_, err = gdask.Call[int](w.ctx, w.actors[0], "Add", "last").Result(w.ctx)
	if lost == 0 {
		w.check(err)
	} else if !errors.As(err, new(*gdask.ActorLostError)) {
		w.Errorf("actor on w0: got %v, want an ActorLostError", err)
	}
}

func (w *workload) checkBatch(lost int) {
	w.gdask("wait", "batch")

	// The command on a lost worker keeps running next to its replacement.
	done := recorded("command-done")
	if len(without([]string{"1", "2", "3"}, done)) > 0 || len(done) > 3+lost {
		w.Errorf("completed commands: got %q, want 1 to 3 with at most %d repeated", done, lost)
	}
}

func (w *workload) checkUnique(what string, items []string) {
	for i, item := range items {
		if slices.Contains(items[:i], item) {
			w.Errorf("%s: %q is repeated", what, item)
		}
	}
}

func without(items, unwanted []string) []string {
	return slices.DeleteFunc(items, func(item string) bool { return slices.Contains(unwanted, item) })
}
