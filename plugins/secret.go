package plugins

import (
	"os"

	"github.com/gdask/gdask/plugins/configjson"
)

// Secret is a value for a plugin's Config that only the plugin may see. It prints and
// marshals as "<redacted>", and gdask removes it from the plugin's errors and output. Its
// source is read once, in the process that starts the cluster.
//
// A reload reads the secrets in a configuration file again. A job gets only the secrets of its
// worker classes and of comm plugins, and never in its arguments.
type Secret = configjson.Secret

// NewSecret returns a secret with the given value.
func NewSecret(value string) Secret {
	return configjson.NewSecret(func() (string, error) { return value, nil })
}

// SecretFromEnv returns a secret that holds the value of an environment variable. If the
// variable is not set, starting the plugin fails.
func SecretFromEnv(name string) Secret {
	return configjson.NewSecret(func() (string, error) { return configjson.ReadEnv(name, os.Environ()) })
}

// SecretFromFile returns a secret that holds the contents of a file, without a trailing
// newline. If the file cannot be read, starting the plugin fails.
func SecretFromFile(path string) Secret {
	return configjson.NewSecret(func() (string, error) { return configjson.ReadFile(path) })
}
