package worker

import (
	"encoding/json"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/internal/pluginclass"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker/internal/engine"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// Kind is the plugin kind of worker classes.
const Kind = "worker"

// Names of the built-in worker classes.
const (
	Threadpool = "threadpool" // runs in the process that starts it, like Dask's Worker
	Subprocess = "subprocess" // runs in a supervised process, like Dask's Nanny
	Python     = "python"     // like Subprocess, but starts its Python process immediately
	Dask       = "dask"       // supervised Dask workers; an installed plugin named "dask" takes precedence
	Wrap       = "wrap"       // runs tasks behind a command line; an installed plugin named "wrap" takes precedence
)

// A Class is a worker class. Use [New] to create one. A Class is safe for concurrent use.
//
// gdask calls its methods in this order:
//
//  1. Validate, any number of times. It has no side effects.
//  2. Configure, before the first worker starts and whenever the configuration changes.
//     The configuration applies only to workers started afterward.
//  3. Start, once per worker. See [Executor] for the calls that follow.
//  4. Drain or Stop, on each [Running] worker that has not already exited.
//
// If Configure is never called, workers use the default configuration.
type Class struct {
	internalsHolder

	core       *pluginclass.Core[Executor]
	opts       classOptions
	configured Executor        // nil pointer to the configuration struct, if that is an Executor
	process    *engine.Process // shared by all workers in this process
	lossy      lossyCopies
	chained    []*Class // see Chain

	mu sync.Mutex // guards opts.logger
}

type classOptions struct {
	version       string
	capabilities  []string
	runtimes      []string // nil for the default
	listsRuntimes bool     // Runtimes was used
	functions     []*runtimeFunction
	err           error // mistakes in the options
	oneCall       bool
	startsFirst   bool
	noExecute     bool
	ownEngine     bool
	python        engine.PythonSettings
	registry      *task.Registry
	transports    *comm.Set
	logger        hclog.Logger
}

// A ClassOption configures a worker class. To configure individual workers, use [StartOptions].
type ClassOption func(*classOptions)

// Version sets the semantic version of the class. The default is "0.0.0".
func Version(v string) ClassOption { return func(o *classOptions) { o.version = v } }

// Capabilities adds the named optional features to the description of the class.
func Capabilities(names ...string) ClassOption {
	return func(o *classOptions) { o.capabilities = append(o.capabilities, names...) }
}

// Functions sets the Go functions that workers can run. By default there are none.
//
// Add functions to a task.NewRegistry with Register. Unlike a [Runtime], they keep their Go types,
// but only Go programs can call them. A program declares one like this:
//
//	var devices = gdask.FuncOf[[]string](gdask.WorkerProgram, "devices")
func Functions(reg *task.Registry) ClassOption { return func(o *classOptions) { o.registry = reg } }

// OneCallPerThread limits concurrent calls to [Executor.Execute] to the worker's thread
// count, even for short tasks that run in a program host. Use it when Execute needs a
// per-thread resource, such as a GPU. It makes short tasks several times slower, at about
// 0.1 ms each.
//
// Without this option, Execute gets up to 64 concurrent calls per thread if earlier tasks with the
// same prefix were short. These tasks stay on the worker even if they turn out to be slow, so long
// tasks should have their own function or key prefix.
func OneCallPerThread() ClassOption { return func(o *classOptions) { o.oneCall = true } }

// StartProgramsFirst has the worker start a task's program before it calls [Executor.Execute], so
// that a timer around [Task.Run] does not count the start. The program's initialization then runs
// even if Execute rejects the task. In a list, it applies only if every class with an Execute has it.
func StartProgramsFirst() ClassOption { return func(o *classOptions) { o.startsFirst = true } }

// NoExecute declares that Execute only calls [Task.Run], as [Passthrough] does, so the
// worker never calls it. A class that only prepares workers then costs nothing per task,
// and one that implements [Observe] costs less.
func NoExecute() ClassOption { return func(o *classOptions) { o.noExecute = true } }

// OwnEngine declares that the class cannot run as a layer, because it must be in the worker's
// process: for example, its Setup changes the limits or the directory that tasks inherit. A
// list can contain only one such class. [Functions], [Transports] and [PythonTasks] with a
// script imply it.
func OwnEngine() ClassOption { return func(o *classOptions) { o.ownEngine = true } }

// Transports sets the comm protocols that workers can use. The default is the built-in ones.
func Transports(set *comm.Set) ClassOption { return func(o *classOptions) { o.transports = set } }

// Logger sets the logger that workers use. By default, logs are discarded.
func Logger(l hclog.Logger) ClassOption { return func(o *classOptions) { o.logger = l } }

// New returns a worker class with the given name. C is its configuration struct: json
// tags name the fields, default:"..." tags set their defaults, and doc:"..." tags
// describe them.
//
// The build function is called for each worker with a fresh copy of the configuration,
// and returns that worker's executor. If build is nil or returns a nil executor, tasks
// are run with [Task.Run]. Because build is also called to validate configurations, it
// must not open or start anything; implement [Setup] and [Teardown] for that. It can
// report an invalid field with sdk.FieldErrorf.
//
// Fields can be strings, numbers, slices, maps or structs. An sdk.Bytes field accepts values such
// as "64KiB", and a time.Duration field accepts values such as "1m30s". A Go program that starts a
// cluster sets them in Plugins.Classes[name].Config of its cluster.LocalOptions.
func New[C any](name string, build func(cfg *C) (Executor, error), options ...ClassOption) *Class {
	if build == nil {
		build = func(*C) (Executor, error) { return nil, nil }
	}

	c := &Class{process: engine.NewProcess()}
	c.core = pluginclass.New("worker class", name, func(cfg *C) (Executor, error) {
		if c.opts.err != nil {
			return nil, c.opts.err
		}

		ex, err := build(cfg)
		if err != nil {
			return nil, err
		}
		return ex, c.opts.checkReceivers(ex)
	})

	c.configured, _ = any((*C)(nil)).(Executor)
	for _, o := range options {
		o(&c.opts)
	}

	c.core.SetVersion(c.opts.version)
	c.exposeInternals()
	return c
}

// Kind returns "worker".
func (c *Class) Kind() string { return Kind }

// Name returns the name that users specify to select the class.
func (c *Class) Name() string { return c.core.Name() }

// A Description holds the metadata that a class reports to gdask and its users.
type Description struct {
	Kind         string          `json:"kind"`
	Name         string          `json:"name"`
	Version      string          `json:"version"`
	Capabilities []string        `json:"capabilities,omitempty"`
	Runtimes     []string        `json:"runtimes,omitempty"`
	ConfigSchema json.RawMessage `json:"config_schema,omitempty"` // JSON schema

	// RuntimeSchemas holds the JSON schema of each runtime that the class defines, by name.
	RuntimeSchemas map[string]json.RawMessage `json:"runtime_schemas,omitempty"`
}

// Describe returns the description of the class.
func (c *Class) Describe() Description {
	parts, known := c.sampleParts()
	runtimes, _ := runtimesOf(parts) // Validate reports conflicts
	d := Description{
		Kind:           Kind,
		Name:           c.Name(),
		Version:        c.core.Version(),
		Capabilities:   c.opts.capabilities,
		Runtimes:       runtimes.Names(),
		RuntimeSchemas: runtimes.Schemas(),
		ConfigSchema:   c.core.Schema(),
	}

	wrapsPrograms := slices.ContainsFunc(parts, part.wrapsPrograms)
	if known && !wrapsPrograms && slices.Contains(d.Runtimes, exec.RuntimePython) {
		d.Capabilities = append(slices.Clip(d.Capabilities), pluginhandshake.CapabilityPythonNanny)
	}
	if slices.ContainsFunc(parts, part.suggestsWorkers) {
		d.Capabilities = append(slices.Clip(d.Capabilities), CapabilitySuggestsWorkers)
	}
	if c.opts.python.Required {
		d.Capabilities = append(slices.Clip(d.Capabilities), pluginhandshake.CapabilityPythonTasks)
	}
	return d
}

// Validate checks config, which must be a JSON object. If a field is unknown, the error
// suggests a valid one.
func (c *Class) Validate(config []byte) error { return c.core.Validate(config) }

// Configure sets the configuration for workers started after the call. The config must be
// a JSON object, or empty to use the defaults.
func (c *Class) Configure(config []byte) error { return c.core.Configure(config) }

func (c *Class) setDefaultLogger(l hclog.Logger) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.opts.logger == nil {
		c.opts.logger = l
	}
}
