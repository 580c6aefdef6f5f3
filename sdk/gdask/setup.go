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
// The function runs once in each process, before the first task or actor of that client. If it
// fails, so does that task, and the next task tries again. [Run] does not trigger it.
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
	tasks   int           // tasks that are running with it, or the one that is running it
	clients int           // open clients of those tasks
	changed chan struct{} // closed and replaced when a waiting task may continue
}

// inSetup marks the context of a setup function, which is itself a registered function.
type inSetup struct{}

// enter prepares the process for a task, which must call leave when it finishes.
func (p *processSetup) enter(ctx context.Context) (leave func(), err error) {
	call := setupOf(ctx)
	if call == "" || ctx.Value(inSetup{}) != nil {
		return func() {}, nil
	}

	isReady, err := p.await(ctx, call)
	if err != nil || isReady {
		return p.leave, err
	}

	unpacked, err := task.Unpack([]byte(call))
	if err == nil {
		_, err = functions.Call(context.WithValue(ctx, inSetup{}, true), unpacked)
	}
	if err != nil {
		p.leave()
		return nil, fmt.Errorf("set up the worker process: %w", err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.call = call
	p.notify()
	return p.leave, nil
}

// await counts the caller as a running task once the process has its setup, or is free to get it.
func (p *processSetup) await(ctx context.Context, call string) (isReady bool, err error) {
	p.mu.Lock()
	for p.call != call && p.tasks > 0 {
		changed := p.changed
		hasNestedTasks := p.call != "" && p.clients > 0
		p.mu.Unlock()

		// The other run's tasks may be waiting for this thread, or for a process that this run is using.
		if hasNestedTasks {
			return false, errSetupBusy
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return false, ctx.Err()
		case <-time.After(setupTimeout):
			return false, fmt.Errorf("a setup has not finished after %v, or %w", setupTimeout, errSetupBusy)
		}
		p.mu.Lock()
	}
	defer p.mu.Unlock()

	p.tasks++
	if p.call != call {
		p.call = ""
	}
	return p.call == call, nil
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
