package gdask

import (
	"errors"
	"fmt"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/internal/lease"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// TaskError reports that a task's function returned an error or panicked. Its fields
// are:
//
//	Key       wire.Key    // task that failed; Key.String() formats it as Dask does
//	Message   string      // error message
//	Stack     string      // panic stack trace or Python traceback, if any
//	Exception wire.Opaque // encoded error; a pickle if it came from a Python worker
type TaskError = client.TaskError

// KilledWorkerError reports that workers died while running a task more times than the
// scheduler's allowed-failures option permits. Its fields are:
//
//	Task     *TaskError
//	Attempts []WorkerDeath // how each worker died; nil with a Dask scheduler
type KilledWorkerError = client.KilledWorkerError

// WorkerDeath describes how a worker, or one of its program hosts, died while running a
// task. Its fields are:
//
//	Name        string
//	Address     string
//	Host        string
//	Reported    bool     // if false, only the disconnect is known and the fields below are unset
//	ExitCode    int
//	Signal      string   // such as "killed"; "" if the worker exited on its own
//	OutOfMemory bool     // whether it was killed for using too much memory
//	LastLog     []string // last lines of output, oldest first
//	ProgramName string   // program whose process died; "" for the worker itself
//	Cause       string   // why the worker killed that process; "" if it did not
//	UsedBytes   int64    // the worker's total memory use when it killed that process; 0 if unknown
//	Inferred    bool     // whether OutOfMemory is only concluded from the worker's last memory use
type WorkerDeath = client.WorkerDeath

// CancelledError reports that a future was cancelled, by this client or another. Its
// fields are:
//
//	Key    wire.Key
//	Reason string // such as "user" or "lost dependencies"
//	Msg    string // additional detail, if any
type CancelledError = client.CancelledError

// An AdmissionError means that one of the scheduler's admission plugins has rejected a task, one of its
// dependencies or a request. It has the plugin's name and reason.
type AdmissionError = wire.AdmissionError

// FuturesCancelledError is returned by [Wait] if any futures were cancelled. Use
// errors.As to get the [*CancelledError] of the first one. Its only field is:
//
//	ByReason map[string][]wire.Key
type FuturesCancelledError = client.FuturesCancelledError

// ConnectionError reports that a future's client lost its connection to the scheduler
// and could not reconnect in time. Its fields are:
//
//	Address string // scheduler address
//	Err     error  // why the connection broke and why the last reconnect attempt failed
type ConnectionError = client.ConnectionError

// ActorLostError reports that an actor's worker was lost. Its fields are:
//
//	Key     wire.Key
//	Address string // worker address, if known
//	Err     error  // error observed by the caller; may be nil
type ActorLostError = actor.LostError

// ActorCallError reports that an actor's method returned an error or panicked. Its
// fields are:
//
//	Key       wire.Key    // actor's key
//	Method    string
//	Message   string      // error message
//	Stack     string      // panic stack trace, if any
//	Exception wire.Opaque // encoded error; a pickle if it came from a Python worker
type ActorCallError = actor.CallError

// CopiesError is returned by [Admin.Replicate], [Admin.Rebalance] and [Scatter] when
// results cannot be copied, because they are not in memory or no worker can accept them.
// Its fields are:
//
//	Op   string // "replicate" or "rebalance"
//	Keys []wire.Key
type CopiesError = client.CopiesError

// Errors returned by operations on datasets, metadata, queues and locks.
var (
	ErrNotFound = client.ErrNotFound // no such queue, dataset or metadata
	ErrExists   = client.ErrExists   // dataset already exists
	ErrNotHeld  = client.ErrNotHeld  // lock or lease already released, or revoked by the scheduler
	ErrLockLost = lease.ErrLost      // why the context of a lock's holder was cancelled
)

// Errors returned by operations on futures.
var (
	ErrClosed   = client.ErrClosed   // the client was closed
	ErrReleased = client.ErrReleased // the future was released

	// ErrNoneLeft is returned by [Completed.Next] once every future has been returned.
	ErrNoneLeft = errors.New("gdask: no futures left")
)

// Permanent marks an error that a retry would not fix. A task that returns it, directly or
// wrapped, fails regardless of Options.Retries. The result has the message of err and wraps
// it. Permanent(nil) is nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return knownerrors.Mark(err, knownerrors.ErrPermanent)
}

