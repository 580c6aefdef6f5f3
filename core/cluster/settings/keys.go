package settings

import (
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/core/machine"
	dashboard "github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/helper/textutil"
	worker "github.com/gdask/gdask/sdk/worker/options"
)

// keys returns all configuration keys with their descriptions and the options they set.
// Keys under "distributed" use Dask's names. Each description must stand alone, because
// `gdask config print` sorts the keys.
func (s *Settings) keys() *config.Keys {
	k := &config.Keys{Synonyms: synonyms()}
	s.clusterKeys(k)
	s.poolKeys(k)
	s.deprecatedKeys(k)
	s.dashboardKeys(k)
	s.pluginKeys(k)
	s.schedulerKeys(k)
	s.securityKeys(k)
	s.programKeys(k)
	k.Text("submit.shell", `shell that runs the scripts of gdask submit --shell: bash or sh; "" means bash`, &s.Shell).
		OneOf("bash", "sh")
	s.stateKeys(k)
	s.workerKeys(k)
	s.memoryKeys(k)
	return k
}

// Patterns for plugin names. Whether a plugin exists is not known until plugins are looked up.
const (
	pluginNamePattern = `^[a-z][a-z0-9-]{0,62}$`
	oneClassPattern   = `([a-z][a-z0-9-]{0,62}|Worker|Nanny|` + catalog.DottedPattern + `)`
	classPattern      = `^\s*` + oneClassPattern + `(\s*,\s*` + oneClassPattern + `)*\s*$`
	classHint         = "must name a built-in class or a plugin, using lowercase letters, digits and dashes, " +
		"or a Python class such as mypackage.MyClass, or be a list of these"
	protocolPattern = `^([a-z][a-z0-9-]{0,62})?$`
	protocolHint    = "must be tcp, tls, ws, wss, unix, inproc or a comm plugin name of lowercase letters, digits and dashes"
)

// LogLevels returns the valid values of the log-level key.
func LogLevels() []string { return []string{"trace", "debug", "info", "warn", "error", "off"} }

// otherLogLevels maps Python's level names and numbers, and other common aliases, to log levels.
var otherLogLevels = map[string]string{
	"warning":     "warn",
	"critical":    "error",
	"fatal":       "error",
	"err":         "error",
	"information": "info",
	"verbose":     "debug",
	"10":          "debug",
	"20":          "info",
	"30":          "warn",
	"40":          "error",
	"50":          "error",
}

func logLevel(v any) (string, error) {
	text, err := config.Text(v)
	level := strings.ToLower(strings.TrimPrefix(strings.TrimSpace(text), "logging."))
	if other := otherLogLevels[level]; other != "" {
		level = other
	}
	return level, err
}

