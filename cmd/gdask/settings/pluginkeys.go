package settings

import (
	"errors"

	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// classSettings holds a plugin's settings and the optional file with the plugin's own
// configuration.
type classSettings struct {
	plugins.ClassSettings
	configFile string
	run        string // comm protocols and cluster managers only
}

func (s *Settings) pluginKeys(k *config.Keys) {
	p := &s.Options.Plugins
	k.List("plugins.dirs", "directories that are searched for plugins before the usual ones", &p.Dirs).AbsolutePath()
	k.Bool("plugins.hide-output", "log what functions and plugins print in their processes only for debugging, in place of showing it", &p.HideOutput)
	k.Bool("plugins.strict", "refuse plugins whose checksum is not in this configuration", &p.Strict)
	k.Text("plugins.graph.python.cmd", `absolute path of the Python that reads the graphs of Python clients; "" is that of GDASK_PYTHON or PATH`, &s.Python).AbsolutePath()
	k.Named("plugins.worker", "worker plugins, by name", func(name string, k *config.Keys) {
		c := new(classSettings)
		s.classes[name] = c
		c.keys(k)
	})
	k.Named("plugins.comm", "comm plugins, by name", func(name string, k *config.Keys) {
		c := new(classSettings)
		s.protocols[name] = c
		c.keys(k)
		k.Text("run", `where a builtin protocol runs: "" in the processes that use it, process in one of its own, as plugins always do`, &c.run).OneOf(plugins.RunProcess)
	})
	k.Named("plugins.cluster", "cluster managers, by name", func(name string, k *config.Keys) {
		c := new(classSettings)
		s.managers[name] = c
		c.keys(k)
		k.Text("run", `where a builtin manager runs: "" in the process of the cluster, process in one of its own, as plugins always do`, &c.run).OneOf(plugins.RunProcess)
	})
	n, l := &p.Nanny, &p.Lifetime
	k.List("distributed.nanny.blocked-handlers", "names of requests that nannies refuse", &n.BlockedHandlers).Check(knownOperations("Nanny"))
	k.List("distributed.nanny.preload", "registered functions and executables that run when a nanny starts and ends", &n.Preload.Names)
	k.List("distributed.nanny.preload-argv", "arguments for the functions and executables of preload", &n.Preload.Args)
	config.Map(k, "distributed.nanny.environ", "environment variables for worker processes, unless gdask has them itself", config.Text, &n.Environ).CaseSensitive()
	config.Map(k, "distributed.nanny.pre-spawn-environ", "environment variables for worker processes that libraries read when a process starts", config.Text, &n.PreSpawn).CaseSensitive()
	k.Duration("distributed.worker.lifetime.duration", "time after which a worker hands its data to others and ends; 0 for never", &l.Duration).AtLeast(0)
	k.Duration("distributed.worker.lifetime.stagger", "most by which a lifetime is longer or shorter, at random", &l.Stagger).AtLeast(0)
	k.Bool("distributed.worker.lifetime.restart", "start another worker in place of one whose lifetime is over", &l.Restart)
}

// keys adds the keys common to all plugin kinds.
func (c *classSettings) keys(k *config.Keys) {
	k.Text("cmd", `absolute path of the executable; "" searches for it by the plugin's name. For the worker class python, the Python of its workers, and of those of the class dask`, &c.Command).AbsolutePath()
	k.List("args", "arguments of the executable", &c.Args)
	k.Text("checksum", "checksum of the executable, as gdask plugin verify prints it: sha256: and 64 hexadecimal digits", &c.Checksum).
		Matches(`^sha256:[0-9a-fA-F]{64}$`, "write sha256: and 64 hexadecimal digits, as `gdask plugin verify` prints them")
	k.Text("version", "version that the plugin must have, such as 1.2.0, or 1.2 for all that begin so; it chooses among several files", &c.Version)
	config.Map(k, "env", "environment variables that the plugin gets", config.Text, &c.Env).CaseSensitive()
	k.List("env-passthrough", "names of variables that the plugin gets from the environment of gdask", &c.EnvPassthrough)
	k.Text("mtls", "encrypt the control connection to the plugin: on, off, or auto, which leaves it to the plugin", &c.MTLS).OneOf("auto", "on", "off")
	k.Duration("start-timeout", "how long the plugin may do nothing before it has started; 0 is 30s", &c.StartTimeout)
	k.Text("restart.policy", "when to start the plugin again after its end: never, on-failure or always", &c.Restart.Mode).OneOf("never", "on-failure", "always")
	k.Int("restart.max", "number of restarts within restart.window after which the plugin has failed", &c.Restart.MaxRestarts).AtLeast(0)
	k.Duration("restart.window", "duration in which restarts count towards restart.max", &c.Restart.Window)
	k.Bool("override", "let the plugin replace the builtin class of the same name", &c.Override)
	config.Map(k, "config", "configuration of the plugin itself, which checks it", config.Any, &c.Config)
	k.Text("config-file", "JSON or YAML file with the configuration of the plugin itself, in place of config", &c.configFile)
}

// setClasses sets the options for the plugins under plugins.worker, plugins.comm and
// plugins.cluster, and reads their configuration files.
func (s *Settings) setClasses() error {
	p := &s.Options.Plugins
	p.Classes, p.Protocols = make(map[string]plugins.ClassSettings, len(s.classes)), make(map[string]plugins.ProtocolSettings, len(s.protocols))
	p.Managers = make(map[string]plugins.ManagerSettings, len(s.managers))
	var errs []error
	for name, c := range s.classes {
		errs = append(errs, s.completeClass(c, "plugins.worker."+name, name))
		p.Classes[name] = c.ClassSettings
	}
	for name, c := range s.protocols {
		errs = append(errs, s.completeClass(c, "plugins.comm."+name, name))
		p.Protocols[name] = plugins.ProtocolSettings{ClassSettings: c.ClassSettings, Run: c.run}
	}
	for name, c := range s.managers {
		errs = append(errs, s.completeClass(c, "plugins.cluster."+name, name))
		p.Managers[name] = plugins.ManagerSettings{ClassSettings: c.ClassSettings, Run: c.run}
	}
	return errors.Join(errs...)
}

// completeClass validates one plugin's settings and reads its configuration file. key is
// the plugin's configuration key.
func (s *Settings) completeClass(c *classSettings, key, name string) error {
	var errs []error
	if !pluginhandshake.ValidName(name) {
		errs = append(errs, field.Errorf("%s is not a valid plugin name; use lower case letters, digits and -, and begin with a letter", field.Name(key)))
	}
	if c.configFile != "" && c.Config != nil {
		errs = append(errs, field.Errorf("%s and %s are both there; remove one of them", field.Name(key+".config-file"), field.Name(key+".config")))
	} else if c.configFile != "" {
		var err error
		if c.Config, err = s.loaded.ReadMapping(c.configFile, key+".config"); err != nil {
			if _, inFile := errors.AsType[*config.Mistake](err); !inFile {
				err = field.Errorf("%s: cannot read %s: %w", field.Name(key+".config-file"), c.configFile, err)
			}
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
