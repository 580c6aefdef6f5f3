package interpreter

import (
	"encoding/json"
	"strings"
)

// ClassPlugin is the name of the built-in plugin that serves a worker class written in
// Python. Its process finds a [Class], as JSON, in the environment variable ClassEnv.
const (
	ClassPlugin = "python-class"
	ClassEnv    = "GDASK_PYTHON_WORKER_CLASS"
)

// A Class describes a subclass of Python's gdask.WorkerClass.
type Class struct {
	Name    string          `json:"name"` // dotted name or entry point
	Version string          `json:"version"`
	Schema  json.RawMessage `json:"schema,omitempty"` // JSON schema of its configuration

	// Members names the classes of a list, outermost first; see [ClassList].
	Members []string `json:"members,omitempty"`
}

// ClassList describes several classes in one process. Its configuration holds theirs by name.
func ClassList(classes []Class) Class {
	var names, versions []string
	schemas := map[string]json.RawMessage{}

	for _, class := range classes {
		names = append(names, class.Name)
		versions = append(versions, class.Version)
		if len(class.Schema) > 0 {
			schemas[class.Name] = class.Schema
		}
	}

	schema, _ := json.Marshal(map[string]any{"type": "object", "properties": schemas}) // the schemas are valid JSON
	return Class{Name: strings.Join(names, ","), Version: strings.Join(versions, ","), Schema: schema, Members: names}
}
