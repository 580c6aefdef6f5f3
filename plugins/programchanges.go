package plugins

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/worker"
)

// changesEnv has the descriptor of a file to which the Python program that started this process appends a line of
// [programChanges] before it restarts workers. See sdk/python/CONTRACT.md.
const changesEnv = "GDASK_PYTHON_WORKER_CHANGES"

// changesFile returns that file, or nil. All revisions of a cluster share it, because collecting a File closes its descriptor.
var changesFile = sync.OnceValue(func() *os.File {
	descriptor, err := strconv.ParseUint(os.Getenv(changesEnv), 10, 31)
	if err != nil {
		return nil
	}
	return os.NewFile(uintptr(descriptor), changesEnv)
})

// programChanges is how the program's environment differs from the one that this process inherited.
type programChanges struct {
	Directory []byte   `json:"directory"` // empty if it is the same
	Variables [][]byte `json:"variables"` // NAME=VALUE, or only the name of a removed one
}

// latestChanges returns the last complete line of changesFile, if there is one.
func latestChanges() (changes programChanges, ok bool) {
	text, _ := io.ReadAll(io.NewSectionReader(changesFile(), 0, math.MaxInt64)) // empty without a file
	lines := bytes.Split(text, []byte("\n"))
	ok = len(lines) > 1 && json.Unmarshal(lines[len(lines)-2], &changes) == nil
	return changes, ok
}

// withProgramChanges gives a process the program's current working directory and environment variables. Configured
// variables still take precedence over the program's, and the program's over defaults.
func (l *workerLauncher) withProgramChanges(p classProcess) classProcess {
	changes, ok := latestChanges()
	if !ok {
		return p
	}

	if _, err := os.Stat(string(changes.Directory)); err == nil { // the program may have removed it since
		p.spec.WorkDir = string(changes.Directory)
	}

	configured := l.listEnv(l.list.combinedEntry().Name)
	maps.Copy(configured, l.settings.Nanny.Env)

	variables := withEntries(nil, p.spec.Env)
	p.withheld = maps.Clone(p.withheld)
	for _, entry := range changes.Variables {
		name, value, isSet := strings.Cut(string(entry), "=")
		if _, ok := configured[name]; ok {
			continue
		}
		if !isSet {
			delete(variables, name)
			continue
		}

		variables[name] = value
		passed := withEntries(nil, process.Environment([]string{string(entry)}, l.classes[p.spec.Name].EnvPassthrough, nil))
		if _, isPassed := passed[name]; p.withheld != nil && !isPassed {
			p.withheld[name] = value
		}
	}

	p.spec.Env = withHashSeed(process.WithDefaults(nil, variables, l.settings.Nanny.PreSpawn, l.settings.Nanny.Environ))
	return p
}

// withAbsolutePaths keeps the files in a worker's options reachable from the program's current working directory.
func withAbsolutePaths(o worker.StartOptions) worker.StartOptions {
	if changes, _ := latestChanges(); len(changes.Directory) == 0 {
		return o
	}

	o.Security = o.Security.WithAbsolutePaths()
	if path, err := filepath.Abs(o.LocalDirectory); err == nil && o.LocalDirectory != "" {
		o.LocalDirectory = path
	}

	o.Preload.Names = slices.Clone(o.Preload.Names)
	for i, name := range o.Preload.Names {
		isFile := strings.HasSuffix(name, ".py") || filepath.Base(name) != name // rather than a module, function or command
		if _, err := os.Stat(name); isFile && err == nil {
			o.Preload.Names[i], _ = filepath.Abs(name) // Stat has found the working directory
		}
	}
	return o
}
