// Package runtimetable decides which runtimes a worker supports, given those of its classes.
package runtimetable

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// A Class holds what one of a worker's classes says about runtimes.
type Class struct {
	Name          string
	Runtimes      exec.Runtimes // all that the class allows or defines
	Defines       []string      // the runtimes that the class implements itself
	WrapsPrograms bool          // the class implements worker.ProgramCommand
}

// Default returns the runtimes of a class that lists none.
func Default(isolates bool) []string {
	if isolates {
		return []string{exec.RuntimeGo}
	}
	return []string{exec.RuntimeGo, exec.RuntimePython, command.Runtime}
}

// With adds an entry to a table, or replaces the one of the same name.
func With(table exec.Runtimes, runtime exec.Runtime) exec.Runtimes {
	listed := table.Find(runtime.Name)
	if listed == nil {
		return append(table, runtime)
	}

	*listed = runtime
	return table
}

// Combine returns the built-in runtimes that all classes allow, so that none opens
// another's sandbox, and the runtimes that each adds.
func Combine(classes []*Class) (exec.Runtimes, error) {
	var table exec.Runtimes
	var errs []error
	owners := map[string]*Class{}

	for _, class := range classes {
		for _, runtime := range class.Runtimes {
			isBuiltin := slices.Contains(Default(false), runtime.Name)
			forbids := func(other *Class) bool { return other.Runtimes.Find(runtime.Name) == nil }
			if isBuiltin && slices.ContainsFunc(classes, forbids) {
				continue
			}

			if isBuiltin && !slices.Contains(class.Defines, runtime.Name) {
				// Keep the entry that lets a class interpret the specs itself.
				if table.Find(runtime.Name) == nil || (runtime.CallIsOptional && owners[runtime.Name] == nil) {
					table = With(table, runtime)
				}
				continue
			}

			errs = append(errs, checkDefinition(runtime.Name, class, owners[runtime.Name], classes))
			owners[runtime.Name] = class
			table = With(table, runtime)
		}
	}

	if len(table) == 0 && len(classes) > 1 {
		errs = append(errs, noCommonRuntime(classes))
	}
	return table, errors.Join(errs...)
}

// checkDefinition returns an error unless class may define a runtime. owner already does, if not nil.
func checkDefinition(runtime string, class, owner *Class, classes []*Class) error {
	if owner != nil {
		return fmt.Errorf("classes %s and %s both define the runtime %q; remove one of them, or give each its own pool",
			owner.Name, class.Name, runtime)
	}

	for _, other := range classes {
		if runtime == command.Runtime && other != class && other.WrapsPrograms {
			return fmt.Errorf("class %s replaces the runtime %q, so class %s could not wrap commands; remove one of them",
				class.Name, runtime, other.Name)
		}
	}
	return nil
}

func noCommonRuntime(classes []*Class) error {
	var allowed []string
	for _, class := range classes {
		allowed = append(allowed, fmt.Sprintf("%s allows %s", class.Name, strings.Join(class.Runtimes.Names(), ", ")))
	}
	return fmt.Errorf("the classes have no runtime in common: %s; give them separate pools", strings.Join(allowed, "; "))
}
