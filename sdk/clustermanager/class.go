package clustermanager

import (
	"encoding/json"
	"errors"
	"reflect"

	"github.com/gdask/gdask/sdk/internal/pluginclass"
)

// Kind is the plugin kind of cluster managers.
const Kind = "cluster"

// Class is a cluster manager packaged as a plugin. Create one with [New]. It is safe for
// concurrent use.
//
// gdask calls its methods in this order:
//
//  1. Validate, any number of times. It has no side effects.
//  2. Configure, once.
//  3. Manager, once. It calls the function passed to New.
//  4. The manager's methods, for every pool in the cluster that uses it.
//  5. The manager's Close method, if it is a [Closer].
//
// Each cluster runs its own plugin process. If the process dies, gdask starts a new one,
// resumes at step 2, and asks it about the previous process's jobs.
type Class struct {
	core    *pluginclass.Core[Manager]
	manager reflect.Type
}

// A ClassOption configures a [Class].
type ClassOption func(*Class)

// Version sets the manager's semantic version. The default is "0.0.0".
func Version(v string) ClassOption { return func(c *Class) { c.core.SetVersion(v) } }

// New returns a plugin class for a cluster manager. Users select the manager by name. C
// is its configuration struct: json tags name the fields, default:"..." tags set their
// defaults, and doc:"..." tags describe them.
//
// build creates the manager from its configuration. It is also called to validate
// configurations, so it must not connect to or start anything. Use sdk.FieldErrorf to
// report an invalid field.
//
// M should be the manager's concrete type, not an interface, because gdask inspects it to
// find out which optional interfaces the manager implements.
func New[C any, M Manager](name string, build func(cfg *C) (M, error), options ...ClassOption) *Class {
	checkedBuild := func(cfg *C) (Manager, error) {
		if build == nil {
			return nil, errors.New("clustermanager.New was called with a nil build function")
		}
		return build(cfg)
	}

	c := &Class{
		manager: reflect.TypeFor[M](),
		core:    pluginclass.New("cluster manager", name, checkedBuild),
	}
	for _, option := range options {
		option(c)
	}
	return c
}

// Kind returns "cluster".
func (c *Class) Kind() string { return Kind }

// Name returns the name that users select the manager by.
func (c *Class) Name() string { return c.core.Name() }

// Description describes a manager to gdask and to users.
type Description struct {
	Version      string
	Capabilities []string        // optional interfaces implemented: "check", "render", "logs" and "watch"
	ConfigSchema json.RawMessage // JSON schema; nil if the manager takes no configuration
}

// Describe returns the manager's description.
func (c *Class) Describe() Description {
	d := Description{Version: c.core.Version(), ConfigSchema: c.core.Schema()}

	capabilities := []struct {
		name  string
		iface reflect.Type
	}{
		{"check", reflect.TypeFor[Checker]()},
		{"render", reflect.TypeFor[Renderer]()},
		{"logs", reflect.TypeFor[LogReader]()},
		{"watch", reflect.TypeFor[Watcher]()},
	}
	for _, capability := range capabilities {
		if c.manager.Implements(capability.iface) {
			d.Capabilities = append(d.Capabilities, capability.name)
		}
	}

	return d
}

// Validate validates a configuration, given as a JSON object.
func (c *Class) Validate(config []byte) error { return c.core.Validate(config) }

// Configure sets the configuration, given as a JSON object. Empty input selects the defaults.
func (c *Class) Configure(config []byte) error { return c.core.Configure(config) }

// Manager builds a manager from the current configuration.
func (c *Class) Manager() (Manager, error) { return c.core.Make() }
