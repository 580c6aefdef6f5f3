package settings

import (
	"errors"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// classSettings holds a plugin's settings and the optional file with the plugin's own
// configuration.
type classSettings struct {
	plugins.ClassSettings
	configFile string
	secrets    map[string]any
	run        string // comm protocols and cluster managers only
}

// admissionSettings holds an admission plugin's settings.
type admissionSettings struct {
	classSettings
	timeout   time.Duration
	onFailure string
}

func (s *Settings) pluginKeys(k *config.Keys) {
	p := &s.Options.Plugins
	k.List("plugins.dirs", "directories to search for plugins before the default locations", &p.Dirs).Path()
	k.Bool("plugins.hide-output", "log the output of task and plugin processes at debug level instead of showing it",
		&p.HideOutput)
	k.Bool("plugins.strict", "reject plugins that have no checksum in the configuration or the lock file", &p.Strict)

	k.Text("plugins.graph.python.cmd",
		`path of the Python that reads graphs from Python clients; "" means GDASK_PYTHON or a PATH lookup`,
		&s.Python).Path()

	config.Map(k, "worker-config",
		"configuration of the class that worker-class selects, merged over its config under plugins.worker; "+
			"use it for names such as mypackage.MyClass; for a list of classes, keyed by their names",
		config.Any, &s.selected.Config)
	config.Map(k, "worker-secrets", secretsDescription("worker-config"), config.Any, &s.selected.secrets)

	k.Named("plugins.worker", "worker plugins, by name", func(name string, k *config.Keys) {
		c := new(classSettings)
		s.classes[name] = c
		c.keys(k)
		k.Text("engine", "which engine runs the plugin's tasks: own for the one built into the plugin, installed for gdask's, "+
			"or auto for the plugin's unless it is outdated", &c.Engine).
			OneOf(plugins.EngineAuto, plugins.EngineOwn, plugins.EngineInstalled)
	})

	k.Named("plugins.comm", "comm plugins, by name", func(name string, k *config.Keys) {
		c := new(classSettings)
		s.protocols[name] = c
		c.keys(k)
		k.Text("run", `where a built-in protocol runs: "" for inside the processes that use it, `+
			`or process for a separate process, like a plugin`, &c.run).OneOf(plugins.RunProcess)
	})

	k.Named("plugins.cluster", "cluster managers, by name", func(name string, k *config.Keys) {
		c := new(classSettings)
		s.managers[name] = c
		c.keys(k)
		k.Text("run", `where a built-in manager runs: "" for inside the cluster process, `+
			`or process for a separate process, like a plugin`, &c.run).OneOf(plugins.RunProcess)
	})

	k.List("admission", "admission plugins that must accept each request that adds work, code or a worker, in order",
		&s.Options.Admission).SeparateItems()
	k.Named("plugins.admission", "admission plugins, by name", func(name string, k *config.Keys) {
		c := &admissionSettings{timeout: admission.DefaultTimeout, onFailure: "reject"}
		s.admission[name] = c
		c.keys(k)
		config.Var(k, "timeout", "how long the scheduler waits for each decision, including a restart of the plugin",
			positiveDuration, &c.timeout)
		k.Text("on-failure", "what happens to a request if the plugin fails or times out: reject or accept", &c.onFailure).
			OneOf("reject", "accept")
	})

	n := &p.Nanny
	l := &p.Lifetime
	k.List("distributed.nanny.blocked-handlers", "names of the requests that nannies reject", &n.BlockedHandlers).
		Check(knownOperations("Nanny")).SeparateItems()
	k.List("distributed.nanny.preload", "registered functions and executables to run at nanny startup and shutdown",
		&n.Preload.Names)
	k.List("distributed.nanny.preload-argv", "arguments to pass to preloads", &n.Preload.Args)

	config.Map(k, "distributed.nanny.environ",
		"environment variables for worker processes, unless already set in gdask's environment", config.Text, &n.Environ).
		CaseSensitive().NullRemoves()
	config.Map(k, "distributed.nanny.pre-spawn-environ",
		"environment variables for worker processes that libraries read at process startup",
		config.Text, &n.PreSpawn).CaseSensitive().NullRemoves()

	k.Duration("distributed.worker.lifetime.duration",
		"time after which a worker hands its data to other workers and exits; 0 for never", &l.Duration).AtLeast(0)
	k.Duration("distributed.worker.lifetime.stagger", "maximum random deviation from the lifetime, in either direction",
		&l.Stagger).AtLeast(0)
	k.Bool("distributed.worker.lifetime.restart", "replace a worker when its lifetime expires", &l.Restart)
}

// keys adds the keys common to all plugin kinds.
func (c *classSettings) keys(k *config.Keys) {
	k.Text("cmd", `path of the executable; "" looks it up by plugin name. For the python worker class, `+
		`this is the Python interpreter for both python and dask workers`, &c.Command).Path()
	k.List("args", "arguments to pass to the executable", &c.Args)

	k.Text("checksum",
		"checksum of the executable as printed by gdask plugin verify: sha256: followed by 64 hexadecimal digits",
		&c.Checksum).
		Matches(`^sha256:[0-9a-fA-F]{64}$`,
			"must be sha256: followed by 64 hexadecimal digits, as printed by `gdask plugin verify`")

	k.Text("version",
		"required plugin version, such as 1.2.0, or a prefix such as 1.2; also selects among multiple installed files",
		&c.Version)
	config.Map(k, "env", "environment variables to set for the plugin", config.Text, &c.Env).CaseSensitive()
	k.List("env-passthrough", "names of environment variables to pass from gdask to the plugin", &c.EnvPassthrough)
	k.Text("mtls", "encrypt the plugin's control connection: on, off, or auto to let the plugin decide", &c.MTLS).
		OneOf("auto", "on", "off")
	k.Duration("start-timeout", "how long the plugin may be inactive during startup; 0 means 30s. For a worker class, "+
		"it also extends the time in which a worker must finish its setup and join, which is at least 2m", &c.StartTimeout)

	k.Text("restart.policy", "when to restart the plugin after it exits: never, on-failure or always", &c.Restart.Mode).
		OneOf("never", "on-failure", "always")
	k.Int("restart.max", "maximum number of restarts within restart.window before the plugin is considered failed; "+
		"0 means 5, or no limit for cluster managers and admission plugins", &c.Restart.MaxRestarts).AtLeast(0)
	k.Duration("restart.window", "time window in which restarts count toward restart.max; 0 means 1m", &c.Restart.Window)

	k.Bool("override", "allow the plugin to replace the built-in class of the same name", &c.Override)
	config.Map(k, "config", "the plugin's own configuration, validated by the plugin", config.Any, &c.Config)
	config.Map(k, "secrets", secretsDescription("config"), config.Any, &c.secrets)
	k.Text("config-file", "JSON or YAML file containing the plugin's own configuration, as an alternative to config",
		&c.configFile).WorkingPath()
}

// setClasses sets the options for the plugins of all kinds, and reads their configuration files.
func (s *Settings) setClasses() error {
	p := &s.Options.Plugins
	p.Classes = make(map[string]plugins.ClassSettings, len(s.classes))
	p.Protocols = make(map[string]plugins.ProtocolSettings, len(s.protocols))
	p.Managers = make(map[string]plugins.ManagerSettings, len(s.managers))
	p.Admission = make(map[string]plugins.AdmissionSettings, len(s.admission))

	var errs []error
	for name, c := range s.classes {
		errs = append(errs, s.completeClass(c, "plugins.worker."+name, name))
		p.Classes[name] = c.ClassSettings
	}

	errs = append(errs, s.configureSelectedClass())
	for name, c := range s.protocols {
		errs = append(errs, s.completeClass(c, "plugins.comm."+name, name))
		p.Protocols[name] = plugins.ProtocolSettings{ClassSettings: c.ClassSettings, Run: c.run}
	}

	for name, c := range s.managers {
		errs = append(errs, s.completeClass(c, "plugins.cluster."+name, name))
		p.Managers[name] = plugins.ManagerSettings{ClassSettings: c.ClassSettings, Run: c.run}
	}

	for name, c := range s.admission {
		errs = append(errs, s.completeClass(&c.classSettings, "plugins.admission."+name, name))
		p.Admission[name] = plugins.AdmissionSettings{
			ClassSettings: c.ClassSettings, Timeout: c.timeout, AcceptOnFailure: c.onFailure == "accept",
		}
	}
	return errors.Join(errs...)
}

// configureSelectedClass applies worker-config and worker-secrets.
func (s *Settings) configureSelectedClass() error {
	values, err := s.withSecrets(s.selected.Config, "worker-config", s.selected.secrets, "worker-secrets")
	if len(values) == 0 {
		return err
	}

	name := cluster.WorkerClass(s.Options.WorkerClass)
	key := field.Name(s.firstSetKey("worker-config", "worker-secrets"))
	if name == "" && !s.loaded.IsInvalid("worker-class") {
		return field.Errorf("%s configures the class that %s selects, but none is selected; set one, or use a pool's config",
			key, field.Name("worker-class"))
	}
	if name == "" {
		return err
	}

	configs, keysErr := cluster.ConfigsByClass(name, values, key)
	for name, own := range configs {
		class := s.Options.Plugins.Classes[name]
		class.Config = configjson.Merge(class.Config, own)
		s.Options.Plugins.Classes[name] = class
	}
	return errors.Join(err, keysErr)
}

// completeClass validates one plugin's settings and reads its configuration file. key is
// the plugin's configuration key.
func (s *Settings) completeClass(c *classSettings, key, name string) error {
	var errs []error
	if !pluginhandshake.ValidName(name) {
		errs = append(errs, field.Errorf("%s is not a valid plugin name; it must start with a letter and contain only "+
			"lowercase letters, digits and dashes", field.Name(key)))
	}

	if c.configFile != "" && c.Config != nil {
		errs = append(errs, field.Errorf("%s and %s are mutually exclusive; remove one of them",
			field.Name(key+".config-file"), field.Name(key+".config")))
	} else if stored, ok := s.sources.StoredFiles[key+".config-file"]; ok && c.configFile != "" {
		c.Config, _ = stored.Any.(map[string]any)
		s.referenced[key+".config-file"] = c.Config
	} else if c.configFile != "" {
		s.namedFiles = append(s.namedFiles, c.configFile)

		var err error
		if c.Config, err = s.loaded.ReadMapping(c.configFile, key+".config"); err != nil {
			if _, inFile := errors.AsType[*config.Error](err); !inFile {
				err = field.Errorf("%s: cannot read %s: %w", field.Name(key+".config-file"), c.configFile, err)
			}
			errs = append(errs, err)
		}
		s.referenced[key+".config-file"] = c.Config
	}

	var err error
	c.Config, err = s.withSecrets(c.Config, key+".config", c.secrets, key+".secrets")
	return errors.Join(append(errs, err)...)
}
