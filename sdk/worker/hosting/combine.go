package hosting

import (
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/runtimetable"
)

// Combine returns the description of a worker that has all of the classes, outermost first, or
// an error that names their conflicts. Its name and version are lists separated by commas.
func Combine(classes []worker.Description) (worker.Description, error) {
	var names, versions []string
	var members []*runtimetable.Class
	allowsPythonNanny := true
	requiresPython := false
	suggestsWorkers := false

	for _, d := range classes {
		names = append(names, d.Name)
		versions = append(versions, d.Version)
		members = append(members, runtimesOf(d))

		allowsPythonNanny = allowsPythonNanny && slices.Contains(d.Capabilities, pluginhandshake.CapabilityPythonNanny)
		requiresPython = requiresPython || slices.Contains(d.Capabilities, pluginhandshake.CapabilityPythonTasks)
		suggestsWorkers = suggestsWorkers || slices.Contains(d.Capabilities, worker.CapabilitySuggestsWorkers)
	}

	runtimes, err := runtimetable.Combine(members)
	combined := worker.Description{
		Kind:           worker.Kind,
		Name:           strings.Join(names, ","),
		Version:        strings.Join(versions, ","),
		Runtimes:       runtimes.Names(),
		RuntimeSchemas: runtimes.Schemas(),
	}

	if allowsPythonNanny {
		combined.Capabilities = append(combined.Capabilities, pluginhandshake.CapabilityPythonNanny)
	}
	if requiresPython {
		combined.Capabilities = append(combined.Capabilities, pluginhandshake.CapabilityPythonTasks)
	}
	if suggestsWorkers {
		combined.Capabilities = append(combined.Capabilities, worker.CapabilitySuggestsWorkers)
	}
	return combined, err
}

func runtimesOf(d worker.Description) *runtimetable.Class {
	class := &runtimetable.Class{Name: d.Name}
	for _, name := range d.Runtimes {
		class.Runtimes = append(class.Runtimes, exec.Runtime{Name: name, Schema: d.RuntimeSchemas[name]})
	}
	return class
}
