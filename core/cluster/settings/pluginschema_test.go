package settings

import (
	"encoding/json"
	"testing"
)

func TestSchema_PluginConfigs(t *testing.T) {
	s, _ := readSchema(t, PluginSchema{"worker", "nice", json.RawMessage(`{
		"type": "object", "additionalProperties": false, "required": ["model", "idle_wait"], "properties": {
			"model": {"type": "string", "pattern": "^[a-z0-9.]+$"}, "idle_wait": {"type": "string", "format": "gdask-duration"},
			"buffer": {"type": "string", "format": "gdask-bytes"}, "files": {"type": "integer", "minimum": 1}, "ratio": {"type": ["number", "null"]},
			"cpus": {"type": "array", "items": {"type": "integer"}}, "on": {"type": "boolean"}, "mode": {"enum": ["1.0", "no", 3]},
			"labels": {"type": "object", "additionalProperties": {"type": "string"}}, "either": {"oneOf": [{"type": "string"}, {"type": "integer"}]},
			"mixed": {"type": ["string", "integer"]}, "limits": {"$ref": "#/definitions/li mits"}, "other": {"$ref": "https://example.org/x"}
		},
		"definitions": {"li mits": {"type": "object", "properties": {"open_files": {"type": "integer"}}, "additionalProperties": false}}
	}`)}, PluginSchema{"comm", "without", nil})

	for _, config := range []string{
		"model: 3.10", "model: 7", "idle-wait: 5", "idle_wait: 1m30s", "buffer: 64KiB", "buffer: 100", "files: 4k", "files: '4'", "ratio: .5", "ratio: '0.5'",
		"cpus: 0", "cpus: '0,1'", "cpus: [0, '1']", "on: 'yes'", "mode: 1.0", "mode: no", "mode: '3'", "mode: 3",
		"labels: {a: 5, b: true}", "either: 5", "mixed: x", "mixed: 5",
		"limits: {open-files: 4}", "other: [1]", "model:", "files: null",
	} {
		if config[:6] != "model:" {
			config += "\n        model: a"
		}
		if err := valid(t, s, "plugins:\n  worker:\n    nice:\n      config:\n        "+config); err != nil {
			t.Errorf("%s: %v", config, err)
		}
	}

	for _, config := range []string{
		"modell: x", "model: a b", "idle-wait: 5 moons", "buffer: 64 XB", "files: many", "files: 0", "ratio: much",
		"cpus: {a: 1}", "on: maybe", "mode: fast", "labels: [a]", "mixed: [a]",
		"limits: {opn: 4}", "cpus: [x]",
	} {
		if valid(t, s, "plugins:\n  worker:\n    nice:\n      config:\n        "+config) == nil {
			t.Errorf("%s is accepted", config)
		}
	}

	for text, want := range map[string]bool{
		"plugins: {worker: {nice: {cmd: /x, config: {model: a}}, other: {config: {any: [thing]}}}}": true,
		"plugins: {worker: {nice: }}":                                                true,
		"plugins: {worker: {nice: {nice: 7}}}":                                       false,
		"plugins: {cluster: {slurm: {config: {partition: gpu, log_directory: /x}}}}": true,
		"plugins: {cluster: {slurm: {config: {partiton: gpu}}}}":                     false,
		"plugins: {comm: {without: {config: {a: 1}}}}":                               true,
	} {
		if err := valid(t, s, text); (err == nil) != want {
			t.Errorf("%s: %v", text, err)
		}
	}
}
