package sdk

import (
	"context"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/internal/service"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// A WorkerClass is a worker class that starts its own workers, such as programs written
// in another language. Most plugins use worker.New instead.
//
// gdask calls the methods in this order:
//
//  1. Describe, when the process starts.
//  2. Validate, at any time and any number of times. It must have no side effects.
//  3. Configure, before the first worker starts. It may be called again, and then applies
//     to workers started afterward.
//  4. StartWorker, once for each worker.
//  5. Drain or Stop, on each [RunningWorker] that has not already exited.
//
// All methods may be called concurrently.
type WorkerClass interface {
	Plugin

	// Describe returns the class's version, capabilities, runtimes and configuration
	// schema. The SDK fills in the other fields.
	Describe() Description

	// Validate checks a configuration, given as a JSON object. The returned error should
	// join all problems found; see [FieldErrorf].
	Validate(config []byte) error

	// Configure stores the configuration for workers started afterward. An empty
	// configuration selects the defaults.
	Configure(config []byte) error

	// StartWorker starts a worker and returns once it has joined the scheduler. The
	// context applies only to startup.
	StartWorker(ctx context.Context, o worker.StartOptions) (RunningWorker, error)
}

// A RunningWorker is a worker started by this process. It is a worker.Handle that can
// also be drained.
type RunningWorker = service.Running

// runtimeClass adapts a class created by worker.New to the WorkerClass interface.
type runtimeClass struct{ *worker.Class }

var _ WorkerClass = runtimeClass{}

// Describe implements WorkerClass.
func (c runtimeClass) Describe() Description {
	d := c.Class.Describe()
	return Description{
		Version:        d.Version,
		Capabilities:   slices.Concat(d.Capabilities, hosting.PluginCapabilities(c.Class)),
		Runtimes:       d.Runtimes,
		RuntimeSchemas: d.RuntimeSchemas,
		ConfigSchema:   d.ConfigSchema,
	}
}

// StartWorker implements WorkerClass.
func (c runtimeClass) StartWorker(ctx context.Context, o worker.StartOptions) (RunningWorker, error) {
	r, err := c.Start(ctx, o)
	if err != nil {
		return nil, err // avoid returning a typed nil
	}
	return r, nil
}

// SetDefaultLogger implements loggingClass.
func (c runtimeClass) SetDefaultLogger(l hclog.Logger) { hosting.SetDefaultLogger(c.Class, l) }

// loggingClass is implemented by classes whose workers can send their logs to the
// plugin's parent process.
type loggingClass interface {
	SetDefaultLogger(l hclog.Logger)
}

var _ loggingClass = runtimeClass{}

// setLogger makes the class's workers log to l, if the class supports it.
func setLogger(p Plugin, l hclog.Logger) {
	if c, ok := p.(loggingClass); ok {
		c.SetDefaultLogger(l)
	}
}