// RegisterError registers a sentinel error so that errors.Is matches it even when it was
// returned in another process:
//
//	var ErrEmpty = gdask.RegisterError("empty", errors.New("the file is empty"))
//
//	_, err := count.Submit(c, name).Result(ctx)
//	if errors.Is(err, ErrEmpty) { ... }
//
// It returns err. Like [Func], it must be called in a package-level variable declaration.
// If the name is already in use or Main has already started, [Main] and [NewClient]
// report an error.
//
// Context errors, io.EOF, io.ErrUnexpectedEOF, fs.ErrExist, fs.ErrNotExist,
// fs.ErrPermission and this package's errors are already registered. For unregistered
// errors, only the message is preserved.
func RegisterError(name string, err error) error {
	registrationErrors.add(registrationError(name, knownerrors.Register(name, err)))
	return err
}

// RegisterErrorType registers the error type E so that errors.As matches it even when the
// error was returned in another process. As with a task's result, its fields must be
// serializable. For errors larger than 64 KiB, only the message is preserved. Call it
// from an init function:
//
//	func init() { gdask.RegisterErrorType[*SyntaxError]("syntax") }
func RegisterErrorType[E error](name string) {
	registrationErrors.add(registrationError(name, task.RegisterErrorType[E](name)))
}

func registrationError(name string, err error) error {
	if err != nil {
		return fmt.Errorf("gdask: error %q: %w", name, err)
	}
	return checkNotRunning(fmt.Sprintf("error %q", name))
}

// encodedError holds the parts of a function's error that reach other processes.
type encodedError struct {
	Message, Stack string
	Known          []byte
}

func encodeError(err error) encodedError {
	encoded := encodedError{Message: err.Error(), Known: knownerrors.Encode(err)}
	if panicked, ok := errors.AsType[*task.PanicError](err); ok {
		encoded.Stack = panicked.Stack
	}
	return encoded
}

func (e encodedError) decode(key wire.Key) error {
	return client.NewTaskError(key, e.Message, e.Stack, e.Known)
}

// failedTask is the serialized form of a TaskError.
type failedTask struct {
	Key            wire.Key
	Message, Stack string
}

// killedWorker is the serialized form of a KilledWorkerError.
type killedWorker struct {
	Key            wire.Key
	Message, Stack string
	Attempts       []WorkerDeath
}

// actorCall is the serialized form of an ActorCallError.
type actorCall struct {
	Key                    wire.Key
	Method, Message, Stack string
}

// registerBuiltinErrors registers this package's errors, which a function may return if it
// uses a client or an actor.
func registerBuiltinErrors() error {
	return errors.Join(
		knownerrors.Register("gdask.ErrNotFound", ErrNotFound),
		knownerrors.Register("gdask.ErrExists", ErrExists),
		knownerrors.Register("gdask.ErrNotHeld", ErrNotHeld),
		knownerrors.Register("gdask.ErrLockLost", ErrLockLost),
		knownerrors.Register("gdask.ErrReleased", ErrReleased),
		knownerrors.Register("gdask.ErrNoneLeft", ErrNoneLeft),
		knownerrors.Register("gdask.ErrReschedule", ErrReschedule),
		task.RegisterErrorType[*CancelledError]("gdask.CancelledError"),
		task.RegisterErrorType[*ActorLostError]("gdask.ActorLostError"),
		task.RegisterErrorType[*task.LostDataError]("gdask.LostDataError"),
		task.RegisterErrorFields("gdask.TaskError",
			func(e *TaskError) failedTask { return failedTask{Key: e.Key, Message: e.Message, Stack: e.Stack} },
			func(f failedTask) *TaskError { return &TaskError{Key: f.Key, Message: f.Message, Stack: f.Stack} }),
		task.RegisterErrorFields("gdask.KilledWorkerError", func(e *KilledWorkerError) killedWorker {
			return killedWorker{Key: e.Task.Key, Message: e.Task.Message, Stack: e.Task.Stack, Attempts: e.Attempts}
		}, func(k killedWorker) *KilledWorkerError {
			return &KilledWorkerError{
				Task:     &TaskError{Key: k.Key, Message: k.Message, Stack: k.Stack},
				Attempts: k.Attempts,
			}
		}),
		task.RegisterErrorFields("gdask.ActorCallError", func(e *ActorCallError) actorCall {
			return actorCall{Key: e.Key, Method: e.Method, Message: e.Message, Stack: e.Stack}
		}, func(c actorCall) *ActorCallError {
			return &ActorCallError{Key: c.Key, Method: c.Method, Message: c.Message, Stack: c.Stack}
		}),
	)
}
