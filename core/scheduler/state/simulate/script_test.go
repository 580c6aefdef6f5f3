package simulate

import (
	"testing"
	"time"
)

// scriptedWorld is a World without faults, in which only the test's clients act.
type scriptedWorld struct {
	*World
	t *testing.T
}

func newScriptedWorld(t *testing.T, workers, threads int) scriptedWorld {
	t.Helper()

	settings := Settings{Seed: 1, Workers: workers, Threads: threads, Scripted: true, CheckEvery: 512}
	w := scriptedWorld{newWorld(settings), t}
	w.run(time.Second)
	return w
}

func (w scriptedWorld) run(d time.Duration) { w.runUntil(d, func() bool { return false }) }

// runUntil simulates until done returns true or limit has passed, and returns how long that took.
func (w scriptedWorld) runUntil(limit time.Duration, done func() bool) time.Duration {
	start := w.now
	expired := false
	w.after(limit, func() { expired = true })

	for !expired && !done() {
		w.step()
		if w.failed != nil {
			w.t.Fatalf("at %v: %s", w.now, w.failed.Message)
		}
	}
	return w.now - start
}

// connect adds a client. An empty environment stands for the workers' own.
func (w scriptedWorld) connect(environment string) *client {
	c := w.startClient(nil)
	c.environment = environment
	w.runUntil(time.Second, func() bool { return c.link != nil })
	return c
}

// scriptedTask describes the Python tasks of a workload.
type scriptedTask struct {
	duration time.Duration
	children int  // tasks that it submits and waits for, which run one after the other
	hidden   bool // its children are not known to be nested
}

func (c *client) submitScripted(task scriptedTask) *future {
	w := c.world
	prefix := c.id + "_" + task.duration.String() // the scheduler learns durations by prefix
	model := w.defineSimpleTask(prefix, pythonRuntime, task.duration, nil)
	model.hidesChildren = task.hidden

	for i := range task.children {
		previous := model.children[max(i-1, 0):]
		model.children = append(model.children, w.defineSimpleTask(prefix, pythonRuntime, task.duration, nil, previous...))
		model.program.behavior = submits
	}

	c.submit([]*taskModel{model}, []*taskModel{model}, "")
	return c.futures[model.key]
}

// latency returns how long a trivial task of a client takes to finish, up to a limit.
func (w scriptedWorld) latency(c *client, limit time.Duration) time.Duration {
	return w.runUntil(limit, c.submitScripted(scriptedTask{duration: time.Millisecond}).isDone)
}

// workload is a client that keeps a number of tasks unfinished.
type workload struct {
	world      *World
	finished   int
	unfinished int
	last       time.Duration // when it last received a result
	longestGap time.Duration
	stopped    bool
}

func (c *client) keepBusy(task scriptedTask, tasks int, pause time.Duration) *workload {
	w := c.world
	l := &workload{world: w, last: w.now}

	var next func()
	next = func() {
		if l.stopped {
			return
		}

		l.unfinished++
		f := c.submitScripted(task)
		f.onFinished = func() {
			l.finished++
			l.unfinished--
			l.longestGap = l.gap()
			l.last = w.now
			c.release([]*future{f})
			w.after(pause, next)
		}
	}

	for range tasks {
		next()
	}
	return l
}

// gap returns the longest time without a result so far.
func (l *workload) gap() time.Duration { return max(l.longestGap, l.world.now-l.last) }

func (l *workload) isIdle() bool { return l.unfinished == 0 }
