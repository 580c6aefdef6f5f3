package plugins

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/configjson"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// SplitClasses returns the names in a list of worker classes such as "audit,cache,gpu",
// outermost first. A single name is a list of one.
func SplitClasses(list string) []string {
	names := strings.Split(list, ",")
	for i, name := range names {
		names[i] = strings.TrimSpace(name)
	}
	return names
}

// A classList holds a worker's classes, outermost first. It is never empty.
type classList []catalog.Entry

func (c *WorkerClasses) resolveList(names string) (list classList, err error) {
	for _, name := range SplitClasses(names) {
		plugin, err := c.Resolve(name)
		if err != nil {
			return nil, err
		}
		list = append(list, plugin)
	}
	return list, nil
}

// combinedEntry returns the only class, or an entry that stands for the whole list. Like an external
// plugin, such an entry is known by its description.
func (l classList) combinedEntry() catalog.Entry {
	if len(l) == 1 {
		return l[0]
	}

	all := catalog.Entry{Kind: worker.Kind}
	var names []string
	for _, plugin := range l {
		names = append(names, plugin.Name)
		if plugin.Python != nil {
			all.Python = plugin.Python
		}
	}

	all.Name = strings.Join(names, ",")
	return all
}

// isExecutable reports whether a class has a process of its own in a list. For wrap, that runs this program.
func isExecutable(plugin catalog.Entry) bool {
	return !plugin.Builtin || (plugin.Name == worker.Wrap && plugin.Python == nil)
}

// listEnv returns the Env of all classes in a list.
func (c *WorkerClasses) listEnv(names string) map[string]string {
	env := map[string]string{}
	for _, name := range SplitClasses(names) {
		maps.Copy(env, c.classes[name].Env)
	}
	return env
}

// settingsHash returns a hash of the settings that can change how a class treats tasks, including secrets.
func (c *WorkerClasses) settingsHash(class string) (string, error) {
	settings := c.classes[class]
	config, ok := c.packaged.checked(class)
	if !ok {
		config = settings.Config
	}

	encoded, err := configjson.Encode(config, nil)
	if err != nil {
		return "", fmt.Errorf("configuration of worker class %s: %w", class, err)
	}

	text := fmt.Appendf(nil, "%q %q %q", encoded, settings.Args, settings.Env) // maps are printed in order
	return fmt.Sprintf("%x", sha256.Sum256(text)), nil
}

// planList plans a list without starting a worker. A plugin is started for this only once,
// unless its file changes.
func (c *WorkerClasses) planList(ctx context.Context, list classList) (classPlan, error) {
	classes := make([]listedClass, len(list))
	for i, plugin := range list {
		if plugin.Builtin {
			classes[i] = c.listedBuiltin(plugin)
			continue
		}

		d, err := c.descriptions.of(plugin.Path, plugin.Name, func() (*pluginv1.DescribeResponse, error) {
			return c.Describe(ctx, plugin)
		})
		if err != nil {
			return classPlan{}, err
		}
		classes[i] = c.listedExecutable(plugin, d)
	}
	return planClasses(classes)
}

func (c *WorkerClasses) listedBuiltin(plugin catalog.Entry) listedClass {
	class := listedClass{Description: c.describeBuiltin(plugin), kind: standaloneClass, settings: c.classes[plugin.Name].ClassSettings}
	class.Name = plugin.Name

	switch {
	case plugin.Python != nil && plugin.Python.Dask == "":
		class.kind = pythonClass
	case c.builtins[plugin.Name] != nil && (plugin.Name == worker.Subprocess || plugin.Name == worker.Python):
		class.kind = engineName
	case isExecutable(plugin):
		class.kind = executableClass
		class.Capabilities = slices.Concat(class.Capabilities, hosting.PluginCapabilities(c.builtins[plugin.Name]))
	}
	return class
}

func (c *WorkerClasses) listedExecutable(plugin catalog.Entry, d *pluginv1.DescribeResponse) listedClass {
	class := listedClass{Description: descriptionOf(d), settings: c.classes[plugin.Name].ClassSettings}
	class.Name = plugin.Name

	if class.canBeLayer() && len(class.Runtimes) == 0 { // as the engine assumes
		class.Runtimes = builtinRuntimes()
	}
	return class
}
