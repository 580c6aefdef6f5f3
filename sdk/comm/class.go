package comm

import (
	"encoding/json"
	"errors"

	"github.com/gdask/gdask/sdk/internal/pluginclass"
)

// Kind is the plugin kind for comm protocols.
const Kind = "comm"

// Class is a comm protocol served by a plugin. Create one with [New]. It is safe for
// concurrent use.
//
// gdask calls its methods in this order:
//
//   - Validate, any number of times. It has no side effects.
//   - Configure, once.
//   - Protocol, once, which calls the function passed to New.
//   - The protocol's Listen and Dial, on behalf of the current user's schedulers,
//     workers, clients and program hosts on this machine, which all share one plugin
//     process.
//   - Close on each listener and connection, when its user closes it or exits.
//   - The protocol's Close() error method, if it has one, once there are no users left.
//     The process then exits.
type Class struct{ core *pluginclass.Core[Protocol] }

// ClassOption configures a Class.
type ClassOption func(*Class)

// Version sets the protocol's semantic version. The default is "0.0.0".
func Version(v string) ClassOption { return func(c *Class) { c.core.SetVersion(v) } }

// New creates a plugin class for a protocol. name is its scheme, so its addresses start
// with name://. C is the configuration struct: json tags name the fields, default:"..."
// tags set their defaults, and doc:"..." tags describe them.
//
// build creates the protocol from a configuration. It is also called for validation, so
// it must not listen or connect. It can report an invalid field with sdk.FieldErrorf.
func New[C any](name string, build func(cfg *C) (Protocol, error), options ...ClassOption) *Class {
	checkedBuild := func(cfg *C) (Protocol, error) {
		if build == nil {
			return nil, errors.New("comm.New called with a nil build function")
		}

		p, err := build(cfg)
		if err == nil && p == nil {
			err = errors.New("build function returned a nil protocol and no error")
		}
		return p, err
	}

	c := &Class{core: pluginclass.New("comm protocol", name, checkedBuild)}
	for _, option := range options {
		option(c)
	}
	return c
}

// Kind returns "comm".
func (c *Class) Kind() string { return Kind }

// Name returns the scheme.
func (c *Class) Name() string { return c.core.Name() }

// Description describes a protocol to gdask and to users.
type Description struct {
	Version      string
	Capabilities []string        // may include "encrypted"
	ConfigSchema json.RawMessage // JSON schema; nil if there is no configuration
}

// Describe returns the protocol's description.
func (c *Class) Describe() Description {
	d := Description{Version: c.core.Version(), ConfigSchema: c.core.Schema()}

	p, err := c.core.MakeDefault()
	if err == nil && NewTransport(c.Name(), p).(Encrypted).Encrypted() {
		d.Capabilities = []string{"encrypted"}
	}
	return d
}

// Validate checks a configuration, given as a JSON object.
func (c *Class) Validate(config []byte) error { return c.core.Validate(config) }

// Configure sets the configuration from a JSON object. Empty input selects the defaults.
func (c *Class) Configure(config []byte) error { return c.core.Configure(config) }

// Protocol builds the protocol from the current configuration.
func (c *Class) Protocol() (Protocol, error) { return c.core.Make() }
