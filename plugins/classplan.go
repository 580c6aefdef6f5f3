package plugins

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/helper/buildid"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// A classKind determines where in a list a class may be. The constants are in that order.
type classKind int

const (
	executableClass classKind = iota
	pythonClass               // a subclass of gdask.WorkerClass
	engineName                // subprocess or python, which only select gdask's engine
	standaloneClass           // threadpool and Dask's workers
)

// A listedClass is what planning needs to know about one class.
type listedClass struct {
	worker.Description // Name is the name in the list

	kind     classKind
	settings ClassSettings
	anyBuild bool // its engine may be used even if it is not gdask's build; see workerLauncher.launch
}

// installedEngine is the value of classPlan.engine that selects the engine in this program.
const installedEngine = -1

// A classPlan says how a worker runs its classes. Every executable without the engine is a layer.
type classPlan struct {
	classes     []listedClass
	engine      int // index of the class that has the engine, or installedEngine
	description worker.Description
}

// builtinRuntimes returns the runtimes that every engine provides.
func builtinRuntimes() []string { return []string{"go", pythonRuntime, command.Runtime} }

// planClasses decides how to run a list of classes, or returns its conflicts.
func planClasses(classes []listedClass) (classPlan, error) {
	plan := classPlan{classes: classes, description: classes[0].Description}
	var errs []error

	if len(classes) > 1 {
		if err := checkMembers(classes); err != nil {
			return plan, err
		}

		plan.description, errs = combineClasses(classes)
		errs = append(errs, settingConflicts(classes)...)
	}

	var err error
	plan.engine, err = chooseEngine(classes)
	if err == nil && plan.engine != installedEngine {
		err = classes[plan.engine].checkProtocol()
	}
	return plan, errors.Join(append(errs, err)...)
}

// checkMembers returns an error unless each class can be in the list, and at its position.
func checkMembers(classes []listedClass) error {
	for i, class := range classes {
		neighbor := classes[(i+1)%len(classes)]
		sameName := func(other listedClass) bool { return other.Name == class.Name }

		switch {
		case slices.ContainsFunc(classes[:i], sameName):
			return fmt.Errorf("worker class %s is listed twice; remove one entry", class.Name)
		case class.kind == standaloneClass:
			return fmt.Errorf("worker class %s cannot be combined with %s, because its workers run no other classes; "+
				"remove it from the list, or give it its own pool", class.Name, neighbor.Name)
		case class.kind == executableClass && !class.canBeLayer() && !class.hasEngine():
			return fmt.Errorf("worker class %s cannot be combined with %s, because its version %s does not support lists; "+
				"rebuild it with the SDK of this gdask, or give it its own pool", class.Name, neighbor.Name, class.Version)
		}
	}

	for i, inner := range classes[1:] {
		switch outer := classes[i]; {
		case outer.kind == engineName:
			return fmt.Errorf("worker class %s only selects the engine, so it cannot come before %s; "+
				"move it to the end of the list, or remove it", outer.Name, inner.Name)
		case outer.kind > inner.kind:
			return fmt.Errorf("worker class %s runs inside the Python process, so it cannot wrap the executable %s; "+
				"list it after %[2]s", outer.Name, inner.Name)
		}
	}
	return nil
}

// combineClasses returns the description of a list, and the conflicts between its runtimes.
func combineClasses(classes []listedClass) (worker.Description, []error) {
	descriptions := make([]worker.Description, len(classes))
	for i, class := range classes {
		descriptions[i] = class.Description
	}

	combined, err := hosting.Combine(descriptions)
	errs := []error{err}

	needs := slices.IndexFunc(classes, listedClass.requiresPython)
	forbids := slices.IndexFunc(classes, func(c listedClass) bool { return !slices.Contains(c.Runtimes, pythonRuntime) })
	if needs >= 0 && forbids >= 0 {
		errs = append(errs, fmt.Errorf("worker class %s needs the runtime %q, but %s allows only %s; "+
			"remove one of them from the list, or give each its own pool",
			classes[needs].Name, pythonRuntime, classes[forbids].Name, strings.Join(classes[forbids].Runtimes, ", ")))
	}
	return combined, errs
}

// settingConflicts returns an error for each setting that applies to the whole worker and differs
// between two classes. It omits the values of variables, which may be confidential.
func settingConflicts(classes []listedClass) (errs []error) {
	for i, a := range classes {
		for _, b := range classes[i+1:] {
			for _, name := range slices.Sorted(maps.Keys(a.settings.Env)) {
				addsUp := name == modulePathEnv && a.kind == pythonClass && b.kind == pythonClass
				if value, ok := b.settings.Env[name]; ok && value != a.settings.Env[name] && !addsUp {
					errs = append(errs, fmt.Errorf("worker classes %s and %s have different values for %s in their env, "+
						"and tasks get the variables of both; set it for only one of them", a.Name, b.Name, name))
				}
			}

			policies := []supervise.Policy{a.settings.Restart, b.settings.Restart}
			if policies[0] != policies[1] && !slices.Contains(policies, supervise.Policy{}) {
				errs = append(errs, fmt.Errorf("worker classes %s and %s have different restart settings, "+
					"but are restarted together; set them for only one of them", a.Name, b.Name))
			}
		}
	}
	return errs
}

