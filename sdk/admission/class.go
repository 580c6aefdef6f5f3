package admission

import (
	"encoding/json"

	"github.com/gdask/gdask/sdk/internal/pluginclass"
)

// Kind is the plugin kind of admission plugins.
const Kind = "admission"

// Class is an admission plugin packaged for sdk.Serve. Create one with [New]. It is safe for concurrent use.
// Each scheduler runs its own plugin process, and replaces it if it dies or stops responding.
type Class struct {
	core *pluginclass.Core[Plugin]
}

// A ClassOption configures a [Class].
type ClassOption func(*Class)

// Version sets the plugin's semantic version. The default is "0.0.0".
func Version(v string) ClassOption { return func(c *Class) { c.core.SetVersion(v) } }

// New returns the class of an admission plugin, which operators select by name. C is its configuration
// struct: json tags name the fields, default:"..." tags set their defaults, and doc:"..." tags describe them.
//
// build creates the plugin from its configuration. It is also called to validate configurations, so it
// must not connect to or start anything. Use sdk.FieldErrorf to report an invalid field.
func New[C any, P Plugin](name string, build func(cfg *C) (P, error), options ...ClassOption) *Class {
	buildPlugin := func(cfg *C) (Plugin, error) { return build(cfg) }

	c := &Class{core: pluginclass.New("admission plugin", name, buildPlugin)}
	for _, option := range options {
		option(c)
	}
	return c
}

// Kind returns "admission".
func (c *Class) Kind() string { return Kind }

// Name returns the name that operators select the plugin by.
func (c *Class) Name() string { return c.core.Name() }

// Description describes a plugin to gdask and to users.
type Description struct {
	Version      string
	ConfigSchema json.RawMessage // JSON schema; nil if the plugin takes no configuration
}

// Describe returns the plugin's description.
func (c *Class) Describe() Description {
	return Description{Version: c.core.Version(), ConfigSchema: c.core.Schema()}
}

// Validate validates a configuration, given as a JSON object.
func (c *Class) Validate(config []byte) error { return c.core.Validate(config) }

// Configure sets the configuration, given as a JSON object. Empty input selects the defaults.
func (c *Class) Configure(config []byte) error { return c.core.Configure(config) }

// Plugin builds a plugin from the current configuration.
func (c *Class) Plugin() (Plugin, error) { return c.core.Make() }
