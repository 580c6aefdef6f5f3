package command

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/processlimits"
)

// Environments builds the environments of one worker's commands. It is safe for concurrent use.
type Environments struct {
	// Defaults holds the variables of tasks that this process does not have itself.
	Defaults map[string]string
	Origin   *Origin // nil if unknown, which makes all of the worker's variables defaults
	last     atomic.Pointer[inherited]
}

// inherited is the part of the environment that the tasks of a batch share.
type inherited struct {
	process   []string // os.Environ, from which it was built
	submitted []byte

	variables    []string
	index        map[string]int // of variables, by name
	threadLimits []string       // names of those that follow the task's threads

	limits  processlimits.Limits
	warning string // about limits that are out of reach
}

// Apply sets a command's Environment and Limits. Its variables are those of the worker and
// the [Submitter], combined as the [Origin] says, and then those of each overlay.
func (e *Environments) Apply(c *Command, submitted []byte, threads int, overlays ...map[string]string) error {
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
			return fmt.Errorf("invalid environment variable %q: its name must not be empty or contain =, "+
				"and it must not contain NUL", name)
		}

		if i, ok := base.index[name]; ok {
			variables[i] = name + "=" + value
		} else {
			variables = append(variables, name+"="+value)
		}
	}

	c.Environment = variables
	c.Limits = base.limits
	if base.warning != "" {
		c.Warn(base.warning)
	}
	return nil
}

// threadLimits are 1 on workers by default, which is right only for tasks with one thread.
var threadLimits = []string{"OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS"}

func (e *Environments) inherit(environ []string, submitted []byte) *inherited {
	worker := map[string]string{}
	for _, variable := range process.FullEnvironment(process.WithDefaults(environ, e.Defaults), nil) {
		if name, value, _ := strings.Cut(variable, "="); !configuresWorker(name) {
			worker[name] = value
		}
	}

	in := &inherited{process: environ, submitted: bytes.Clone(submitted), index: map[string]int{}}
	submitter := ParseSubmitter(submitted)

	defaults := worker
	all := submitter.Variables
	if submitter.Host != "" && e.Origin != nil {
		defaults = e.Origin.Defaults
		all = e.Origin.variables(submitter, worker)
	}

	if len(submitter.Limits) > 0 {
		origin := cmp.Or(e.Origin, &Origin{})
		var refused []string
		in.limits, refused = origin.limits(submitter).Changes(origin.Kind == FromCluster)
		if len(refused) > 0 {
			in.warning = "ran with the worker's " + strings.Join(refused, ", ") +
				"; start the cluster or worker without that restriction"
		}
	}

	for name, value := range defaults {
		if _, ok := all[name]; ok || configuresWorker(name) {
			continue
		}

		all[name] = value
		if value == "1" && slices.Contains(threadLimits, name) {
			in.threadLimits = append(in.threadLimits, name)
		}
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
