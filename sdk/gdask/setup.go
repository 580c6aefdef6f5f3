package gdask

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/task"
)

// The setup call is sent with every task. A process therefore cannot run a task without it, however
// late it started, and nothing stays in a shared cluster that would configure the program's next run.
const (
	setupAnnotation = "gdask_setup"
	maxSetupBytes   = 32 << 10

	// setupTimeout limits how long a task waits for those with another setup, which may be waiting for it.
	setupTimeout = 5 * time.Minute
)

// A Setup prepares worker processes from a value of type V. Create one with [DefineSetup].
type Setup[V any] struct{ function *Function[any] }

// DefineSetup registers a function that prepares a worker process for the program's tasks.
// Workers never call the function passed to [Main], so this is the place to set global variables
// from flags, call slog.SetDefault, or open a database. Like [Define], call it in a
// package-level variable declaration. Then pass the result of [Setup.With] to [NewClient].
//
// The function runs once in each process, before the first task or actor of that client. Its context
// belongs to the process, so it continues if the tasks that wait for it time out or are cancelled. If it
// fails, so do those tasks, and the next task tries again. [Run] does not trigger it.
//
// Runs of one executable on a shared cluster use the same processes. If their values differ,
// their tasks take turns, and the function runs again at each change. A task fails instead of
// waiting for one that has a [TaskClient] open. The runs share results only through Options.Key, and
// through pure calls that [Function.Delay] created for another client than [DefaultClient].
//
// A task also fails after waiting five minutes for its turn. Actor methods do not wait, and
// see the latest setup.
func DefineSetup[V any](name string, fn func(context.Context, V) error) *Setup[V] {
	s := &Setup[V]{Func[any](name, fn)}
	if s.function.err == nil {
		functions.BeforeCall(currentSetup.enter)
	}
	return s
}

// A SetupValue is an argument for [NewClient]. Create one with [Setup.With].
type SetupValue struct {
	call []byte // from task.Call.Pack
	err  error
}

// With returns the argument for [NewClient] that sets up workers from v. The value is sent
// with every task, so it is limited to 32 KiB, and worker classes and admission plugins can read it.
func (s *Setup[V]) With(v V) SetupValue {
	f := s.function
	if f.err != nil {
		return SetupValue{err: f.err}
	}

	call, err := f.fn.NewCall(v)
	if err != nil {
		return SetupValue{err: err}
	}

	packed, err := call.Pack()
	if len(packed) > maxSetupBytes {
		err = fmt.Errorf("gdask: the value for setup %q takes %s, but the limit is %s; pass a file name, or use Scatter",
			f.name, units.FormatBytes(int64(len(packed))), units.FormatBytes(maxSetupBytes))
	}
	return SetupValue{call: packed, err: err}
}

// useSetup attaches a setup call, if there is one, to all tasks of a new client.
func (c *Client) useSetup(call []byte) {
	if len(call) > 0 {
		c.setup = string(call)
		c.options = &Options{Annotations: map[string]any{setupAnnotation: call}}
	}
}

// setupOf returns the setup call of the task that ctx belongs to, or "".
func setupOf(ctx context.Context) string {
	call, _ := taskAnnotation(ctx, setupAnnotation)
	return call.Text()
}

var currentSetup = processSetup{changed: make(chan struct{})}

// processSetup lets only tasks with the same setup run concurrently.
type processSetup struct {
	mu      sync.Mutex
	call    string        // the setup that is in effect; "" while one runs, and after it has failed
	running *setupRun     // nil unless one runs
	tasks   int           // tasks that are running with call, or waiting for running
	clients int           // open clients of those tasks
	changed chan struct{} // closed and replaced when a waiting task may continue
}

// setupRun is one call of a setup function.
type setupRun struct {
	call   string
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid once done is closed

	isAbandoned bool // it was cancelled for another setup; guarded by processSetup.mu
}

// inSetup marks the context of a setup function, which is itself a registered function.
type inSetup struct{}

// enter prepares the process for a task, which must call leave when it finishes.
func (p *processSetup) enter(ctx context.Context) (leave func(), err error) {
	call := setupOf(ctx)
	if call == "" || ctx.Value(inSetup{}) != nil {
		return func() {}, nil
	}

	run, err := p.awaitTurn(ctx, call)
	if err != nil || run == nil {
		return p.leave, err
	}

	select {
	case <-run.done:
		err = run.err
	case <-ctx.Done():
		err = ctx.Err()
	}

	if err != nil {
		p.leave()
		return nil, fmt.Errorf("set up the worker process: %w", err)
	}
	return p.leave, nil
}

// awaitTurn counts the caller among the tasks once the process has its setup, or is free to get it.
// It returns the run of the setup function that the caller must wait for, or nil.
func (p *processSetup) awaitTurn(ctx context.Context, call string) (*setupRun, error) {
	p.mu.Lock()
	for !p.admits(call) {
		// A setup that hangs must not block other runs of the program once its own tasks are gone.
		if p.running != nil && p.tasks == 0 {
			p.running.isAbandoned = true
			p.running.cancel()
		}

		changed := p.changed
		hasNestedTasks := p.call != "" && p.clients > 0
		p.mu.Unlock()

		// The other run's tasks may be waiting for this thread, or for a process that this run is using.
		if hasNestedTasks {
			return nil, errSetupBusy
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(setupTimeout):
			return nil, fmt.Errorf("a setup has not finished after %v, or %w", setupTimeout, errSetupBusy)
		}
		p.mu.Lock()
	}
	defer p.mu.Unlock()

	p.tasks++
	if p.call != call && p.running == nil {
		p.start(ctx, call)
	}
	return p.running, nil
}

func (p *processSetup) admits(call string) bool {
	if p.running != nil {
		return p.running.call == call && !p.running.isAbandoned
	}
	return p.call == call || p.tasks == 0
}

// start runs a setup function in a goroutine, which only the exit of the process stops. The caller must hold p.mu.
func (p *processSetup) start(taskCtx context.Context, call string) {
	ctx, cancel := context.WithCancel(context.WithValue(context.WithoutCancel(taskCtx), inSetup{}, true))
	run := &setupRun{call: call, cancel: cancel, done: make(chan struct{}), err: errors.New("it called runtime.Goexit")}
	p.call = ""
	p.running = run

	go func() {
		defer p.finish(run)

		unpacked, err := task.Unpack([]byte(call))
		if err == nil {
			_, err = functions.Call(ctx, unpacked)
		}
		run.err = err
	}()
}

func (p *processSetup) finish(run *setupRun) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if run.err == nil && !run.isAbandoned {
		p.call = run.call
	} else {
		run.cancel()
	}
	p.running = nil
	close(run.done)
	p.notify()
}

var errSetupBusy = errors.New("the worker process is running tasks of this program that have " +
	"another setup value; give each run its own cluster, or pass the value as an argument")

func (p *processSetup) leave() {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.tasks--
	if p.tasks == 0 {
		p.clients = 0 // a task may have left one open
		p.notify()
	}
}

// addClients counts the clients that the task of ctx opens and closes.
func (p *processSetup) addClients(ctx context.Context, n int) {
	if setupOf(ctx) == "" {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	p.clients = max(0, p.clients+n)
	p.notify()
}

func (p *processSetup) notify() {
	close(p.changed)
	p.changed = make(chan struct{})
}
