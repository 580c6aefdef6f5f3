package settings

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/gdask/gdask/builtin/all"
	"github.com/gdask/gdask/core/config"
)

// PluginSchema is the JSON schema of a plugin's configuration.
type PluginSchema struct {
	Kind, Name string
	Config     json.RawMessage
}

// Describe returns the documentation of all keys, including the keys of the builtin
// cluster managers.
func Describe() ([]config.Description, error) {
	described := newSettings().keys().Describe()
	for _, m := range all.Managers() {
		keys, err := config.DescribeSchema("plugins.cluster."+m.Name()+".config", m.Describe().ConfigSchema)
		if err != nil {
			return nil, fmt.Errorf("configuration of %s: %w", m.Name(), err)
		}
		described = append(described, keys...)
	}
	return described, nil
}

// Schema returns the JSON Schema for configuration files. Under plugins.KIND.NAME.config
// it includes the schemas of the builtin cluster managers and of the given plugins.
func Schema(installed ...PluginSchema) ([]byte, error) {
	text, err := newSettings().keys().Schema("gdask configuration")
	if err != nil {
		return nil, err
	}

	whole, err := decodeSchema(text)
	if err != nil {
		return nil, err
	}

	var managers []PluginSchema
	for _, m := range all.Managers() {
		managers = append(managers, PluginSchema{Kind: m.Kind(), Name: m.Name(), Config: m.Describe().ConfigSchema})
	}

	kinds := whole["properties"].(map[string]any)["plugins"].(map[string]any)["properties"].(map[string]any)
	for _, p := range append(managers, installed...) {
		if kind, ok := kinds[p.Kind].(map[string]any); ok && len(p.Config) > 0 {
			if err := p.addTo(kind); err != nil {
				return nil, err
			}
		}
	}

	text, err = json.MarshalIndent(whole, "", " ")
	return append(text, '\n'), err
}

// addTo adds the plugin to the schema of its plugin kind.
func (p PluginSchema) addTo(kind map[string]any) error {
	config, err := decodeSchema(p.Config)
	if err != nil {
		return fmt.Errorf("schema of %s plugin %s is not a JSON object: %w", p.Kind, p.Name, err)
	}

	pointer := "#/properties/plugins/properties/" + p.Kind
	r := relaxer{root: config, pointer: pointer + "/properties/" + p.Name + "/allOf/1/properties/config"}
	relaxed := r.relax(config, "").(map[string]any)
	relaxed["type"] = []string{"object", "string", "null"} // a NAME=VALUE string is also a mapping

	names, _ := kind["properties"].(map[string]any)
	if names == nil {
		names = map[string]any{}
		kind["properties"] = names
	}

	names[p.Name] = map[string]any{"allOf": []any{
		map[string]any{"$ref": pointer + "/additionalProperties"}, // keys common to all plugins
		map[string]any{"properties": map[string]any{"config": relaxed}},
	}}
	return nil
}

func decodeSchema(text []byte) (s map[string]any, err error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err = d.Decode(&s); err == nil && s == nil {
		s = map[string]any{}
	}
	return s, err
}
