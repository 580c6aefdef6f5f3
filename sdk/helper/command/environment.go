package command

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/helper/process"
)

// Environments builds the environments of one worker's commands. It is safe for concurrent use.
type Environments struct {
	// Defaults holds the variables of tasks that this process does not have itself.
	Defaults map[string]string
	last     atomic.Pointer[inherited]
}

// inherited is the part of the environment that the tasks of a batch share.
type inherited struct {
	process   []string // os.Environ, from which it was built
	submitted []byte

	variables    []string
	index        map[string]int // of variables, by name
	threadLimits []string       // names of those that follow the task's threads
}

// Build returns a command's environment. In order of increasing precedence, its variables are
// the worker's, the submitter's (see wire.BatchItem), and those of each overlay.
func (e *Environments) Build(submitted []byte, threads int, overlays ...map[string]string) ([]string, error) {
	base := e.last.Load()
	environ := os.Environ()
	if base == nil || !slices.Equal(base.process, environ) || !bytes.Equal(base.submitted, submitted) {
		base = e.inherit(environ, submitted)
		e.last.Store(base)
	}

	overrides := map[string]string{}
	for _, name := range base.threadLimits {
		overrides[name] = strconv.Itoa(threads)
	}

	for _, overlay := range overlays {
		maps.Copy(overrides, overlay)
	}

	variables := append(make([]string, 0, len(base.variables)+len(overrides)), base.variables...)
	for name, value := range overrides {
		if name == "" || strings.ContainsAny(name, "=\x00") || strings.Contains(value, "\x00") {
			return nil, fmt.Errorf("invalid environment variable %q: its name must not be empty or contain =, "+
				"and it must not contain NUL", name)
		}

		if i, ok := base.index[name]; ok {
			variables[i] = name + "=" + value
		} else {
			variables = append(variables, name+"="+value)
		}
	}

	return variables, nil
}

func (e *Environments) inherit(environ []string, submitted []byte) *inherited {
	all := map[string]string{}
	for _, variable := range process.FullEnvironment(process.WithDefaults(environ, e.Defaults), nil) {
		if name, value, _ := strings.Cut(variable, "="); !configuresWorker(name) {
			all[name] = value
		}
	}

	// Workers set these to 1 by default, which is right only for tasks with one thread.
	limits := []string{"OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS"}
	limits = slices.DeleteFunc(limits, func(name string) bool { return all[name] != "1" })

	for variable := range strings.SplitSeq(string(submitted), "\x00") {
		if name, value, ok := strings.Cut(variable, "="); ok && name != "" {
			all[name] = value
			limits = slices.DeleteFunc(limits, func(limit string) bool { return limit == name })
		}
	}

	in := &inherited{
		process:      environ,
		submitted:    bytes.Clone(submitted),
		index:        make(map[string]int, len(all)),
		threadLimits: limits,
	}
	for i, name := range slices.Sorted(maps.Keys(all)) {
		in.variables = append(in.variables, name+"="+all[name])
		in.index[name] = i
	}
	return in
}

// configuresWorker reports whether a variable of the worker is withheld from commands. Any
// configuration key can hold a secret, and a command may be a gdask program with another role.
func configuresWorker(name string) bool {
	return strings.HasPrefix(name, "GDASK_") || strings.HasPrefix(name, "DASK_DISTRIBUTED__COMM__TLS__") ||
		name == "DASK_INTERNAL_INHERIT_CONFIG"
}
