package interpreter

import "encoding/json"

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
}
