package gdask

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"time"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// Options controls how tasks run. The zero value uses Dask's defaults. Apply options to
// one function with [Task.With] or [Function.With], or to every call made through a client with
// [Client.Annotate].
type Options struct {
	// Key is the task's key. If empty, the key is the function's name followed by a hash
	// of the arguments, or by a random string if the call is impure. For Map, Key is a prefix: the keys are "key-0", "key-1", and so
	// on. While a key is in use, a different call with the same key fails.
	Key string

	// Keys specifies one key for each call in a Map.
	Keys []string

	// BatchSize is the number of calls that Map sends at a time. The scheduler starts
	// running each batch while the next is being prepared. By default, batches start at
	// 64 calls and grow to 1024. For Stream, it limits the number of items in a chunk.
	BatchSize int

	// Impure gives each call a unique key, so that it always runs. By default, calls to a
	// [Function] with equal arguments share one task, which runs only once while any future for
	// it exists. A [Task] is impure unless it was declared with [Task.Pure].
	Impure bool

	// Priority orders tasks: those with a higher priority run first. The default is 0.
	Priority float64

	// Retries is the number of times a failed task is retried, unless its error is [Permanent].
	//
	// A retry runs on another worker if one is free or soon will be. If every attempt fails,
	// the future returns the last error. [ErrReschedule] does not use up a retry.
	Retries int

	// RetryDelay is how long the first retry waits, without occupying a worker. The delay doubles
	// with each retry, up to ten minutes, and may be exceeded by a quarter of a second. Zero retries
	// immediately.
	//
	// A scheduler restart ends the wait.
	RetryDelay time.Duration

	// Workers restricts the task to workers with the given addresses, names or hosts. If
	// nil, any worker may run it.
	Workers []string

	// AllowOtherWorkers lets the task run elsewhere if none of Workers is running.
	AllowOtherWorkers bool

	// Resources lists the amount of each named resource that the task holds on its worker
	// while running.
	Resources map[string]float64

	// Threads is the number of its worker's threads that the task occupies while running,
	// for a function that is itself parallel. The default is 1.
	Threads int

	// Memory is the number of bytes of its worker's memory limit that the task reserves while
	// running. It limits how many tasks run concurrently, and is not enforced.
	//
	// Stored results do not count against reservations. If the worker has no limit, the bytes
	// are reserved from the machine's memory.
	Memory int64

	// Timeout limits how long each attempt of the task may run; every retry gets the full
	// duration. Zero means no limit. Time spent waiting for a worker or for inputs is not
	// counted, but time after [Secede] is.
	//
	// When the timeout expires, the function's context is cancelled and the task fails
	// with an error that matches context.DeadlineExceeded, even if the function later
	// returns a result.
	//
	// Go cannot stop a function that ignores its context. The task still fails shortly
	// afterward, but the function keeps running and holds its thread and Resources for a
	// grace period equal to the timeout, clamped to between one second and one minute.
	// They are then given to other tasks, even if the function is still running. "gdask
	// status" lists such functions. A retry starts only once the function has returned or
	// its worker has been replaced; if neither happens within two minutes, the task fails.
	//
	// The timeout does not advance while the worker is suspended, as by "scontrol suspend".
	Timeout time.Duration

	// Annotations holds named values that the task can read with [CurrentTask] and that
	// the scheduler displays. A value of type func(key string) any is called once per
	// task to compute the annotation.
	Annotations map[string]any
}

// Annotate returns a client that applies o as the default options for every task
// submitted through it. Options set with [Function.With] or a later Annotate take
// precedence, except that Annotations are merged. Key, Keys and BatchSize are ignored.
// The returned client shares c's connection; close only the original.
//
//	urgent := c.Annotate(gdask.Options{Priority: 10})
//	f := Work.Submit(urgent, 1)
func (c *Client) Annotate(o Options) *Client {
	o.Key = ""
	o.Keys = nil
	o.BatchSize = 0

	merged := o
	if c.options != nil {
		merged = c.options.merge(o)
	}

	view := *c
	view.options = &merged
	return &view
}

