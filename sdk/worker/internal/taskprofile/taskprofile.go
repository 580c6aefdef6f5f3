// Package taskprofile profiles a worker's tasks by periodically sampling the stacks of
// all goroutines in the process.
package taskprofile

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/profile"
	"github.com/gdask/gdask/sdk/wire"
)

// Label is the pprof label on goroutines that run tasks and on their descendants. Its
// value is the ID of the goroutine running the task.
const Label = "gdask-task-goroutine"

const (
	// maxShare limits sampling overhead to 1/maxShare of the elapsed time.
	maxShare = 100

	// idleInterval is how often to check for running tasks while idle.
	idleInterval = 100 * time.Millisecond

	// samplesPerThread is the number of stacks kept per worker thread, which covers the last
	// few minutes of task activity.
	samplesPerThread = 10_000
)

// A Recorder holds the profile of one worker's tasks.
type Recorder struct {
	running func() map[uint64]wire.Key

	mu      sync.Mutex
	tasks   *profile.Samples
	nonTask *profile.Samples // the process's other activity while tasks were running
}

// NewRecorder returns a Recorder for a worker with the given number of threads. The
// running function returns the worker's tasks in this process, by goroutine ID.
func NewRecorder(threads int, running func() map[uint64]wire.Key) *Recorder {
	return &Recorder{
		running: running,
		tasks:   profile.NewSamples(samplesPerThread*max(threads, 1), taskFrames),
		nonTask: profile.NewSamples(samplesPerThread, nonTaskFrames),
	}
}

// HandleProfile handles Dask's profile operation. The request fields are start and stop, in Unix
// seconds; key, a task prefix; and server, which selects the process's non-task activity
// while tasks were running.
func (r *Recorder) HandleProfile(request wire.Opaque) *profile.Tree {
	field := func(name string) any { // nil if absent
		f, _ := request.Field(name)
		v, _, _ := msgp.ReadIntfBytes(f.Raw)
		return v
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	start, stop := timeOf(field("start")), timeOf(field("stop"))
	if server, _ := field("server").(bool); server {
		return r.nonTask.Tree(start, stop, "")
	}

	prefix, _ := field("key").(string)
	return r.tasks.Tree(start, stop, prefix)
}

// timeOf converts Unix seconds to a time. It returns the zero time if seconds is not a number.
func timeOf(seconds any) time.Time {
	switch s := seconds.(type) {
	case float64:
		return time.UnixMicro(int64(s * 1e6))
	case int64:
		return time.Unix(s, 0)
	case uint64:
		return time.Unix(int64(s), 0)
	}
	return time.Time{}
}

// add records a sample of all goroutines. The before map holds the tasks that were
// running just before the sample was taken.
func (r *Recorder) add(now time.Time, all []profile.Goroutines, before map[uint64]wire.Key) {
	after := r.running()

	r.mu.Lock()
	defer r.mu.Unlock()

	for i := range all {
		g := &all[i]
		if g.Label == "" {
			r.nonTask.Add(now, g.Count, "", g.Stack)
			continue
		}

		id, _ := strconv.ParseUint(g.Label, 10, 64) // goroutine IDs are never 0
		if name, ok := taskName(before[id], after[id]); ok {
			r.tasks.Add(now, g.Count, name, g.Stack)
		}
	}
}

// taskName returns the task prefix to attribute a sample to, given the goroutine's task
// keys before and after it. The name is "" if the prefixes differ, as can happen with
// short tasks. If no task was running, ok is false.
func taskName(before, after wire.Key) (name string, ok bool) {
	if before != "" && after != "" && before.Prefix() == after.Prefix() {
		name = before.Prefix()
	}
	return name, before != "" || after != ""
}

// A Sampler takes samples for all workers in a process.
type Sampler struct {
	mu     sync.Mutex
	reader *profile.Reader
	next   time.Time
	cost   time.Duration // estimated cost of a sample, excluding scheduling delays
}

// NewSampler returns a Sampler for this process.
func NewSampler() *Sampler { return &Sampler{reader: profile.NewReader(Label), cost: time.Millisecond} }

// Sample takes a sample for recorders if one is due, and returns the delay until the next
// call. Samples are at least interval apart.
func (s *Sampler) Sample(interval time.Duration, recorders []*Recorder) (wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()

	start := time.Now()
	if start.Before(s.next) {
		return s.next.Sub(start)
	}

	wait = max(interval, idleInterval)
	running := make([]map[uint64]wire.Key, len(recorders))
	idle := true
	for i, r := range recorders {
		running[i] = r.running()
		idle = idle && len(running[i]) == 0
	}

	if !idle {
		all, err := s.reader.Read()
		for i, r := range recorders {
			if err == nil && len(running[i]) > 0 {
				r.add(start, all, running[i])
			}
		}

		// The estimate rises slowly, because a sample may have been delayed by other goroutines.
		s.cost = min(time.Since(start), s.cost+s.cost/4+time.Microsecond)
		wait = max(interval, maxShare*s.cost)
	}

	s.next = start.Add(wait)
	return wait
}

// Repeat calls sample until ctx is done, each time waiting for the duration that the
// previous call returned.
func Repeat(ctx context.Context, sample func() time.Duration) {
	timer := time.NewTimer(idleInterval)
	defer timer.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			timer.Reset(sample())
		}
	}
}

// gdask functions that appear in task stacks. The first two call the task's function,
// whose callees make up the task's profile.
const (
	invokeFunction  = "github.com/gdask/gdask/sdk/task.(*Function).Invoke"
	executeFunction = "github.com/gdask/gdask/sdk/worker/internal/exec.(*Run).callExecute"
	slotFunction    = "github.com/gdask/gdask/sdk/worker/internal/exec.(*Executor).runSlot"
	programFunction = "github.com/gdask/gdask/sdk/worker/internal/exec.(*Executor).runFrom"
	invokePackage   = "github.com/gdask/gdask/sdk/task."
	readFunction    = "github.com/gdask/gdask/sdk/helper/profile.(*Reader).Read"
)

// taskFrames returns the frames of stack that belong to a task. Goroutines started by
// tasks count only while they are busy, since many block forever.
func taskFrames(stack []uintptr) []profile.Call {
	calls, waits := profile.Calls(stack)
	for i := range calls {
		switch calls[i].Function {
		case invokeFunction, executeFunction:
			calls = calls[:i]
			for len(calls) > 0 && isInvokeFrame(calls[len(calls)-1].Function) {
				calls = calls[:len(calls)-1]
			}
			return calls
		}
	}

	isSlot := func(c profile.Call) bool {
		return c.Function == slotFunction || c.Function == programFunction
	}
	if waits || slices.ContainsFunc(calls, isSlot) { // the slot is preparing a task or sending its result
		return nil
	}
	return calls
}

// isInvokeFrame reports whether name is an intermediate frame between [task.Function.Invoke]
// and the task's function.
func isInvokeFrame(name string) bool {
	return strings.HasPrefix(name, invokePackage) || strings.HasPrefix(name, "reflect.")
}

// nonTaskFrames returns the frames of a busy goroutine, unless it is the sampler itself.
func nonTaskFrames(stack []uintptr) []profile.Call {
	calls := profile.CallsIfBusy(stack)
	if slices.ContainsFunc(calls, func(c profile.Call) bool { return c.Function == readFunction }) {
		return nil
	}
	return calls
}
