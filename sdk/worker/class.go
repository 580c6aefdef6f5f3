package worker

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/internal/pluginclass"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker/internal/engine"
)

// Kind is the kind of plugin that a worker class is.
const Kind = "worker"

// Names of the builtin worker classes.
const (
	Threadpool = "threadpool" // Dask's Worker: runs in the process that starts it
	Subprocess = "subprocess" // Dask's Nanny: the same in a supervised process
	Python     = "python"     // the same with a Python process, which runs what Dask's clients submit
	Dask       = "dask"       // workers of Dask itself, supervised in the same way; an installed plugin of this name goes first
)

// Aliases are Dask's names of the builtin worker classes.
func Aliases() map[string]string {
	return map[string]string{
		"Worker": Threadpool, "distributed.Worker": Threadpool, "dask.distributed.Worker": Threadpool,
		"Nanny": Subprocess, "distributed.Nanny": Subprocess, "dask.distributed.Nanny": Subprocess,
	}
}

// Class is a worker class. [New] makes one of an executor. It is safe for concurrent use.
//
// gdask calls it in this order:
//
//  1. Validate, as often as it likes: it changes nothing.
//  2. Configure, before the first worker, and again when the configuration changes. It
//     applies to the workers that are started afterwards.
//  3. Start, for each worker. See [Executor] for what happens then.
//  4. Drain or Stop of each [Running] worker that has not ended by itself.
//
// Without Configure, workers have the defaults of the configuration.
type Class struct {
	core    *pluginclass.Core[Executor]
	opts    classOptions
	process *engine.Process // shared by the workers of this process

	mu sync.Mutex // guards opts.logger
}

type classOptions struct {
	version      string
	capabilities []string
	runtimes     []string
	oneCall      bool
	python       func(ctx context.Context, dir string, env []string) (path string, args []string, err error)
	registry     *task.Registry
	transports   *comm.Set
	logger       hclog.Logger
}

// ClassOption is an optional property of a worker class. The options of its workers are
// [StartOptions].
type ClassOption func(*classOptions)

// Version sets the semantic version of the class; default "0.0.0".
func Version(v string) ClassOption { return func(o *classOptions) { o.version = v } }

// Capabilities adds names of optional abilities to the description of the class.
func Capabilities(names ...string) ClassOption {
	return func(o *classOptions) { o.capabilities = append(o.capabilities, names...) }
}

// Runtimes sets the runtimes of the tasks that the executor understands; default "go"
// alone, which are registered Go functions.
func Runtimes(names ...string) ClassOption {
	return func(o *classOptions) { o.runtimes = append(o.runtimes, names...) }
}

// PythonTasks has the workers also run the tasks of Dask's Python clients, in a process that each
// worker starts. script returns what to execute for it with the environment env, and writes the
// files that it needs below dir.
func PythonTasks(script func(ctx context.Context, dir string, env []string) (path string, args []string, err error)) ClassOption {
	return func(o *classOptions) { o.python, o.runtimes = script, append(o.runtimes, "go", "python") }
}

// Functions sets the Go functions that the workers can run; default none.
func Functions(reg *task.Registry) ClassOption { return func(o *classOptions) { o.registry = reg } }

// OneCallPerThread has [Executor.Execute] called at most as many times at once as a worker has
// threads, also for short tasks of other programs. It is for classes whose Execute needs something
// that each thread has once, such as a GPU. Such tasks then take several times as long,
// about 0.1 ms each.
func OneCallPerThread() ClassOption { return func(o *classOptions) { o.oneCall = true } }

// Transports sets the protocols that the workers can use; default those of package transports.
func Transports(set *comm.Set) ClassOption { return func(o *classOptions) { o.transports = set } }

// Logger sets where the log lines of the workers go; default nowhere.
func Logger(l hclog.Logger) ClassOption { return func(o *classOptions) { o.logger = l } }

// New makes a worker class. C is the struct of its configuration: json tags name the
// fields, tags default:"..." have their defaults, and doc:"..." explains them.
//
// For each worker, build gets a configuration of its own and returns the executor. If
// build or the executor is nil, tasks run as with [Task.Run]. build is also called to check a
// configuration, so it must not open or start anything: [Setup] and [Teardown] are for that. By
// sdk.FieldErrorf it says which field is wrong.
func New[C any](name string, build func(cfg *C) (Executor, error), options ...ClassOption) *Class {
	if build == nil {
		build = func(*C) (Executor, error) { return nil, nil }
	}
	c := &Class{core: pluginclass.New("worker class", name, build), process: engine.NewProcess()}
	for _, o := range options {
		o(&c.opts)
	}
	c.core.SetVersion(c.opts.version)
	return c
}

// Kind returns "worker".
func (c *Class) Kind() string { return Kind }

// Name returns the name by which users choose the class.
func (c *Class) Name() string { return c.core.Name() }

// Description describes a class to gdask and to users.
type Description struct {
	Kind         string          `json:"kind"`
	Name         string          `json:"name"`
	Version      string          `json:"version"`
	Capabilities []string        `json:"capabilities,omitempty"`
	Runtimes     []string        `json:"runtimes,omitempty"`
	ConfigSchema json.RawMessage `json:"config_schema,omitempty"` // JSON schema
}

// Describe returns the description of the class.
func (c *Class) Describe() Description {
	d := Description{
		Kind: Kind, Name: c.Name(), Version: c.core.Version(), Capabilities: c.opts.capabilities,
		Runtimes: c.opts.runtimes, ConfigSchema: c.core.Schema(),
	}
	if len(d.Runtimes) == 0 {
		d.Runtimes = []string{"go"}
	}
	return d
}

// RunsPython reports whether the workers run the tasks of Dask's Python clients, see [PythonTasks].
func (c *Class) RunsPython() bool { return c.opts.python != nil }

// Validate checks a configuration, a JSON object. The error for an unknown field
// suggests a known one.
func (c *Class) Validate(config []byte) error { return c.core.Validate(config) }

// Configure sets the configuration, a JSON object, of the workers that are started
// afterwards. Empty data means the defaults.
func (c *Class) Configure(config []byte) error { return c.core.Configure(config) }

// executor makes the executor of one worker, and calls its Setup.
func (c *Class) executor(ctx context.Context) (Executor, error) {
	ex, err := c.core.Make()
	if err != nil {
		return nil, err
	}
	if s, ok := ex.(Setup); ok {
		if err := s.Setup(ctx); err != nil {
			return nil, fmt.Errorf("worker class %s: setup: %w", c.Name(), err)
		}
	}
	return ex, nil
}

// SetDefaultLogger gives the class a logger unless it was made with one. A plugin
// process sends the log lines of its workers to gdask this way. It must be called
// before the first worker is started.
func (c *Class) SetDefaultLogger(l hclog.Logger) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.opts.logger == nil {
		c.opts.logger = l
	}
}
