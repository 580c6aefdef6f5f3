// Package failure describes task failures and builds the error messages that clients see.
package failure

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/wire"
)

// Cause describes why a task failed. It is shared by all of the task's dependents.
type Cause struct {
	Key                          wire.Key // the task that originally failed
	Exception, Traceback         wire.Opaque
	ExceptionText, TracebackText string
	Deaths                       []*Death // worker deaths blamed on the task
	KnownErrors                  []byte   // see package knownerrors
	Failed                       *Task    // history record of the task; nil until the task is erred
	Unrunnable                   bool     // no worker could run the task; not journaled

	memoryNote string // the part of ExceptionText that states how much memory the task needs, if any
	message    string // ExceptionText without the class, for built-in exceptions; not journaled
}

// IsComplete reports whether no further information about the failure is expected.
func (c *Cause) IsComplete() bool {
	n := len(c.Deaths)
	return n == 0 || c.Deaths[n-1].Reported || !c.Deaths[n-1].ReportExpected
}

// Text returns the error message, including the latest details of each worker death.
func (c *Cause) Text() string { return describeFailure(c.ExceptionText, c.Deaths) }

func describeFailure(exceptionText string, deaths []*Death) string {
	var b strings.Builder
	b.WriteString(exceptionText)
	for _, d := range deaths {
		b.WriteString("\n" + d.processName() + ": " + d.describe())
	}
	return b.String()
}

// Message returns the task-erred message for k, which is the failed task or one of its
// dependents.
func (c *Cause) Message(k wire.Key) *wire.TaskErred {
	m := &wire.TaskErred{
		Key:           k,
		Exception:     c.exceptionWithDeaths(),
		Traceback:     c.Traceback,
		ExceptionText: c.Text(),
		TracebackText: c.TracebackText,
		KnownErrors:   c.KnownErrors,
	}
	for _, d := range c.Deaths {
		m.Deaths = append(m.Deaths, d.WorkerDeath)
	}

	if c.Key != k {
		m.FailedTask = c.Key
	}
	return m
}

// exceptionWithDeaths returns the exception for Python clients, with a note describing
// each worker death and one for the task's memory need. Dask's KilledWorker has no field
// for these, but Python prints notes at the end of the traceback.
func (c *Cause) exceptionWithDeaths() wire.Opaque {
	exception, isOurs := strings.CutSuffix(c.Exception.Text(), ".")
	if len(c.Deaths) == 0 || !isOurs {
		return c.Exception
	}

	var notes []string
	for _, d := range c.Deaths {
		notes = append(notes, d.processName()+": "+d.describe())
	}

	if c.memoryNote != "" {
		notes = append(notes, c.memoryNote)
	}
	return wire.BytesOpaque(pickle.Value(exception).WithNotes(notes...).Bytes())
}

// The causes below are for tasks that fail without a worker reporting an exception.
// Python clients receive each one as a pickled exception.

func pickled(k wire.Key, exception pickle.Value, text string) *Cause {
	return &Cause{Key: k, Exception: wire.BytesOpaque(exception.Bytes()), ExceptionText: text}
}

// builtin returns a cause that carries a built-in Python exception.
func builtin(class string, k wire.Key, text string) *Cause {
	c := pickled(k, pickle.Call("builtins", class, pickle.Text(text)), class+": "+text)
	c.message = text
	return c
}

// KilledWorker returns the cause for a task that was running when too many workers or
// program hosts died.
func KilledWorker(k wire.Key, deaths []*Death, count, allowed int, lastAddress string) *Cause {
	lastWorker := pickle.Call("types", "SimpleNamespace").WithAttributes(map[string]pickle.Value{"address": pickle.Text(lastAddress)})
	exception := pickle.Call("distributed.scheduler", "KilledWorker", pickle.Text(k.String()),
		lastWorker, pickle.Int(allowed))
	c := pickled(k, exception, fmt.Sprintf("KilledWorker: %s died while processing task %s, but allowed-failures is %d; the last one was %s",
		countProcesses(count, deaths), k, allowed, lastAddress))
	c.Deaths = deaths
	return c
}

func countProcesses(count int, deaths []*Death) string {
	if slices.ContainsFunc(deaths, func(d *Death) bool { return d.ProgramName != "" }) {
		return units.Count(count, "process")
	}
	return units.Count(count, "worker")
}

