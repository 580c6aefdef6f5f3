package worker

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/internal/configstruct"
	"github.com/gdask/gdask/sdk/internal/pluginclass"
	"github.com/gdask/gdask/sdk/worker/internal/engine"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// Chain returns a class that combines others in one executable, outermost first:
//
//	sdk.Serve(worker.Chain("stack", []*worker.Class{audit.Class, cache.Class, gpu.Class}))
//
// It behaves like the list "worker-class: [audit, cache, gpu]". [Task.Run] in each class calls
// the Execute method of the next. Setup is called in order, and Teardown in reverse. Workers
// support the built-in runtimes that all of the classes allow, and the runtimes that any defines.
//
// The chain's configuration has one key for each class, which is that class's name.
func Chain(name string, classes []*Class, options ...ClassOption) *Class {
	c := &Class{process: engine.NewProcess(), chained: slices.Clone(classes)}
	for _, o := range options {
		o(&c.opts)
	}

	for i, inner := range classes {
		isRepeated := slices.ContainsFunc(classes[:i], func(other *Class) bool { return other.Name() == inner.Name() })
		if isRepeated {
			c.opts.err = errors.Join(c.opts.err, fmt.Errorf("class %s is listed twice", inner.Name()))
		}
		if err := errors.Join(inner.Err(), c.opts.inherit(&inner.opts)); err != nil {
			c.opts.err = errors.Join(c.opts.err, fmt.Errorf("class %s: %w", inner.Name(), err))
		}
	}

	c.core = pluginclass.NewWithSchema("worker class", name, chainSchema(classes), c.buildChain)
	c.core.SetVersion(c.opts.version)
	c.exposeInternals()
	return c
}

// inherit adds the options of a chained class that concern the whole worker.
func (o *classOptions) inherit(inner *classOptions) error {
	switch {
	case o.registry != nil && inner.registry != nil && o.registry != inner.registry:
		return errors.New("another class in the chain has different Functions; give them the same registry")
	case o.transports != nil && inner.transports != nil && o.transports != inner.transports:
		return errors.New("another class in the chain has different Transports; give them the same set")
	case o.hasPythonSetup() && inner.hasPythonSetup():
		return errors.New("another class in the chain also decides how Python starts; remove one of them")
	}

	o.registry = cmp.Or(o.registry, inner.registry)
	o.transports = cmp.Or(o.transports, inner.transports)
	o.logger = cmp.Or(o.logger, inner.logger)
	o.ownEngine = o.ownEngine || inner.ownEngine
	o.capabilities = append(o.capabilities, inner.capabilities...)
	if inner.python.Required && !o.hasPythonSetup() {
		o.python = inner.python
	}
	return nil
}

func (o *classOptions) hasPythonSetup() bool {
	return o.python.Command != nil || o.python.Classes != nil
}

func chainSchema(classes []*Class) json.RawMessage {
	properties := map[string]json.RawMessage{}
	for _, c := range classes {
		if schema := c.core.Schema(); schema != nil {
			properties[c.Name()] = schema
		}
	}
	if len(properties) == 0 {
		return nil
	}

	// Encoding cannot fail, because the schemas are valid JSON.
	schema, _ := json.Marshal(map[string]any{"type": "object", "properties": properties, "additionalProperties": false})
	return schema
}

// A part is a class with the executor that it built, which may be nil.
type part struct {
	class  *Class
	ex     Executor
	config []byte // set by buildChain, unless the class is itself a chain
}

func (p part) wrapsPrograms() bool {
	_, wraps := p.ex.(ProgramCommand)
	return wraps
}

// chainExecutor is what a chain builds. It only carries the executors of its classes.
type chainExecutor struct {
	Passthrough
	parts []part
}

// partsOf returns the parts of an executor that c built, outermost first.
func (c *Class) partsOf(ex Executor) []part {
	if chain, ok := ex.(*chainExecutor); ok {
		return chain.parts
	}
	return []part{{class: c, ex: ex}}
}

func (c *Class) buildChain(config []byte) (Executor, error) {
	if c.opts.err != nil {
		return nil, c.opts.err
	}

	var configs map[string]json.RawMessage
	if len(bytes.TrimSpace(config)) > 0 && json.Unmarshal(config, &configs) != nil {
		return nil, configstruct.DecodeInto(config, &struct{}{}) // it explains what is wrong
	}

	var errs []error
	var names []string
	parts := []part{{class: c}} // the chain's own options can limit and add runtimes
	for _, inner := range c.chained {
		ex, err := inner.core.MakeWith(configs[inner.Name()])
		if err != nil {
			errs = append(errs, &field.Error{Field: inner.Name(), Err: err})
		}

		innerParts := inner.partsOf(ex)
		if inner.chained == nil {
			innerParts[0].config = configs[inner.Name()]
		}

		parts = append(parts, innerParts...)
		names = append(names, inner.Name())
		delete(configs, inner.Name())
	}

	for _, name := range slices.Sorted(maps.Keys(configs)) {
		err := fmt.Errorf("unknown key; use the name of a class in the chain: %s", strings.Join(names, ", "))
		errs = append(errs, &field.Error{Field: name, Err: err})
	}
	if err := errors.Join(append(errs, c.opts.checkReceivers(nil))...); err != nil {
		return nil, err
	}

	_, err := runtimesOf(parts)
	return &chainExecutor{parts: parts}, err
}

// sampleParts is like sampleExecutor for all of the class's parts.
func (c *Class) sampleParts() (parts []part, known bool) {
	ex, known := c.sampleExecutor()
	if known || c.chained == nil {
		return c.partsOf(ex), known
	}

	parts = []part{{class: c}}
	known = true
	for _, inner := range c.chained {
		innerParts, innerKnown := inner.sampleParts()
		parts = append(parts, innerParts...)
		known = known && innerKnown
	}
	return parts, known
}

// runtimesOf returns the runtimes that a worker with these parts would have. Their
// functions must not be called.
func runtimesOf(parts []part) (exec.Runtimes, error) {
	middlewares := make([]*middleware, len(parts))
	for i, p := range parts {
		middlewares[i] = p.describe(nil)
	}
	return combineRuntimes(middlewares)
}
