package plugins

import (
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// plannedClasses returns classes whose names say what is special about them.
func plannedClasses() map[string]listedClass {
	current := append(hosting.EngineCapabilities(), pluginhandshake.CapabilityLayer, pluginhandshake.CapabilityPythonNanny)
	isBuild := func(capability string) bool {
		return strings.HasPrefix(capability, pluginhandshake.CapabilityEngineBuild)
	}
	classes := map[string]listedClass{}

	for name, change := range map[string]func(c *listedClass){
		"audit":   func(*listedClass) {},
		"gpu":     func(*listedClass) {},
		"sql":     func(c *listedClass) { c.Runtimes = append(c.Runtimes, "sql") },
		"duck":    func(c *listedClass) { c.Runtimes = []string{"sql"} },
		"box":     func(c *listedClass) { c.Runtimes = []string{"go"} },
		"eager":   func(c *listedClass) { c.Capabilities = append(c.Capabilities, pluginhandshake.CapabilityPythonTasks) },
		"no-sdk":  func(c *listedClass) { c.Capabilities = nil },
		"foreign": func(c *listedClass) { c.Capabilities = []string{pluginhandshake.CapabilityLayer} },
		"v1-layer": func(c *listedClass) {
			c.Capabilities = []string{pluginhandshake.CapabilityLayer, pluginhandshake.CapabilityEngine}
		},
		"old-sdk": func(c *listedClass) { c.Capabilities = slices.DeleteFunc(c.Capabilities, isBuild) },
		"new-sdk": func(c *listedClass) {
			c.Capabilities[slices.IndexFunc(current, isBuild)] = pluginhandshake.CapabilityEngineBuild + "v9.0.0"
		},
		"v1-functions": func(c *listedClass) { c.Capabilities = []string{pluginhandshake.CapabilityEngine} },
		"v9-functions": func(c *listedClass) {
			c.Capabilities = []string{pluginhandshake.CapabilityEngine, pluginhandshake.CapabilityEngineProtocol + "9"}
		},
		"limits":     func(c *listedClass) { c.Capabilities = hosting.EngineCapabilities() },
		"functions":  func(c *listedClass) { c.Capabilities = hosting.EngineCapabilities() },
		"red":        func(c *listedClass) { c.settings.Env = map[string]string{"COLOR": "red"} },
		"also-red":   func(c *listedClass) { c.settings.Env = map[string]string{"COLOR": "red"} },
		"blue":       func(c *listedClass) { c.settings.Env = map[string]string{"COLOR": "blue"} },
		"never":      func(c *listedClass) { c.settings.Restart.Mode = supervise.Never },
		"always":     func(c *listedClass) { c.settings.Restart.Mode = supervise.Always },
		"pkg.Model":  func(c *listedClass) { c.kind = pythonClass },
		"pkg.Errors": func(c *listedClass) { c.kind = pythonClass },
		"subprocess": func(c *listedClass) { c.kind = engineName },
		"threadpool": func(c *listedClass) { c.kind = standaloneClass },
	} {
		c := listedClass{
			Description: worker.Description{Name: name, Version: "1.0.0", Runtimes: builtinRuntimes(), Capabilities: slices.Clone(current)},
		}
		change(&c)
		classes[name] = c
	}
	return classes
}

// planOf plans a list in which NAME=VALUE sets a class's engine.
func planOf(list string) (classPlan, error) {
	var classes []listedClass
	for _, entry := range SplitClasses(list) {
		name, engine, _ := strings.Cut(entry, "=")
		class := plannedClasses()[name]
		class.settings.Engine = engine
		classes = append(classes, class)
	}
	return planClasses(classes)
}

func TestPlan_ChoosesEngine(t *testing.T) {
	for list, want := range map[string]string{
		"audit":                      "audit",
		"audit=auto":                 "audit",
		"audit=installed":            "",
		"no-sdk":                     "no-sdk",
		"foreign":                    "",
		"v1-layer":                   "",
		"old-sdk":                    "",
		"old-sdk=own":                "old-sdk",
		"new-sdk":                    "",
		"threadpool":                 "",
		"audit,gpu":                  "gpu",
		"audit,foreign,old-sdk":      "audit",
		"foreign,v1-layer":           "",
		"audit,sql,gpu":              "sql",
		"limits,sql":                 "limits",
		"audit=own,gpu":              "audit",
		"audit=installed,gpu":        "",
		"audit,subprocess":           "",
		"audit,pkg.Model,pkg.Errors": "",
		"red,also-red,never":         "never",
	} {
		plan, err := planOf(list)
		got := ""
		if plan.engine != installedEngine {
			got = plan.classes[plan.engine].Name
		}
		if err != nil || got != want {
			t.Errorf("%s: got the engine of %q, %v; want that of %q", list, got, err, want)
		}
	}
}

func TestPlan_ReportsConflicts(t *testing.T) {
	for list, want := range map[string]string{
		"audit,gpu,audit":         "audit is listed twice",
		"audit,threadpool":        "threadpool cannot be combined with audit",
		"no-sdk,audit":            "no-sdk cannot be combined with audit, because its version 1.0.0 does not support lists; rebuild it",
		"subprocess,audit":        "subprocess only selects the engine, so it cannot come before audit",
		"pkg.Model,audit":         "list it after audit",
		"sql,duck":                `sql and duck both define the runtime "sql"`,
		"box,pkg.Model":           `pkg.Model needs the runtime "python", but box allows only go`,
		"eager,box":               `eager needs the runtime "python", but box allows only go`,
		"limits,functions":        "limits needs its own, and class functions needs its own",
		"limits,pkg.Model":        "limits needs its own, and class pkg.Model is written in Python",
		"limits,subprocess":       "limits needs its own, and class subprocess selects gdask's",
		"audit=own,gpu=installed": "plugins.worker.audit.engine: own, and class gpu has plugins.worker.gpu.engine: installed",
		"red,audit,blue":          "red and blue have different values for COLOR",
		"never,always":            "never and always have different restart settings",
		"foreign=own":             "has no engine",
		"limits=installed":        "needs its own engine",
		"no-sdk=installed":        "rebuild it",
		"v1-layer=own":            "v1-layer needs its own engine, which has gdask protocol version 1",
		"v1-functions,audit":      "v1-functions needs its own engine, which has gdask protocol version 1",
		"v9-functions":            "protocol version 9, but this gdask has version 2; rebuild the plugin",
		"audit=mine":              "must be auto, own or installed",
	} {
		if _, err := planOf(list); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", list, err, want)
		}
	}
}
