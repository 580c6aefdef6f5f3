package simulate

import (
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
	workerstate "github.com/gdask/gdask/sdk/worker/state"
)

// executor runs a worker's tasks in a limited number of slots.
type executor struct {
	worker  *worker
	queue   []*taskRun
	running []*taskRun
	limit   int // number of slots, plus one per seceded run
}

// taskRun is one run of a task.
type taskRun struct {
	executor  *executor
	model     *taskModel
	item      *wire.BatchItem    // nil unless the task belongs to a batch
	python    wire.PythonProgram // zero unless it is a Python task
	revision  int                // of the batch's options
	givenUp   bool               // see worker.giveUp
	inputs    []uint64
	lost      []workerstate.Lost // inputs that could not be read
	since     time.Duration
	ended     bool
	cancelled bool
	cleansUp  bool // the command has abandoned its work, and will exit
	alone     bool // the worker reserved all of its memory for the run
	seceded   bool
	hasLeft   bool   // the run has seceded at least once
	onRejoin  func() // called when the run gets a slot again
	client    *client
}

// submit queues a task that the state machine wants to run.
func (x *executor) submit(t *workerstate.Task) {
	w := x.worker.world
	model := w.oracle.tasks[t.Key]
	if model == nil || x.runOf(t.Key) != nil {
		w.fail(t.Key, "%s runs %v, which is unknown or runs there already", x.worker.name, t.Key)
		return
	}

	r := &taskRun{executor: x, model: model, item: t.Msg.Item, revision: revisionOf(t.Msg), alone: x.worker.isAlone(t)}
	r.python, _ = wire.ParsePythonProgram(t.Msg.Program)
	for _, in := range t.Deps {
		if in.State != workerstate.Memory {
			w.fail(t.Key, "%s runs %v without its input %v, which is %v there", x.worker.name, t.Key, in.Key, in.State)
			return
		}
	}

	r.readInputs(t.Deps)
	x.queue = append(x.queue, r)
}

// startRuns starts runs while there are free slots.
func (x *executor) startRuns() {
	for len(x.queue) > 0 && len(x.running) < x.limit && !x.worker.dead {
		r := x.queue[0]
		x.queue = x.queue[1:]
		x.running = append(x.running, r)
		r.begin()
	}
}

func (x *executor) runOf(k wire.Key) *taskRun {
	for _, r := range x.running {
		if r.model.key == k {
			return r
		}
	}

	for _, r := range x.queue {
		if r.model.key == k {
			return r
		}
	}
	return nil
}

// revoke hands unstarted tasks back to the state machine.
func (x *executor) revoke(keys ...wire.Key) {
	for _, k := range keys {
		if i := slices.IndexFunc(x.queue, func(r *taskRun) bool { return r.model.key == k && !r.cancelled }); i >= 0 {
			x.queue = slices.Delete(x.queue, i, i+1)
			x.worker.apply(&workerstate.Revoked{Key: k})
		}
	}
}

// cancel cancels a run's context. Most functions return shortly afterward.
func (x *executor) cancel(k wire.Key) {
	r := x.runOf(k)
	if r == nil || r.cancelled {
		return
	}
	r.cancelled = true

	if slices.Contains(x.running, r) && !x.worker.python && x.worker.world.chance(70) {
		grace := 2 * time.Millisecond
		if r.item != nil {
			r.cleansUp = true
			grace = 2 * time.Second
		}
		x.worker.world.after(x.worker.world.between(0, grace), func() { x.worker.post(r.finishCancelled) })
	}
}

// rejoined gives a run the slot it was waiting for.
func (x *executor) rejoined(k wire.Key) {
	if r := x.runOf(k); r != nil && r.onRejoin != nil {
		f := r.onRejoin
		r.onRejoin = nil
		r.seceded = false
		x.limit--
		f()
	}
}

// finish reports the outcome of a run to the state machine.
func (r *taskRun) finish(done *workerstate.Done) {
	x := r.executor
	if r.ended || x.worker.dead {
		return
	}

	r.ended = true
	r.leaveClient(false)
	if r.seceded {
		x.limit--
	}

	x.remove(r)
	if r.item != nil {
		o := r.outcome(done.Failure != nil || done.Reschedule)
		o.Shutdown = done.Reschedule
		done = &workerstate.Done{Failure: done.Failure, Reschedule: done.Reschedule, Outcome: o}
	}

	done.Key = r.model.key
	done.Start = r.since.Seconds()
	done.Stop = x.worker.world.now.Seconds()
	x.worker.apply(done)
}

func (x *executor) remove(r *taskRun) {
	x.running = slices.DeleteFunc(x.running, func(other *taskRun) bool { return other == r })
}

func (r *taskRun) finishCancelled() {
	r.finish(&workerstate.Done{Failure: &workerstate.Failure{Text: "cancelled"}})
}

// begin starts executing the task's program.
func (r *taskRun) begin() {
	w := r.executor.worker.world
	r.since = w.now
	w.stats.Runs++

	if r.cancelled {
		r.after(0, r.finishCancelled)
		return
	}
	if len(r.lost) > 0 {
		r.after(0, func() { r.finish(&workerstate.Done{Lost: r.lost}) })
		return
	}

	switch {
	case r.item != nil:
		r.beginCommand()
	case r.model.task.Runtime == pythonRuntime:
		r.beginInPython()
	default:
		r.beginFunction()
	}
}

