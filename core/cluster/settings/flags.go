package settings

import (
	"strings"

	"github.com/spf13/pflag"

	"github.com/gdask/gdask/core/config/flagvalue"
	"github.com/gdask/gdask/sdk/security"
)

// sharedFlagKeys maps the flags shared by several commands to the configuration keys they
// set. A "!" prefix negates the flag's value.
func sharedFlagKeys() map[string]string {
	return map[string]string{
		"worker-class":                "worker-class",
		"admission":                   "admission",
		"protocol":                    "protocol",
		"log-level":                   "log-level",
		"runtimes":                    "cluster.runtimes",
		"memory-limit":                "cluster.memory-limit",
		"host":                        "cluster.host",
		"dashboard-address":           "cluster.dashboard-address",
		"local-directory":             "cluster.local-directory",
		"worker-dashboard-address":    "cluster.worker-dashboard-address",
		"n-workers":                   "cluster.n-workers",
		"threads-per-worker":          "cluster.threads-per-worker",
		"cluster":                     "cluster.manager",
		"adapt":                       "cluster.adapt",
		"processes":                   "cluster.processes",
		"no-processes":                "!cluster.processes",
		"port":                        "cluster.scheduler-port",
		"name":                        "cluster.name",
		"plugin-dir":                  "plugins.dirs",
		"state-directory":             "scheduler.state-directory",
		"interface":                   "cluster.interface",
		"ip":                          "cluster.ip",
		"diagnostics-port":            "cluster.diagnostics-port",
		"start":                       "cluster.start",
		"dashboard":                   "cluster.dashboard",
		"dashboard-prefix":            "distributed.scheduler.http.prefix",
		"dashboard-allow-other-users": "cluster.dashboard-allow-other-users",
		"idle-timeout":                "distributed.scheduler.idle-timeout",
		"worker-saturation":           "distributed.scheduler.worker-saturation",
		"lifetime":                    "distributed.worker.lifetime.duration",
		"lifetime-stagger":            "distributed.worker.lifetime.stagger",
		"lifetime-restart":            "distributed.worker.lifetime.restart",
		"no-lifetime-restart":         "!distributed.worker.lifetime.restart",
		"preload":                     "distributed.worker.preload",
		"preload-argv":                "distributed.worker.preload-argv",
		"preload-nanny":               "distributed.nanny.preload",
		"resources":                   "distributed.worker.resources",
		"log-file":                    "log-file",
		"log-format":                  "log-format",
		"journal-name":                "scheduler.journal-name",
		"start-empty":                 "scheduler.start-empty",
		"security":                    "security",
		"tls-ca-file":                 "distributed.comm.tls.ca-file",
	}
}

// ClusterFlagKeys maps the flags of `gdask` to configuration keys. The certificate flags
// apply to both the scheduler and the workers.
func ClusterFlagKeys() map[string]string {
	k := sharedFlagKeys()
	k["send"] = "cluster.send"
	k["tls-cert"] = "distributed.comm.tls.scheduler.cert distributed.comm.tls.worker.cert"
	k["tls-key"] = "distributed.comm.tls.scheduler.key distributed.comm.tls.worker.key"
	return k
}

// synonyms maps the flags of `gdask`, and the keywords of Dask's LocalCluster that have none, to their keys.
func synonyms() map[string]string {
	names := map[string]string{
		"blocked-handlers": "distributed.scheduler.blocked-handlers",
		"silence-logs":     "log-level",
	}
	for flag, keys := range ClusterFlagKeys() {
		names[flag] = strings.TrimPrefix(strings.Fields(keys)[0], "!")
	}

	// The flags of these names are deprecated or have no key.
	names["dashboard"] = "cluster.dashboard-address"
	names["no-dashboard"] = "cluster.dashboard-address"
	return names
}

// GlobalFlagKeys maps the flags that every command has to configuration keys.
func GlobalFlagKeys() map[string]string { return map[string]string{"plugin-dir": "plugins.dirs"} }

// SchedulerFlagKeys maps the flags of `gdask scheduler` to configuration keys.
func SchedulerFlagKeys() map[string]string {
	k := withTLSFlagKeys(sharedFlagKeys(), security.Scheduler)
	delete(k, "dashboard") // the key applies to a cluster's workers
	k["preload"] = "distributed.scheduler.preload"
	k["preload-argv"] = "distributed.scheduler.preload-argv"
	return k
}

// WorkerFlagKeys maps the flags of `gdask worker` to configuration keys.
func WorkerFlagKeys() map[string]string {
	k := withTLSFlagKeys(sharedFlagKeys(), security.Worker)

	// In this command, these flags apply to workers and not to a cluster.
	for _, flag := range []string{"n-workers", "name", "dashboard-address", "dashboard"} {
		delete(k, flag)
	}
	return k
}

// The functions below add flags shared by several commands. The defaults come from the
// configuration keys and are repeated in the help text.

// AddLogFlags adds the logging flags.
func AddLogFlags(f *pflag.FlagSet) {
	f.String("log-level", "", "minimum log `level`: trace, debug, info, warn, error or off (default warn)")
	f.String("log-format", "", "log `format`: text, or json for one object per line (default text)")
	f.String("log-file", "",
		"write logs to this `file` instead of stderr; it can be moved or removed at any time, for example by logrotate")
}

// AddListenFlags adds the flags that set the listen address.
func AddListenFlags(f *pflag.FlagSet) {
	f.String("protocol", "",
		"connection `protocol`: tcp, tls, ws, wss, unix, inproc or a comm plugin (default tcp, or tls with certificates)")
	f.String("host", "",
		"`address` to listen on; 0.0.0.0 lets other machines connect using certificates or the token "+
			"(default 127.0.0.1)")
}