// merge returns o overridden by the fields that are set in inner.
func (o Options) merge(inner Options) Options {
	o.Key = inner.Key
	o.Keys = inner.Keys
	o.BatchSize = inner.BatchSize
	o.Impure = o.Impure || inner.Impure
	o.Priority = cmp.Or(inner.Priority, o.Priority)
	o.Retries = cmp.Or(inner.Retries, o.Retries)
	o.RetryDelay = cmp.Or(inner.RetryDelay, o.RetryDelay)
	o.Timeout = cmp.Or(inner.Timeout, o.Timeout)
	o.Threads = cmp.Or(inner.Threads, o.Threads)
	o.Memory = cmp.Or(inner.Memory, o.Memory)
	o.AllowOtherWorkers = o.AllowOtherWorkers || inner.AllowOtherWorkers

	if inner.Workers != nil {
		o.Workers = inner.Workers
		o.AllowOtherWorkers = inner.AllowOtherWorkers
	}
	if inner.Resources != nil {
		o.Resources = inner.Resources
	}

	if len(o.Annotations) > 0 && len(inner.Annotations) > 0 {
		o.Annotations = maps.Clone(o.Annotations)
		maps.Copy(o.Annotations, inner.Annotations)
	} else if len(inner.Annotations) > 0 {
		o.Annotations = inner.Annotations
	}

	return o
}

// add is like merge, but keeps everything that inner does not set, including single resources.
func (o Options) add(inner Options) Options {
	sum := o.merge(inner)
	sum.BatchSize = cmp.Or(inner.BatchSize, o.BatchSize)
	if inner.Key == "" && inner.Keys == nil {
		sum.Key = o.Key
		sum.Keys = o.Keys
	}

	if len(o.Resources) > 0 && len(inner.Resources) > 0 {
		sum.Resources = maps.Clone(o.Resources)
		maps.Copy(sum.Resources, inner.Resources)
	}
	return sum
}

func (o *Options) check() error {
	switch {
	case o.Retries < 0:
		return fmt.Errorf("gdask: invalid Retries %d: must not be negative", o.Retries)
	case o.RetryDelay < 0:
		return fmt.Errorf("gdask: invalid RetryDelay %v: must be positive, or 0 to retry immediately", o.RetryDelay)
	case o.Threads < 0:
		return fmt.Errorf("gdask: invalid Threads %d: must be positive, or 0 for one thread", o.Threads)
	case o.Memory < 0:
		return fmt.Errorf("gdask: invalid Memory %d: must be a positive number of bytes, or 0 to reserve none", o.Memory)
	case o.Timeout < 0:
		return fmt.Errorf("gdask: invalid Timeout %v: must be positive, or 0 for no limit", o.Timeout)
	case math.IsNaN(o.Priority) || math.IsInf(o.Priority, 0):
		return fmt.Errorf("gdask: invalid Priority %v: must be finite", o.Priority)
	case o.AllowOtherWorkers && len(o.Workers) == 0:
		return errors.New("gdask: AllowOtherWorkers requires Workers; list the preferred workers")
	}

	for name, n := range o.Resources {
		if !(n >= 0) || math.IsInf(n, 0) {
			return fmt.Errorf("gdask: invalid amount %v for resource %s: must be finite and not negative", n, name)
		}
	}
	return nil
}

// checkUnkeyed is like check, for an operation that decides itself how many tasks to submit.
func (o *Options) checkUnkeyed(operation string) error {
	if o.Key != "" || o.Keys != nil {
		return fmt.Errorf("gdask: %s chooses the keys of its tasks; remove Key and Keys from the options", operation)
	}
	if o.BatchSize < 0 {
		return fmt.Errorf("gdask: invalid BatchSize %d: must be positive, or 0 for the default", o.BatchSize)
	}
	return o.check()
}

// resources returns Resources plus the reserved entries for Threads and Memory.
func (o *Options) resources() wire.Resources {
	if o.Threads <= 1 && o.Memory <= 0 {
		return o.Resources
	}

	all := wire.Resources{}
	maps.Copy(all, o.Resources)
	if o.Threads > 1 {
		all[wire.ThreadsResource] = float64(o.Threads)
	}
	if o.Memory > 0 {
		all[wire.MemoryResource] = float64(o.Memory)
	}
	return all
}

func (o *Options) hasAnnotations() bool { return len(o.Annotations) > 0 || o.RetryDelay > 0 }

// annotations returns the encoded annotations for the task with the given key.
func (o *Options) annotations(key string) (wire.Opaque, error) {
	if !o.hasAnnotations() {
		return wire.Opaque{}, nil
	}

	values := make(map[string]any, len(o.Annotations))
	for name, v := range o.Annotations {
		if compute, ok := v.(func(key string) any); ok {
			v = compute(key)
		}
		values[name] = v
	}

	if o.RetryDelay > 0 {
		values[wire.RetryDelayAnnotation] = o.RetryDelay.Seconds()
	}

	encoded, err := task.EncodeValue(values)
	if err != nil {
		return encoded, fmt.Errorf("gdask: annotations of %s: %w", key, err)
	}
	return encoded, nil
}
