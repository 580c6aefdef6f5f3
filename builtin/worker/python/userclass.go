package python

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// userClass serves a subclass of Python's gdask.WorkerClass, or a list of them. Python
// validates the configuration, when a worker starts.
type userClass struct {
	interpreter.Class
	options []worker.ClassOption

	mu      sync.Mutex // guards the fields below
	config  []byte
	configs map[string]json.RawMessage // of the members of a list
	logger  hclog.Logger
}

// RequestedClass returns the Python worker class that this process was started for; see
// [interpreter.ClassEnv]. Its workers can also run the Go functions in reg.
func RequestedClass(reg *task.Registry, transports *comm.Set) (sdk.WorkerClass, error) {
	c := &userClass{options: []worker.ClassOption{worker.Functions(reg), worker.Transports(transports)}}
	if err := json.Unmarshal([]byte(os.Getenv(interpreter.ClassEnv)), &c.Class); err != nil {
		return nil, fmt.Errorf("%s does not describe a Python worker class: %w", interpreter.ClassEnv, err)
	}
	return c, os.Unsetenv(interpreter.ClassEnv) // tasks must not inherit it
}

// Kind implements sdk.Plugin.
func (c *userClass) Kind() string { return worker.Kind }

// Name implements sdk.Plugin. A dotted name is not a valid plugin name.
func (c *userClass) Name() string { return interpreter.ClassPlugin }

// Describe implements sdk.WorkerClass.
func (c *userClass) Describe() sdk.Description {
	return sdk.Description{Version: c.Version, ConfigSchema: c.Schema}
}

// Validate implements sdk.WorkerClass.
func (c *userClass) Validate([]byte) error { return nil }

// Configure implements sdk.WorkerClass.
func (c *userClass) Configure(config []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.config = config
	c.configs = nil
	if len(c.Members) == 0 || len(config) == 0 {
		return nil
	}
	return json.Unmarshal(config, &c.configs)
}

// SetDefaultLogger sets the logger of the workers.
func (c *userClass) SetDefaultLogger(l hclog.Logger) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.logger = l
}

// StartWorker implements sdk.WorkerClass.
func (c *userClass) StartWorker(ctx context.Context, o worker.StartOptions) (sdk.RunningWorker, error) {
	c.mu.Lock()
	options := append(slices.Clip(c.options), worker.Logger(c.logger))
	if len(c.Members) == 0 {
		options = append(options, worker.PythonClass(c.Class.Name, c.config))
	}
	for _, name := range c.Members {
		options = append(options, worker.PythonClass(name, c.configs[name]))
	}
	c.mu.Unlock()

	w, err := worker.New[struct{}](c.Class.Name, nil, options...).Start(ctx, o)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return w, nil
}