// AddInterfaceFlag adds --interface.
func AddInterfaceFlag(f *pflag.FlagSet) {
	f.String("interface", "", "network `interface` to listen on, such as eth0; replaces --host")
}

// AddSchedulerFlags adds the scheduler and dashboard flags. port describes the default of
// --port.
func AddSchedulerFlags(f *pflag.FlagSet, port string) {
	AddInterfaceFlag(f)
	flagvalue.Int(f, "port", 0, "scheduler `port` (default "+port+")")
	f.String("dashboard-address", "",
		"dashboard `address`: host:port, :port for this machine only, or none (default :8787)")
	flagvalue.Bool(f, "dashboard-allow-other-users", false, "allow other users on this machine, such as a proxy's service "+
		"account, to access the dashboard")
	f.String("dashboard-prefix", "", "URL `path` prefix for all dashboard pages, such as /foo (default none)")
	f.String("idle-timeout", "", "shut down after being idle for this `duration`, such as 10m (default never)")
	f.String("worker-saturation", "",
		"`number` of tasks sent to a worker at a time, per thread; inf for no limit (default 1.1)")
	f.StringSlice("admission", nil, "`names` of the admission plugins that decide what the scheduler accepts, in order; may be repeated")
}

// AddStateFlags adds the journal's flags. otherwise describes the default of --state-directory.
func AddStateFlags(f *pflag.FlagSet, otherwise string) {
	f.String("state-directory", "",
		"keep a journal in this `directory`, and continue from it after a restart or a crash (default "+otherwise+")")
	f.String("journal-name", "", "`name` of the journal to continue or create, if the state directory has several")
	flagvalue.Bool(f, "start-empty", false,
		"move the journal and the batches aside instead of continuing from them; nothing is deleted")
}

// AddTLSFlags adds the certificate flags of a scheduler or worker.
func AddTLSFlags(f *pflag.FlagSet) {
	f.String("tls-ca-file", "", "PEM `file` containing the CA certificates that signed the cluster's certificates")
	f.String("tls-cert", "", "PEM `file` containing the TLS certificate")
	f.String("tls-key", "", "PEM `file` containing the certificate's private key (default the --tls-cert file)")
}

// withTLSFlagKeys maps --tls-cert and --tls-key to the certificate keys of role.
func withTLSFlagKeys(keys map[string]string, role security.Role) map[string]string {
	keys["tls-cert"] = "distributed.comm.tls." + string(role) + ".cert"
	keys["tls-key"] = "distributed.comm.tls." + string(role) + ".key"
	return keys
}

// AddWorkerFlags adds the flags that configure each worker.
func AddWorkerFlags(f *pflag.FlagSet) {
	f.String("worker-class", "",
		"worker class `name`: subprocess, threadpool, python (starts Python immediately), dask (Dask's "+
			"own workers), a plugin, or a Python class such as mypackage.MyClass; a list such as audit,cache combines "+
			"classes, outermost first (default subprocess)")
	f.StringSlice("runtimes", nil,
		"`names` of the only runtimes that workers offer, such as go,python (default all runtimes of the class)")
	f.String("memory-limit", "", "memory `limit` per worker: auto for an equal share, 0 for no limit, a fraction of the "+
		"machine's memory such as 0.5, or a size such as 2GiB (default auto)")
	f.String("local-directory", "", "`directory` for worker files (default the system temporary directory)")
	f.String("worker-dashboard-address", "",
		"`address` for each worker's /health, /ready and /metrics endpoints, such as 127.0.0.1:0 (default none)")
	f.String("resources", "", "resource `amounts` per worker, such as \"GPU=2 MEM=10e9\"")

	f.StringSlice("preload", nil,
		"`name` of a registered function, executable or Python module to run at worker startup and "+
			"shutdown; may be repeated")
	f.StringSlice("preload-nanny", nil,
		"`name` of a registered function or executable to run at nanny startup and shutdown; may be repeated")
	f.StringSlice("preload-argv", nil, "`argument` to pass to preloads; may be repeated")

	f.String("lifetime", "", "`duration` after which a worker hands its data to other workers and exits (default never)")
	f.String("lifetime-stagger", "", "randomly lengthen or shorten each lifetime by up to this `duration`")
	flagvalue.Bool(f, "lifetime-restart", false, "replace a worker when its lifetime expires")
	flagvalue.Bool(f, "no-lifetime-restart", false, "do not replace a worker when its lifetime expires")
}

// AddPluginDirFlag adds --plugin-dir.
func AddPluginDirFlag(f *pflag.FlagSet) {
	f.StringSlice("plugin-dir", nil, "`directory` to search for plugins before the default locations; may be repeated")
}

// AddDeprecatedFlags adds deprecated flags, which print their replacement when used.
func AddDeprecatedFlags(f *pflag.FlagSet) {
	f.String("ip", "", "")
	flagvalue.Int(f, "diagnostics-port", 0, "")
	flagvalue.Bool(f, "start", true, "")
	flagvalue.Bool(f, "dashboard", true, "")

	deprecated := map[string]string{
		"ip":               "use --host",
		"diagnostics-port": "use --dashboard-address",
		"start":            "a cluster always starts, so it can be removed",
		"dashboard":        "use --worker-dashboard-address, or --dashboard-address for the scheduler's dashboard",
	}
	for flag, advice := range deprecated {
		f.Lookup(flag).Deprecated = advice
		f.Lookup(flag).Hidden = true
	}
}
