package plugins

import (
	"bytes"
	"encoding/json"
	"maps"

	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// settingsJSON is the encoding of Settings sent to other processes. Plain JSON would turn
// 3.10 into 3.1, so Written holds such configurations as originally typed, by plugin kind
// and name.
type settingsJSON struct {
	plainSettings

	Written map[string]map[string]any `json:",omitempty"`
}

// plainSettings is Settings without its methods, so that package json encodes the fields.
type plainSettings Settings

// MarshalJSON encodes the settings for another process.
func (s Settings) MarshalJSON() ([]byte, error) {
	all := settingsJSON{plainSettings: plainSettings(s), Written: map[string]map[string]any{}}
	for kind, configs := range s.configs() {
		for name, config := range configs {
			written := configjson.EncodeLossless(config)
			if written == nil {
				continue
			}

			if all.Written[kind] == nil {
				all.Written[kind] = map[string]any{}
			}
			all.Written[kind][name] = written
		}
	}
	return json.Marshal(all)
}

// UnmarshalJSON decodes the output of MarshalJSON.
func (s *Settings) UnmarshalJSON(data []byte) error {
	all := settingsJSON{plainSettings: plainSettings(*s)}
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber() // configurations may contain large integers
	if err := d.Decode(&all); err != nil {
		return err
	}
	*s = Settings(all.plainSettings)

	for kind, configs := range s.configs() {
		for name, config := range configs {
			if written, ok := configjson.DecodeLossless(all.Written[kind][name]).(map[string]any); ok {
				maps.Copy(config, written) // both have the same keys
			}
		}
	}
	return nil
}

// configs returns the configurations of all plugins, by kind and name.
func (s *Settings) configs() map[string]map[string]map[string]any {
	workers := map[string]map[string]any{}
	protocols := map[string]map[string]any{}
	managers := map[string]map[string]any{}
	admission := map[string]map[string]any{}

	for name, c := range s.Classes {
		workers[name] = c.Config
	}

	for name, c := range s.Protocols {
		protocols[name] = c.Config
	}

	for name, c := range s.Managers {
		managers[name] = c.Config
	}

	for name, c := range s.Admission {
		admission[name] = c.Config
	}

	return map[string]map[string]map[string]any{
		pluginhandshake.KindWorker:    workers,
		pluginhandshake.KindComm:      protocols,
		pluginhandshake.KindCluster:   managers,
		pluginhandshake.KindAdmission: admission,
	}
}