func (s *Settings) clusterKeys(k *config.Keys) {
	o := &s.Options
	config.Var(k, "worker-class", `worker class: subprocess, threadpool, python for tasks from Dask clients, `+
		`dask for Dask's own workers, a plugin name, or the dotted name of a Python class; `+
		`a list such as [audit, cache] combines classes, outermost first; `+
		`"" means subprocess, or threadpool if cluster.processes is false`,
		className, &o.WorkerClass).
		Check(rejectNonClass).Matches(classPattern, classHint).AcceptsContainer("array")
	config.Var(k, "protocol", `connection protocol: tcp, tls, ws, wss, unix, inproc or a comm plugin name; `+
		`"" means tls if encryption is required or workers start on other machines, otherwise distributed.comm.default-scheme`, scheme, &o.Protocol).
		Matches(protocolPattern, protocolHint)

	config.Var(k, "log-level", "minimum log level: trace, debug, info, warn, error or off", logLevel, &s.LogLevel).
		OneOf(LogLevels()...).AcceptsAlso("DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL", "warning", "critical")
	k.Text("log-format", "log format: text, or json for one object per line", &s.LogFormat).OneOf("text", "json")
	k.Text("log-file", `log file, which can be moved or removed at any time, for example by logrotate; "" means stderr`, &s.LogFile).
		WorkingPath().Check(config.RejectUnexpanded)

	k.Text("token", "token that authenticates clients and workers from other users or machines; also set by GDASK_TOKEN",
		&s.Security.Token).AnyText()
	k.Text("token-file",
		`file containing the token, created if missing; "" means gdask/token in the user's configuration directory`,
		&s.Security.TokenFile).Path()
	k.Bool("allow-unauthenticated", "allow anyone who can connect to run code on the cluster, as Dask does",
		&s.Security.AllowUnauthenticated)

	k.Text("temporary-directory",
		`directory for worker files, unless cluster.local-directory is set; "" means the system temporary directory`,
		&s.temporaryDirectory).WorkingPath().Check(config.RejectUnexpanded)

	k.Text("cluster.name", `cluster name; "" means a random name`, &o.Name).AnyText()
	config.Var(k, "cluster.n-workers", "number of workers; if not set, based on the number of cores", workerCount,
		&o.Workers).Default(nil).Accepts(countSchema())
	k.Int("cluster.threads-per-worker",
		"number of tasks each worker runs concurrently; if not set, based on the number of cores", &o.Threads).
		Default(nil).AtLeast(1)
	config.Var(k, "cluster.processes",
		"run each worker in a separate process; if not set, true unless the worker class is threadpool", optionalBool,
		&o.Processes).Default(nil)
	config.Var(k, "cluster.memory-limit",
		"memory limit per worker: auto for an equal share, 0 for no limit, a fraction of "+
			"the machine's memory up to 1, or a size such as 2GiB; at least 64MiB",
		memoryLimit, &o.MemoryLimit).Null("0")

	k.Text("cluster.send", `what workers receive of this machine's Python before they start: code for the project's `+
		`modules, or environment for the installed packages and the interpreter too; "" means nothing`, &o.Send).
		OneOf(cluster.SendCode, cluster.SendEnvironment)

	k.Text("cluster.host", `address to listen on; "" means 127.0.0.1`, &o.Host)
	k.Text("cluster.interface", "network interface, such as eth0, whose address is used instead of cluster.host",
		&o.Interface)
	k.Text("cluster.contact-address", `address at which jobs on other machines connect to the scheduler, such as tls://gdask-cluster:8786; `+
		`"" means this machine's IP address`, &o.ContactAddress)
	k.Int("cluster.scheduler-port", "scheduler port; 0 means a free port, or 8786 for gdask scheduler", &o.SchedulerPort).
		Check(func(v any) string {
			if port := v.(int); port < 0 || port > 65535 {
				return "must be between 1 and 65535, or 0 for a free port"
			}
			return ""
		})

	k.Text("cluster.dashboard-address", "dashboard address: host:port, :port for this machine only, or none",
		&o.Scheduler.DashboardAddress).Null("none").Check(func(v any) string {
		if _, err := dashboard.CompleteDashboardAddress(v.(string)); err != nil {
			return err.Error()
		}
		return ""
	})
	k.Text("cluster.worker-dashboard-address",
		`host:port for each worker's /health, /ready and /metrics endpoints; "" disables them`,
		&o.Worker.DashboardAddress).Check(func(v any) string {
		if _, err := worker.ReadDashboardAddress(v.(string)); err != nil {
			return "must be host:port, such as 127.0.0.1:0 for a free port"
		}
		return ""
	})
	k.List("cluster.dashboard-hosts", "additional host names, such as proxy or DNS names, that the scheduler and worker "+
		"dashboards accept; requests for other hosts are rejected",
		&o.Scheduler.DashboardHosts, &o.Worker.DashboardHosts)
	k.List("cluster.dashboard-frame-origins",
		"origins, such as JupyterLab's http://localhost:8888, that may show the dashboard's panels "+
			"in frames; by default, the Jupyter server whose kernel or terminal started the scheduler",
		&o.Scheduler.DashboardFrameOrigins).
		Check(func(v any) string {
			for _, origin := range v.([]string) {
				if _, err := dashboard.CompleteOrigin(origin); err != nil {
					return err.Error()
				}
			}
			return ""
		})
	k.Bool("cluster.dashboard-allow-other-users",
		"allow other users on the scheduler's machine, such as a proxy's service "+
			"account, to access the whole dashboard; they can always access /health, /ready, and /metrics without names",
		&o.Scheduler.DashboardAllowOtherUsers)

	k.Text("cluster.local-directory", `directory for worker files; "" means temporary-directory`, &o.Worker.LocalDirectory).
		WorkingPath().Check(config.RejectUnexpanded)
}

