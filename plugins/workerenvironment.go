package plugins

import (
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/process"
)

// processEnvironment returns the environment of a worker process. In order of precedence,
// its variables come from Nanny.Env, the class's Env, this process, Nanny.PreSpawn and
// Nanny.Environ. An external plugin inherits only a few from this process.
func (c *WorkerClasses) processEnvironment(plugin catalog.Entry) []string {
	nanny := c.settings.Nanny
	configured := map[string]string{}
	if protocols := c.settings.CommPlugins; protocols != nil {
		configured[pluginsocket.SocketsEnv] = protocols.Sockets()
	}
	maps.Copy(configured, c.classes[plugin.Name].Env)
	maps.Copy(configured, nanny.Env)

	env := c.environment(plugin, configured)

	// A withheld variable that has a default is passed on after all. Otherwise the default in the
	// plugin's process would hide the user's value from tasks.
	overridden := c.withheldFrom(plugin, env)
	maps.DeleteFunc(overridden, func(name, _ string) bool {
		_, inPreSpawn := nanny.PreSpawn[name]
		_, inEnviron := nanny.Environ[name]
		return !inPreSpawn && !inEnviron
	})
	return process.WithDefaults(env, overridden, nanny.PreSpawn, nanny.Environ)
}

// withOrigin completes the [command.Origin] in the variables of a worker's start options.
func (c *WorkerClasses) withOrigin(plugin catalog.Entry, inProcess bool, variables map[string]string) map[string]string {
	origin := command.ParseOrigin(variables[command.OriginEnv])
	origin.Defaults = withEntries(nil, withHashSeed(nil))
	origin.Configured = slices.Collect(maps.Keys(variables))

	nanny := c.settings.Nanny
	maps.Copy(origin.Defaults, nanny.Environ)
	maps.Copy(origin.Defaults, nanny.PreSpawn)

	environ := os.Environ()
	if !inProcess {
		environ = c.environ
		origin.Configured = slices.AppendSeq(origin.Configured, maps.Keys(nanny.Env))
		origin.Configured = slices.AppendSeq(origin.Configured, maps.Keys(c.listEnv(plugin.Name)))
	}

	slices.Sort(origin.Configured)
	origin.Configured = slices.Compact(origin.Configured)

	if origin.Kind == command.FromCluster || origin.Kind == command.FromOperator {
		origin.Inherited = command.NewFingerprint(environ)
	}

	for name, value := range withEntries(nil, environ) {
		if !origin.Inherited.Has(name, value) { // the job has set it, even if to the default
			delete(origin.Defaults, name)
		}
	}
	return origin.AddTo(variables)
}

// withheldVariables holds the environment variables that a built-in class's process
// inherits and an external plugin's does not. Its tasks get them in the start request.
type withheldVariables map[string]string

// withheldFrom returns the variables withheld from a plugin whose environment is env.
func (c *WorkerClasses) withheldFrom(plugin catalog.Entry, env []string) withheldVariables {
	if plugin.Builtin {
		return nil
	}

	withheld := withEntries(nil, process.FullEnvironment(c.environ, nil))
	for name := range withEntries(nil, env) {
		delete(withheld, name)
	}
	return withheld
}

// split divides the tasks' environment into the plugin's own and the rest. A variable
// that a nanny plugin has changed is meant for the worker, so the plugin gets it too.
func (w withheldVariables) split(env []string) (pluginEnv, taskEnv []string) {
	for _, entry := range env {
		name, value, _ := strings.Cut(entry, "=")
		if inherited, ok := w[name]; ok && inherited == value {
			taskEnv = append(taskEnv, entry)
		} else {
			pluginEnv = append(pluginEnv, entry)
		}
	}
	return pluginEnv, taskEnv
}

// withEntries returns the variables in env, a list of NAME=VALUE, overlaid with variables.
func withEntries(variables map[string]string, env []string) map[string]string {
	all := make(map[string]string, len(variables)+len(env))
	for _, entry := range env {
		name, value, _ := strings.Cut(entry, "=")
		all[name] = value
	}
	maps.Copy(all, variables)
	return all
}

// withHashSeed sets Python's hash seed as Dask does, so that all workers compute the same
// hashes. Shuffles of bags depend on it.
func withHashSeed(env []string) []string {
	const name = "PYTHONHASHSEED"
	if seed := environment(env).get(name); seed != "" && seed != "0" {
		return env
	}
	return process.WithOverrides(env, map[string]string{name: "6640"})
}
