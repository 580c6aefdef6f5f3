// Package pluginclass implements what classes of every plugin kind have in common: a
// name, a version, and a configuration that is validated, stored and decoded.
//
// The package for each kind wraps a [Core] in its own Class type and declares the methods
// there, so that plugin authors can find them.
package pluginclass

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/gdask/gdask/sdk/internal/configstruct"
)

// Core builds a class's implementation, such as a comm plugin's protocol, from the
// class's configuration. It is safe for concurrent use.
type Core[T any] struct {
	description string // description for errors, such as "comm protocol"
	name        string
	version     string // set by the class's options before first use
	schema      json.RawMessage
	factory     func(config []byte) (T, error)

	mu     sync.Mutex // guards config
	config []byte
}

// New returns a Core for a class whose configuration struct is C; see package
// configstruct. The what argument describes the class in errors, such as "comm protocol".
//
// Each call to build receives a fresh configuration. It is also called to validate a
// configuration.
func New[C, T any](what, name string, build func(cfg *C) (T, error)) *Core[T] {
	factory := func(config []byte) (T, error) {
		cfg := new(C)
		decodeErr := configstruct.Decode(config, cfg)

		// Build even if decoding failed, so that the user sees all problems together.
		impl, err := build(cfg)
		if decodeErr != nil {
			err = errors.Join(decodeErr, configstruct.RemainingErrors(config, decodeErr, err))
		}

		if err != nil {
			var zero T
			return zero, err
		}
		return impl, nil
	}
	return NewWithSchema(what, name, configstruct.Schema[C](), factory)
}

// NewWithSchema is like [New] for a class that decodes its configuration itself.
func NewWithSchema[T any](what, name string, schema json.RawMessage, factory func(config []byte) (T, error)) *Core[T] {
	return &Core[T]{description: what, name: name, schema: schema, factory: factory}
}

// MakeWith is like [Core.Make], but uses the given configuration.
func (c *Core[T]) MakeWith(config []byte) (T, error) { return c.factory(config) }

// Name returns the name that users select the class by.
func (c *Core[T]) Name() string { return c.name }

// SetVersion sets the class's semantic version.
func (c *Core[T]) SetVersion(v string) { c.version = v }

// Version returns the class's semantic version, or "0.0.0" if none is set.
func (c *Core[T]) Version() string { return cmp.Or(c.version, "0.0.0") }

// Schema returns the JSON schema of the configuration, or nil if the class takes none.
func (c *Core[T]) Schema() json.RawMessage { return c.schema }

// Validate checks a configuration, given as a JSON object. The returned error joins all
// problems found, including a [field.Error] for each invalid field.
func (c *Core[T]) Validate(config []byte) error {
	_, err := c.factory(config)
	return err
}

// Configure validates a configuration and stores it for [Core.Make]. An empty
// configuration selects the defaults.
func (c *Core[T]) Configure(config []byte) error {
	if err := c.Validate(config); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.config = append([]byte(nil), config...)
	return nil
}

// Make builds the implementation using the configuration stored by Configure.
func (c *Core[T]) Make() (T, error) {
	c.mu.Lock()
	config := c.config
	c.mu.Unlock()

	impl, err := c.factory(config)
	if err != nil {
		err = fmt.Errorf("%s %s: %w", c.description, c.name, err)
	}
	return impl, err
}

// MakeDefault is like Make, but uses the default configuration.
func (c *Core[T]) MakeDefault() (T, error) { return c.factory(nil) }
