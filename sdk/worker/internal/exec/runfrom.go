package exec

import "github.com/gdask/gdask/sdk/wire"

// NewRunFromMessage prepares a run for a task that is not tracked by a state machine, as in
// a program host. The inputs argument is the number of AddInput calls to expect.
func (e *Executor) NewRunFromMessage(msg *wire.ComputeTask, inputs int) *Run {
	r := &Run{executor: e, key: msg.Key, msg: msg, inputs: make([]input, 0, inputs)}
	r.ctx.run = r
	return r
}

// SetRemote makes call run the function and report the outcome. It must be called before
// the run starts.
func (r *Run) SetRemote(call RemoteCall) { r.remote = call }

// SetAssigned sets the values that the worker class assigned to the run. It must be
// called before the run is submitted.
func (r *Run) SetAssigned(values map[string]string) { r.assigned = values }

// AddInput adds the value of a dependency. It must be called before the run is submitted.
func (r *Run) AddInput(key wire.Key, value any) {
	r.inputs = append(r.inputs, input{key: key, value: value})
}

// RunFrom repeatedly calls next and executes the returned runs in order, until next
// returns false. It uses a single goroutine, which avoids wakeups for short runs, and
// replaces that goroutine if a function calls runtime.Goexit. An executor used this way
// has no slots, and Submit must not be called on it. If the executor is closed, RunFrom
// does nothing and returns false.
func (e *Executor) RunFrom(next func() ([]*Run, bool)) bool {
	return e.Go(func() { e.runFrom(nil, next) })
}

func (e *Executor) runFrom(runs []*Run, next func() ([]*Run, bool)) {
	var current *Run
	returned := false
	defer func() {
		if !returned { // the function called runtime.Goexit
			e.Forget(current)
			e.GoFromSlot(func() {
				current.FinishGoexit()
				e.runFrom(runs, next)
			})
		}
	}()

	id, labels := labelGoroutine()
	more := true
	for more {
		for len(runs) > 0 {
			current = runs[0]
			runs = runs[1:]
			current.labels = labels

			e.mu.Lock()
			closed := e.closed
			if !closed {
				e.running[current] = id
			}
			e.mu.Unlock()

			if closed {
				break
			}

			current.Execute()
			e.Forget(current)
		}

		// Do not keep values reachable while waiting.
		current = nil
		runs = nil
		runs, more = next()
	}

	returned = true
}
