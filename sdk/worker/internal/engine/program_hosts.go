package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/calls"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/state"
)

// newPrograms creates the manager for the worker's program hosts.
func (w *Worker) newPrograms() *parent.Programs {
	w.output = newHostedOutput(w)

	return parent.New(parent.Settings{
		Open:          w.openAnyProgram,
		Args:          w.python.args,
		OwnEnviron:    w.python.environ,
		Environ:       w.taskEnvironment,
		Command:       w.settings.ProgramCommand,
		Slots:         w.settings.NThreads,
		HandleRequest: w.handleProgramRequest,
		OnExit:        w.reportLostValues,
		Died:          w.python.recordExit,
		Blocked:       w.setBlocked,
		Print:         w.printHosted,
		Logger:        w.logs,
		OwnLogger:     w.logs.Relay(),
		IdleTimeout:   w.settings.Tuning.ProgramIdleTimeout,
		Welcome:       w.Welcome,
	})
}

// Welcome describes the worker to a program host or layer.
func (w *Worker) Welcome() programhost.Welcome {
	// The Python process can have another working directory.
	options := w.settings.Security.ForWorkers().WithAbsolutePaths()
	options.TokenFile = absolutePath(options.TokenFile)

	security, _ := json.Marshal(options) // always representable as JSON
	return programhost.Welcome{
		Worker:          w.address,
		Name:            w.name,
		Scheduler:       w.Scheduler(),
		LocalDirectory:  absolutePath(w.directory.Path()),
		Threads:         w.settings.NThreads,
		LogLevel:        w.logs.GetLevel().String(),
		Security:        security,
		ProfileInterval: w.profileInterval().Seconds(),
		MemoryTarget:    w.memoryLimits().Target,
	}
}

// absolutePath resolves a path that is not empty, if the working directory is known.
func absolutePath(path string) string {
	absolute, err := filepath.Abs(path)
	if err != nil || path == "" {
		return path
	}
	return absolute
}

// taskEnvironment returns the environment of the processes that run tasks. It is read
// each time, so that it includes the variables that the worker class has set.
func (w *Worker) taskEnvironment() []string {
	return process.WithDefaults(os.Environ(), w.settings.Environment)
}

// openAnyProgram returns the executable of a client program or of the Python process.
func (w *Worker) openAnyProgram(ctx context.Context, id string) (*program.Executable, error) {
	if id == PythonHost {
		return w.python.open()
	}
	return w.settings.OpenProgram(ctx, id)
}

// openProgram opens the executable of a client program that the scheduler has accepted.
// The caller must close it.
func (w *Worker) openProgram(ctx context.Context, id string) (*program.Executable, error) {
	start := time.Now()
	executable, err := w.newFetcher().Open(ctx, id)
	if errors.Is(err, delivery.ErrElsewhere) || (err != nil && w.hadOutageSince(state.UnixSeconds(start))) {
		err = fmt.Errorf("%w: %w", task.ErrReschedule, err)
	}
	return executable, err
}

func (w *Worker) newFetcher() *delivery.Fetcher {
	return &delivery.Fetcher{
		Worker: w.address,
		Store:  w.settings.Programs,
		Logger: w.logs,
		Peers:  w.programPeers,
		Call: func(ctx context.Context, request wire.Msg, reply wire.Body) error {
			return w.pool.Call(ctx, w.settings.Scheduler, request, reply)
		},
	}
}

// newProgramPeers returns the worker's part in passing programs and environments from host to host.
func (w *Worker) newProgramPeers() *delivery.Peers {
	return &delivery.Peers{
		Dial: delivery.DialOnce(w.settings.Transports),
		Wire: w.settings.Wire,
		Address: func(context.Context) string {
			if slices.Contains(w.settings.BlockedHandlers, delivery.ReadOp) {
				return ""
			}
			return w.address
		},
	}
}

// reportLostValues reports to the scheduler the results that were lost when a program
// host exited.
func (w *Worker) reportLostValues() {
	w.inbox.Do(func(s *taskState) {
		var lost []state.Lost
		s.machine.Each(func(t *state.Task) {
			if v, ok := t.Data.(*parent.Value); ok && v.Lost() != nil {
				lost = append(lost, state.Lost{Key: t.Key, From: v})
			}
		})
		w.apply(s, lost)
	})
}

// closePrograms stops the program hosts, which also terminates functions that ignore
// their context.
func (w *Worker) closePrograms() {
	w.python.tearDownClass()

	ctx, cancel := context.WithTimeout(context.Background(), closeProgramsTimeout)
	defer cancel()
	w.programs.Close(ctx)
	w.python.closeEnvironment()
	w.output.printer.Flush(ctx)
}

