package interpreter

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/gdask/gdask/sdk/program/environment"
	gdasktasks "github.com/gdask/gdask/sdk/python/gdask_tasks"
)

// Environment variables that hold a taskSettings; see sdk/python/CONTRACT.md.
const (
	settingsEnv     = "GDASK_PYTHON_WORKER_SETTINGS"      // of a client's environment, which takes precedence
	baseSettingsEnv = "GDASK_PYTHON_WORKER_BASE_SETTINGS" // of the worker's own
)

// What a host adds to a code directory. gdask_tasks/sentenvironment.py has the same names.
const (
	codeSiteDir = ".gdask/site"
	codeBinDir  = ".gdask/bin"
)

// copiesDir is the directory in the program store for the working directories of tasks. It is never evicted.
const copiesDir = "working-directories"

// taskSettings tells the process that runs tasks how to use an environment. Other processes may see
// it, so it has no values of variables.
type taskSettings struct {
	Root      string `json:"root"`                // the code directory
	Directory string `json:"directory,omitempty"` // the working directory, relative to a copy of Root
	Copies    string `json:"copies,omitempty"`    // the directory for such copies
	Variables bool   `json:"variables,omitempty"` // whether Root has an environment.VariablesFile
}

// CodeKey returns the name that the directory of an environment's code has on hosts of this release.
func CodeKey(manifest *environment.Manifest) string {
	return environment.DirectoryKey(manifest.LayersOf(environment.Code), codeOptions(manifest))
}

// codeOptions completes the sent code with its console scripts, and the module that gives it precedence.
func codeOptions(manifest *environment.Manifest) environment.UnpackOptions {
	const python = `"${GDASK_PYTHON_WORKER_EXECUTABLE:-python3}"` // workers with different interpreters share the scripts

	finish := func(dir, _ string) error {
		root, err := os.OpenRoot(dir)
		if err != nil {
			return err
		}
		defer func() { _ = root.Close() }()

		return errors.Join(
			root.MkdirAll(codeSiteDir, 0o755),
			replaceFile(root, codeSiteDir+"/sitecustomize.py", []byte(gdasktasks.SentCode), 0o444),
			writeScripts(dir, manifest.Path, filepath.Join(dir, codeBinDir), python),
		)
	}

	variant := fmt.Sprintf("%q %s %s %s", manifest.Path, python, scriptText, gdasktasks.SentCode)
	return environment.UnpackOptions{Finish: finish, Variant: variant}
}

// sentVariables returns the variables of the environment that env selects. A nil value unsets one.
func sentVariables(env []string) (map[string]*string, error) {
	var settings taskSettings
	described := cmp.Or(lookup(env, settingsEnv), lookup(env, baseSettingsEnv), overridesIn(env)[baseSettingsEnv], "{}")
	if err := json.Unmarshal([]byte(described), &settings); err != nil || !settings.Variables {
		return nil, err
	}

	text, err := os.ReadFile(filepath.Join(settings.Root, environment.VariablesFile))
	if err != nil {
		return nil, err
	}

	var variables map[string]*string
	if err := json.Unmarshal(text, &variables); err != nil {
		return nil, fmt.Errorf("%s is not a JSON object of strings", environment.VariablesFile) // the cause may quote a value
	}
	for name := range variables {
		if !variableName().MatchString(name) {
			return nil, fmt.Errorf("%s has the invalid name %.80q", environment.VariablesFile, name)
		}
	}
	return variables, nil
}