// Unrunnable returns the cause for a task that no worker can run. requirements describes
// what the task needs, and found describes what the workers offer.
func Unrunnable(k wire.Key, requirements, found string) *Cause {
	return Unsupported(k, requirements, found+"; start a worker that meets these requirements, or change the task's restrictions")
}

// Unsupported returns the cause for a task whose runtime the cluster does not support.
// problem includes the fix.
func Unsupported(k wire.Key, requirements, problem string) *Cause {
	c := builtin("RuntimeError", k, fmt.Sprintf("no worker can run task %s, which requires %s: %s", k, requirements, problem))
	c.Unrunnable = true
	return c
}

// NoWorkerTimeout returns the cause for a task that timed out waiting for an eligible
// worker. Python clients receive the same exception that Dask raises.
func NoWorkerTimeout(unrunnable *Cause, waited time.Duration, named []string, resources wire.Resources) *Cause {
	class := "NoWorkerError"
	arguments := []pickle.Value{pickle.Text(unrunnable.Key.String())}
	if len(named) > 0 || len(resources) > 0 {
		var hosts, workers []string
		for _, w := range named {
			if strings.Contains(w, "://") {
				workers = append(workers, w)
			} else {
				hosts = append(hosts, w)
			}
		}

		class = "NoValidWorkerError"
		amounts := map[string]pickle.Value{}
		for name, amount := range resources {
			amounts[name] = pickle.Float(amount)
		}
		arguments = append(arguments, pickle.Set(hosts), pickle.Set(workers), pickle.Dict(amounts))
	}

	arguments = append(arguments, pickle.Float(waited.Seconds()))
	text := fmt.Sprintf("%s: waited for %v: %s", class, waited, unrunnable.message)
	c := pickled(unrunnable.Key, pickle.Call("distributed.scheduler", class, arguments...), text)
	c.Unrunnable = true
	return c
}

// ActorLost returns the cause for an actor whose worker was lost.
func ActorLost(k wire.Key) *Cause {
	return builtin("RuntimeError", k,
		fmt.Sprintf("Worker holding Actor was lost: the state of %s is gone; create the actor again", k))
}

// Overlap returns the cause for a task that would have run beside an earlier one.
func Overlap(k wire.Key, obstacle string) *Cause {
	return builtin("RuntimeError", k, fmt.Sprintf("task %s was not started, since it could write the same files as an earlier task: %s", k.Short(), obstacle))
}

// InputsTooLarge returns the cause for a task whose inputs exceed the worker's memory
// limit. It uses Dask's wording so that users can search for existing advice. last
// indicates that the task has no dependents.
func InputsTooLarge(k wire.Key, worker string, s Shortage, last bool) *Cause {
	text := fmt.Sprintf("Task %s has %s worth of input dependencies, but worker %s has memory_limit set to %s.",
		k, units.FormatBytes(s.InputBytes), worker, units.FormatBytes(s.Limit))
	if s.Shuffled {
		return builtin("MemoryError", k, text+" "+s.advice(0))
	}

	text += " Use smaller chunks, or raise memory_limit. " + s.advice(0)
	if last {
		text += " It seems like you called client.compute() on a huge collection. Consider writing to distributed storage or slicing/reducing first."
	}
	return builtin("MemoryError", k, text)
}

// NotAdmitted returns the cause for a task whose graph an admission plugin has rejected.
func NotAdmitted(k wire.Key, err *wire.AdmissionError) *Cause {
	return &Cause{Key: k, Exception: wire.BytesOpaque(err.Pickle()), ExceptionText: err.Error(), KnownErrors: knownerrors.Encode(err)}
}

// KeyOfOtherCall returns the cause for a task whose key, which the user named, belongs to a different call.
// Python's client recognizes the text; see namedcalls.py.
func KeyOfOtherCall(k wire.Key) *Cause {
	return builtin("ValueError", k, wire.KeyOfOtherCall(k))
}

// KeyConflict returns the cause for a task whose key belongs to a task of another environment.
func KeyConflict(k wire.Key) *Cause {
	return builtin("RuntimeError", k, fmt.Sprintf("key %s belongs to a task of another Python environment, whose result may differ; "+
		"use another key, create collections after the client and after edits, or release that environment's futures", k))
}