// otherProgram returns the program named in request and reports whether it differs from
// this process's program.
func (w *Worker) otherProgram(request wire.Opaque) (id string, other bool) {
	field, _ := request.Field(hook.ProgramField)
	id = field.Text()
	return id, id != "" && !w.isOwnProgram(id)
}

// isOwnProgram reports whether id is this process's program. It does not hash the executable for Python.
func (w *Worker) isOwnProgram(id string) bool {
	return id != PythonHost && id == w.ownProgram()
}

// ownProgram returns the ID of the program whose functions run in this process, if any.
func (w *Worker) ownProgram() string {
	if w.settings.HostsAllFunctions {
		return ""
	}

	id, err := program.Self()
	if err != nil && !w.programErrorLogged.Swap(true) { // log only once
		w.logs.Warn("failed to identify the worker's own program; running all program functions in separate processes",
			"error", err)
	}
	return id
}

// borrowProgramHost returns a connection for calling functions in a program host.
func (w *Worker) borrowProgramHost(ctx context.Context, program string, near *parent.Value) (calls.Connection, error) {
	switch {
	case program == PythonHost:
		if err := w.python.checkAllowed(); err != nil {
			return nil, err
		}
	case isPythonProgram(program):
		if err := w.python.admit(ctx, program); err != nil {
			return nil, err
		}
		program = PythonHost
	}

	conn, err := w.programs.Borrow(ctx, program, near)
	if err != nil {
		return nil, err // avoid a non-nil interface holding a nil *Connection
	}
	return conn, nil
}

// HandleLayerRequest handles a request that a layer makes in the manner of a program host.
func (w *Worker) HandleLayerRequest(op string, body wire.Opaque) (wire.Opaque, error) {
	return w.handleProgramRequest(w.ctx, "", &programhost.Request{Op: op, Body: body})
}

// handleProgramRequest handles a request from a program host.
func (w *Worker) handleProgramRequest(ctx context.Context, program string, r *programhost.Request) (wire.Opaque, error) {
	switch r.Op {
	case programhost.OpRejoin:
		return wire.Opaque{}, w.calls.Rejoin(ctx, r.Run)
	case programhost.OpLogEvent:
		topic, _ := r.Body.Field("topic")
		msg, _ := r.Body.Field("msg")
		return wire.Opaque{}, w.sendEvent(topic, msg)
	case programhost.OpLog:
		w.logHosted(r.Body)
		return wire.Opaque{}, nil
	case programhost.OpKeys:
		return wire.BodyOpaque(wire.KeySet(w.Keys()))
	case programhost.OpTasks:
		return w.taskStates(r.Body)
	case programhost.OpIdentity:
		return wire.OpaqueOf(w.identity())
	case programhost.OpScatter:
		if program == PythonHost {
			return wire.Opaque{}, w.storeFromPython(r.Run, r.Body)
		}
	case opImports:
		w.reportImports(r.Body)
		return wire.Opaque{}, nil
	case opScheduler:
		if program == PythonHost {
			return w.askScheduler(ctx, r.Body)
		}
	case opOutput:
		return wire.Opaque{}, w.sendTaskOutput(r.Body)
	case opHold:
		if program == PythonHost {
			return wire.Opaque{}, w.holdInPython(r.Body)
		}
	case programhost.OpChangeWorker:
		if program == PythonHost {
			return wire.Opaque{}, w.python.changeWorker(r.Body)
		}
	}

	return wire.Opaque{}, fmt.Errorf("worker: unknown request %q from program host", r.Op)
}

// callProgram forwards a request to one of the program's processes.
func (w *Worker) callProgram(program, op string, request wire.Opaque) any {
	reply, err := w.programs.Request(w.ctx, program, op, request)
	if err != nil {
		return wire.FailureOf(err)
	}
	return reply
}

// hostedActor returns the actor named in request if it lives in a program host, or nil
// otherwise. The caller must release it.
func (w *Worker) hostedActor(request wire.Opaque) *parent.Value {
	field, _ := request.Field("actor")
	key, _, err := wire.ParseKey(field.Raw)
	if err != nil {
		return nil // package actors reports the error
	}

	var found *parent.Value
	w.inbox.Do(func(s *taskState) {
		if t := s.machine.Task(key); t != nil {
			if v, ok := t.Data.(*parent.Value); ok {
				// Retain it inside the inbox, before the scheduler can free the key.
				v.Retain()
				found = v
			}
		}
	})

	return found
}

// callActor handles actor operations.
func (w *Worker) callActor(op string, request wire.Opaque) any {
	v := w.hostedActor(request)
	if v == nil {
		return w.actors.Call(op, request)
	}
	defer v.Release()

	reply, err := v.Request(w.ctx, op, request)
	if err != nil {
		return wire.FailureOf(err)
	}
	return reply
}