// chooseEngine returns the index of the class whose process runs the worker, or installedEngine.
func chooseEngine(classes []listedClass) (int, error) {
	for _, class := range classes {
		if err := class.checkEngineSetting(); err != nil {
			return 0, err
		}
	}

	if owner := slices.IndexFunc(classes, listedClass.needsOwnEngine); owner >= 0 {
		for i, other := range classes {
			if i != owner && (other.needsOwnEngine() || other.needsInstalledEngine()) {
				return 0, fmt.Errorf("a worker has one engine, but class %s, and class %s; "+
					"remove one of them from the list, or give each its own pool",
					classes[owner].engineDemand(), other.engineDemand())
			}
		}
		return owner, nil
	}

	if slices.ContainsFunc(classes, listedClass.needsInstalledEngine) {
		return installedEngine, nil
	}

	// A plugin's engine saves a process, and a round trip for each call of the plugin's runtimes.
	chosen := installedEngine
	for i, class := range classes {
		isBetter := chosen == installedEngine || class.hasOwnRuntimes() || !classes[chosen].hasOwnRuntimes()
		if isBetter && class.engineProblem() == "" {
			chosen = i
		}
	}
	return chosen, nil
}

func (c listedClass) canBeLayer() bool {
	return slices.Contains(c.Capabilities, pluginhandshake.CapabilityLayer)
}

// hasEngine reports whether the class has an engine that can run layers.
func (c listedClass) hasEngine() bool {
	return slices.Contains(c.Capabilities, pluginhandshake.CapabilityEngine)
}

func (c listedClass) requiresPython() bool {
	return c.kind == pythonClass || slices.Contains(c.Capabilities, pluginhandshake.CapabilityPythonTasks)
}

func (c listedClass) hasOwnRuntimes() bool {
	return slices.ContainsFunc(c.Runtimes, func(name string) bool { return !slices.Contains(builtinRuntimes(), name) })
}

func (c listedClass) needsOwnEngine() bool {
	return c.kind == executableClass && (!c.canBeLayer() || c.settings.Engine == EngineOwn)
}

func (c listedClass) needsInstalledEngine() bool {
	return c.kind != executableClass || c.settings.Engine == EngineInstalled
}

// engineDemand says which engine the class needs, for an error message.
func (c listedClass) engineDemand() string {
	switch {
	case c.kind == pythonClass:
		return c.Name + " is written in Python and needs gdask's"
	case c.kind == engineName:
		return c.Name + " selects gdask's"
	case !c.canBeLayer():
		return c.Name + " needs its own"
	}
	return fmt.Sprintf("%s has plugins.worker.%[1]s.engine: %s", c.Name, c.settings.Engine)
}

func (c listedClass) checkEngineSetting() error {
	switch engine := c.settings.Engine; {
	case !slices.Contains([]string{"", EngineAuto, EngineOwn, EngineInstalled}, engine):
		return fmt.Errorf("plugins.worker.%s.engine is %q; must be auto, own or installed", c.Name, engine)
	case engine == EngineOwn && c.canBeLayer() && !c.hasEngine():
		return fmt.Errorf("plugins.worker.%s.engine is own, but the plugin has no engine; remove the key", c.Name)
	case engine == EngineInstalled && c.needsOwnEngine() && c.hasEngine():
		return fmt.Errorf("plugins.worker.%s.engine is installed, but the class needs its own engine; remove the key", c.Name)
	case engine == EngineInstalled && c.needsOwnEngine():
		return fmt.Errorf("plugins.worker.%s.engine is installed, but version %s of the plugin cannot run as a layer; "+
			"rebuild it with the SDK of this gdask, or remove the key", c.Name, c.Version)
	}
	return nil
}

// engineProblem says why a class that can be a layer should not use its own engine, or returns "".
func (c listedClass) engineProblem() string {
	switch {
	case c.settings.Engine == EngineInstalled:
		return fmt.Sprintf("plugins.worker.%s.engine is installed", c.Name)
	case !c.hasEngine():
		return "it has no engine"
	case !c.anyBuild && !c.build().SameEngine(buildid.Self()):
		return fmt.Sprintf("its engine's build is %s, and gdask's is %s", c.build(), buildid.Self())
	}
	return ""
}

// checkProtocol returns an error if the scheduler would refuse the class's own engine.
func (c listedClass) checkProtocol() error {
	version := cmp.Or(c.capability(pluginhandshake.CapabilityEngineProtocol), "1")
	if !c.hasEngine() || version == strconv.Itoa(wire.ProtocolVersion) { // a worker without the SDK speaks Dask's protocol
		return nil
	}

	return fmt.Errorf("worker class %s needs its own engine, which has gdask protocol version %s, but this gdask has version %d; "+
		"rebuild the plugin with the SDK of this gdask, and install it again", c.Name, version, wire.ProtocolVersion)
}

// build returns the build of the class's own engine, or "" if it reports none.
func (c listedClass) build() buildid.ID {
	return buildid.ID(c.capability(pluginhandshake.CapabilityEngineBuild))
}

// capability returns the rest of the capability that starts with prefix, or "" if the class has none.
func (c listedClass) capability(prefix string) string {
	for _, capability := range c.Capabilities {
		if value, ok := strings.CutPrefix(capability, prefix); ok {
			return value
		}
	}
	return ""
}