// The functions below parse keys whose options use a different representation.

// minWatchdog is the shortest useful watchdog interval, given that workers report about
// once a second.
const minWatchdog = 5 * time.Second

// memoryMeasures returns Dask's names for the measures of a worker's memory.
func memoryMeasures() []string {
	return []string{
		"managed", "managed_total", "optimistic", "process", "spilled", "unmanaged", "unmanaged_old", "unmanaged_recent",
	}
}

// memoryMeasure parses one of memoryMeasures, also accepting the names from earlier Dask
// releases.
func memoryMeasure(v any) (string, error) {
	text, err := config.Text(v)
	switch text {
	case "managed_in_memory":
		text = "managed"
	case "managed_spilled":
		text = "spilled"
	}
	return text, err
}

// scheme parses a protocol name, with or without a trailing "://".
func scheme(v any) (string, error) {
	text, err := config.Text(v)
	return strings.ToLower(strings.TrimSuffix(text, "://")), err
}

// countSchema returns the schema of the values that workerCount accepts.
func countSchema() map[string]any {
	s := config.AcceptsInt()
	s["minimum"] = 0
	return s
}

func workerCount(v any) (int, error) {
	n, err := config.Int(v)
	switch {
	case err != nil:
		return 0, err
	case n < 0:
		return 0, config.Advice("must be at least 0")
	case n == 0:
		return cluster.NoWorkers, nil
	}
	return n, nil
}

func optionalBool(v any) (*bool, error) {
	b, err := config.Bool(v)
	return &b, err
}

func memoryLimit(v any) (string, error) {
	text, err := config.Text(v)
	if err != nil {
		return text, err
	}

	_, _, err = machine.MemoryLimit(text, 1, machine.Capacity{})
	return text, err
}

func hasAPI(v any) (bool, error) {
	routes, err := config.List(v)
	return slices.Contains(routes, "distributed.http.scheduler.api"), err
}

func failFast(v any) (bool, error) {
	text, err := config.Text(v)
	words := []string{"fail", "wait"}
	if err == nil && !slices.Contains(words, text) {
		err = config.Advicef("must be fail or wait%s", textutil.DidYouMean(text, words))
	}
	return text == "fail", err
}

func bandwidth(v any) (float64, error) {
	if f, ok := v.(float64); ok {
		return f, nil
	}
	n, err := config.Bytes(v)
	return float64(n), err
}

func positiveDuration(v any) (time.Duration, error) {
	d, err := config.Duration(v)
	if err == nil && d <= 0 {
		err = config.Advice("must be greater than 0")
	}
	return d, err
}

func resourceAmount(v any) (float64, error) {
	f, err := config.Number(v)
	if err == nil && f < 0 {
		err = config.Advice("must be at least 0")
	}
	return f, err
}

// compression parses a compression setting. It accepts Dask's algorithm names as "always",
// since gdask has only one algorithm.
func compression(v any) (string, error) {
	text, err := config.Text(v)
	switch text {
	case "none", "false":
		return "none", err
	case "", "auto":
		return "auto", err
	case "always", "lz4", "snappy", "zlib", "zstd", "blosc":
		return "always", err
	}
	return "", config.Advice("must be auto, always or none")
}

// reduceReplicas is Dask's name for the only policy that the memory manager supports.
const reduceReplicas = "distributed.active_memory_manager.ReduceReplicas"

// reducesReplicas reports whether a list of policies includes reduceReplicas. Each item
// is a name or a mapping with a "class" key.
func reducesReplicas(v any) (bool, error) {
	list, ok := v.([]any)
	if names, isText := v.([]string); isText {
		for _, name := range names {
			list = append(list, name)
		}
	} else if !ok {
		return false, config.Advicef("must be a list, such as [{class: %s}]", reduceReplicas)
	}

	for _, item := range list {
		if m, ok := item.(map[string]any); ok {
			if len(m) != 1 {
				return false, config.Advice("class is the only supported key in a policy")
			}
			item = m["class"]
		}

		if item != reduceReplicas {
			return false, config.Advicef("the only supported policy is {class: %s}", reduceReplicas)
		}
	}

	return len(list) > 0, nil
}