func (r *taskRun) beginFunction() {
	p := r.model.program
	r.since = r.executor.worker.world.now // imports do not count as the task's duration
	r.model.attempts++
	r.checkRepetition(r.model.attempts)

	again := r.model.attempts <= p.times
	takes := p.duration
	switch {
	case p.behavior == fails, p.behavior == flaky && again, p.behavior == failsLater && !again:
		r.after(takes, r.fail)
	case p.behavior == reschedules && again:
		r.after(takes, func() { r.finish(&workerstate.Done{Reschedule: true}) })
	case p.behavior == killsWorker && again:
		r.after(takes, r.killWorker)
	case p.behavior == tooLarge, p.behavior == needsRoom && !r.alone:
		r.after(takes, r.runOutOfMemory)
	case p.behavior == secedes:
		r.after(takes/2, func() {
			r.secede()
			r.after(takes/2, r.succeed)
		})
	case p.behavior == rejoins:
		r.after(takes/3, func() {
			r.secede()
			r.after(takes/3, r.rejoin)
		})
	case p.behavior == submits:
		r.after(takes/2, func() {
			r.secede()
			r.submitChildren()
		})
	default:
		r.after(takes, r.succeed)
	}
}

// after calls do after d, unless the run has completed or its worker has exited by then.
func (r *taskRun) after(d time.Duration, do func()) {
	n := r.executor.worker
	n.world.after(d, func() {
		n.post(func() {
			if !r.ended && !r.cleansUp {
				do()
			}
		})
	})
}

func (r *taskRun) succeed() {
	w := r.executor.worker.world
	v := compute(r.model.key, r.inputs)
	if v != r.model.value {
		w.fail(r.model.key, "%s computes a wrong value of %v from %d inputs", r.executor.worker.name, r.model.key, len(r.inputs))
	}

	done := r.executor.worker.result(v)
	done.Nbytes = r.model.nbytes
	done.Type = "uint64"
	r.finish(done)
}

// fail fails the run. Some failures are timeouts, in which case the function keeps
// running and holds its slot for a while.
func (r *taskRun) fail() {
	done := &workerstate.Done{Failure: &workerstate.Failure{Text: "failure of " + r.model.name}}
	if x := r.executor; !x.worker.python && (hashKey(r.model.key)+uint64(r.model.attempts))%3 == 0 {
		done.Overdue = &workerstate.Overdue{}
		x.limit--
		x.worker.world.after(10*r.model.program.duration, func() {
			x.worker.post(func() {
				x.limit++
				x.worker.apply(&workerstate.EndOverdue{Function: done.Overdue})
			})
		})
	}
	r.finish(done)
}

func (r *taskRun) killWorker() {
	n := r.executor.worker
	n.kill(n.world.chance(10))
	n.world.startWorker(n.world.between(0, time.Second))
}

func (r *taskRun) secede() {
	if r.seceded {
		return
	}
	r.seceded = true
	r.hasLeft = true
	r.executor.limit++
	r.executor.worker.apply(&workerstate.Secede{Key: r.model.key, Seconds: (r.executor.worker.world.now - r.since).Seconds()})
}

// rejoin waits for a slot and then finishes the run.
func (r *taskRun) rejoin() {
	r.onRejoin = func() { r.after(r.model.program.duration/3, r.succeed) }
	r.executor.worker.apply(&workerstate.Rejoin{Key: r.model.key})

	r.executor.worker.world.after(10*time.Second, func() {
		r.executor.worker.post(func() {
			if !r.ended && r.onRejoin != nil { // stop waiting
				r.onRejoin = nil
				r.executor.worker.apply(&workerstate.Secede{Key: r.model.key})
				r.after(0, r.succeed)
			}
		})
	})
}

// submitChildren submits tasks from within the task and waits for them.
func (r *taskRun) submitChildren() {
	n := r.executor.worker
	if r.model.children == nil {
		r.model.children = n.world.childTasks(r.model)
	}

	c := n.world.startClient(n)
	c.environment = r.python.Environment
	r.client = c

	c.onAllDone = func() {
		c.onAllDone = nil
		r.after(0, func() {
			r.leaveClient(false)
			r.succeed()
		})
	}

	parent := r.model.key
	if r.model.hidesChildren {
		parent = ""
	}
	c.submit(r.model.children, r.model.children, parent)
}

// childTasks returns the tasks that parent submits. They do not submit further tasks, and
// they need no resources because the parent holds on to its resources while it waits.
func (w *World) childTasks(parent *taskModel) []*taskModel {
	r := make([]*taskModel, 1+w.rng.IntN(4))
	for i := range r {
		model := &taskModel{name: fmt.Sprintf("child-%s-%d", parent.name, i)}
		if i > 0 && w.chance(50) {
			model.deps = append(model.deps, r[i-1])
		}

		r[i] = w.defineTask(model, int64(i))
		r[i].task.Resources = nil
		if parent.task.Runtime != pythonRuntime && r[i].task.Runtime == pythonRuntime {
			r[i].task.Runtime = goRuntime // such parents could keep every worker from switching for their children
		}
		if r[i].program.behavior == submits {
			r[i].program.behavior = succeeds
		}
	}
	return r
}

// leaveClient stops the task's client. If lost is true, the client disappears along with
// its worker, without notifying the scheduler.
func (r *taskRun) leaveClient(lost bool) {
	if c := r.client; c != nil {
		r.client = nil
		c.leave(lost)
	}
}
