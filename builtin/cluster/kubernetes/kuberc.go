package kubernetes

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"

	"github.com/gdask/gdask/sdk/helper/process"
)

// kubectlEnvironment returns kubectl's environment, and a function to call once kubectl has exited.
//
// A user's kuberc can give any command other default flags, so that delete asks first, or logs follows. Flags cannot
// undo that, because older versions of kubectl lack some of them, and KUBERC=off would also disable the file's
// policy for credential plugins. kubectl therefore gets a copy of the file without the defaults.
func kubectlEnvironment() (env []string, release func(), err error) {
	env = process.FullEnvironment(os.Environ(), nil)
	home, _ := os.UserHomeDir()
	text, readErr := os.ReadFile(cmp.Or(os.Getenv("KUBERC"), filepath.Join(home, ".kube", "kuberc")))
	kept, parseErr := withoutDefaults(text)
	if readErr != nil || parseErr != nil { // kubectl decides whether that is a mistake
		return env, func() {}, nil //nolint:nilerr // see above
	}

	file, err := os.CreateTemp("", "gdask-kuberc-")
	if err != nil {
		return nil, nil, fmt.Errorf("cannot copy kubectl's kuberc: %w; set TMPDIR to a writable directory", err)
	}

	release = func() { _ = os.Remove(file.Name()) }
	_, err = file.Write(kept)
	if err = errors.Join(err, file.Close()); err != nil {
		release()
		return nil, nil, fmt.Errorf("cannot copy kubectl's kuberc: %w", err)
	}
	return append(env, "KUBERC="+file.Name()), release, nil
}

// withoutDefaults removes the default flags from each document of a kuberc.
func withoutDefaults(text []byte) (kept []byte, err error) {
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var preferences map[string]any
		if err := decoder.Decode(&preferences); errors.Is(err, io.EOF) {
			return kept, nil
		} else if err != nil {
			return nil, err
		}

		delete(preferences, "defaults")
		delete(preferences, "overrides") // their name in v1alpha1

		document, err := yaml.Marshal(preferences)
		if err != nil {
			return nil, err
		}
		kept = fmt.Appendf(kept, "---\n%s", document)
	}
}
