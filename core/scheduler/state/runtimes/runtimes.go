// Package runtimes explains why a cluster does not support a task's runtime, and how to fix it.
package runtimes

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// Names of the built-in runtimes.
const (
	Go      = "go"
	Python  = "python"
	Command = "command"
)

// CommandsRefused explains why a cluster that does not accept programs runs no commands.
const CommandsRefused = "the scheduler does not accept programs or commands (programs.senders: nobody); ask its operator, or use another cluster"

// A Withdrawal records that a worker announced a runtime but could not start it.
type Withdrawal struct {
	Worker string // name of the worker
	Reason string
}

// A Provider is a worker or a pool that does not support the runtime in question.
type Provider struct {
	Pool       string // describes a pool, such as "pool gpu"; empty for a worker
	Class      string // empty if unknown, and for Dask workers
	Runtimes   []string
	Withdrawal Withdrawal // zero unless the provider withdrew the runtime
}

// maxListed is the maximum number of distinct providers that an explanation lists.
const maxListed = 5

// builtinClasses lists the worker classes that support all built-in runtimes unless a
// configuration limits them.
var builtinClasses = []string{"threadpool", "subprocess", "python"}

// Explain describes what the providers support instead of runtime, followed by the fix.
func Explain(runtime string, providers []Provider) string {
	var workers int
	var offers, classes, known []string
	var withdrawal Withdrawal
	for _, p := range providers {
		if p.Pool == "" {
			workers++
		}

		offers = append(offers, p.describe())
		known = append(known, p.Runtimes...)
		if p.Class != "" {
			classes = append(classes, p.Class)
		}

		if p.Withdrawal != (Withdrawal{}) {
			withdrawal = p.Withdrawal
		}
	}

	// What the others support is beside the point if one should have supported the runtime.
	if withdrawal != (Withdrawal{}) {
		text := fmt.Sprintf("%s; the tasks need the runtime %s, and worker %s could not start it (`gdask restart` tries again)",
			withdrawal.Reason, runtime, withdrawal.Worker)
		if runtime == Python {
			text += `; to use the client's packages instead, pass send="environment" to gdask.Client`
		}
		return text
	}

	offers = distinct(offers)
	if len(offers) > maxListed {
		offers = append(offers[:maxListed], "and others")
	}

	found := fmt.Sprintf("0 of %d workers support the runtime %s", workers, runtime)
	if workers == 0 {
		found = "no pool supports the runtime " + runtime
	}

	return found + " (" + strings.Join(offers, "; ") + ")" + advise(runtime, distinct(classes), distinct(known))
}

func (p Provider) describe() string {
	names := strings.Join(p.Runtimes, ", ")
	if names == "" {
		names = "no runtime"
	}

	switch {
	case p.Class != "" && !slices.Contains(builtinClasses, p.Class): // subprocess workers report their engine, threadpool
		return "class " + p.Class + " supports " + names
	case p.Pool != "":
		return p.Pool + " supports " + names
	}
	return "they support " + names
}

// advise returns the fix for a runtime that nobody withdrew. Workers do not report why
// they lack a runtime, so it lists every cause that their classes allow.
func advise(runtime string, classes, known []string) string {
	limit := fmt.Sprintf("if the `runtimes` key limits the workers, add %q to it", runtime)
	switch runtime {
	case Go:
		return "; " + limit + ", or add workers of the default class with `gdask worker`"
	case Python, Command:
		plugins := slices.DeleteFunc(classes, func(class string) bool { return slices.Contains(builtinClasses, class) })
		if len(plugins) == 0 {
			return "; " + limit + ", or add workers of the default class with `gdask worker`"
		}

		if runtime == Command {
			return fmt.Sprintf("; add a pool of the default class; %s; or, if class %s should allow commands, "+
				`its author must list "command" in worker.Runtimes`, limit, strings.Join(plugins, " or "))
		}

		return fmt.Sprintf("; add a pool of class python; %s; or, if class %s should allow Python tasks, "+
			`its author must list "python" in worker.Runtimes`, limit, strings.Join(plugins, " or "))
	}

	if hint := textutil.DidYouMean(runtime, known); hint != "" {
		return hint
	}
	return "; select a worker class that defines it with `--worker-class`, or add a pool of that class; " + limit
}

// Describe formats a worker's withdrawn runtimes for status reports. It returns "" if there are none.
func Describe(withdrawn map[string]string) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(withdrawn)) {
		parts = append(parts, name+": "+withdrawn[name])
	}
	return strings.Join(parts, "; ")
}

func distinct(texts []string) []string {
	slices.Sort(texts)
	return slices.Compact(texts)
}
