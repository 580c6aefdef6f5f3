package settings

import (
	"github.com/spf13/pflag"

	"github.com/gdask/gdask/cmd/gdask/flagvalue"
	"github.com/gdask/gdask/sdk/security"
)

// sharedFlagKeys maps the flags shared by several commands to the configuration keys they
// set. A "!" prefix negates the flag's value.
func sharedFlagKeys() map[string]string {
	return map[string]string{
		"worker-class": "worker-class", "protocol": "protocol", "log-level": "log-level",
		"memory-limit": "cluster.memory-limit", "host": "cluster.host",
		"dashboard-address": "cluster.dashboard-address", "local-directory": "cluster.local-directory",
		"worker-dashboard-address": "cluster.worker-dashboard-address",
		"n-workers":                "cluster.n-workers", "threads-per-worker": "cluster.threads-per-worker",
		"cluster": "cluster.manager", "adapt": "cluster.adapt",
		"processes": "cluster.processes", "no-processes": "!cluster.processes",
		"port": "cluster.scheduler-port", "name": "cluster.name", "plugin-dir": "plugins.dirs",
		"interface": "cluster.interface", "ip": "cluster.ip", "diagnostics-port": "cluster.diagnostics-port", "start": "cluster.start", "dashboard": "cluster.dashboard",
		"dashboard-prefix": "distributed.scheduler.http.prefix", "dashboard-allow-other-users": "cluster.dashboard-allow-other-users",
		"idle-timeout": "distributed.scheduler.idle-timeout", "worker-saturation": "distributed.scheduler.worker-saturation",
		"lifetime": "distributed.worker.lifetime.duration", "lifetime-stagger": "distributed.worker.lifetime.stagger",
		"lifetime-restart": "distributed.worker.lifetime.restart", "no-lifetime-restart": "!distributed.worker.lifetime.restart",
		"preload": "distributed.worker.preload", "preload-argv": "distributed.worker.preload-argv",
		"preload-nanny": "distributed.nanny.preload", "resources": "distributed.worker.resources", "log-file": "log-file", "log-format": "log-format",
		"security": "security", "tls-ca-file": "distributed.comm.tls.ca-file",
	}
}

// ClusterFlagKeys maps the flags of `gdask` to configuration keys. The certificate flags
// apply to both the scheduler and the workers.
func ClusterFlagKeys() map[string]string {
	k := sharedFlagKeys()
	k["tls-cert"] = "distributed.comm.tls.scheduler.cert distributed.comm.tls.worker.cert"
	k["tls-key"] = "distributed.comm.tls.scheduler.key distributed.comm.tls.worker.key"
	return k
}

// SchedulerFlagKeys maps the flags of `gdask scheduler` to configuration keys.
func SchedulerFlagKeys() map[string]string {
	k := withTLSFlagKeys(sharedFlagKeys(), security.Scheduler)
	delete(k, "dashboard") // the key applies to a cluster's workers
	k["preload"], k["preload-argv"] = "distributed.scheduler.preload", "distributed.scheduler.preload-argv"
	return k
}

// WorkerFlagKeys maps the flags of `gdask worker` to configuration keys.
func WorkerFlagKeys() map[string]string {
	k := withTLSFlagKeys(sharedFlagKeys(), security.Worker)
	for _, own := range []string{"n-workers", "name", "dashboard-address", "dashboard"} { // here these apply to workers, not a cluster
		delete(k, own)
	}
	return k
}

// The functions below add flags shared by several commands. The defaults come from the
// configuration keys and are repeated in the help text.

// AddLogFlags adds the logging flags.
func AddLogFlags(f *pflag.FlagSet) {
	f.String("log-level", "", "log messages from this `level` on: trace, debug, info, warn, error or off (default warn)")
	f.String("log-format", "", "`format` of log messages: text, or json for one object on each line (default text)")
	f.String("log-file", "", "`file` for log messages, in place of standard error; it may be moved or removed at any time, as logrotate does")
}

// AddListenFlags adds the flags that set the listen address.
func AddListenFlags(f *pflag.FlagSet) {
	f.String("protocol", "", "`protocol` of connections: tcp, tls, ws, wss, unix, inproc or a comm plugin (default tcp, or tls with certificates)")
	f.String("host", "", "`address` to listen on; with 0.0.0.0 other machines can connect, with certificates or the token that is printed then (default 127.0.0.1)")
}

// AddInterfaceFlag adds --interface.
func AddInterfaceFlag(f *pflag.FlagSet) {
	f.String("interface", "", "network `interface` to listen on, such as eth0; in place of --host")
}

// AddSchedulerFlags adds the scheduler and dashboard flags. port describes the default of
// --port.
func AddSchedulerFlags(f *pflag.FlagSet, port string) {
	AddInterfaceFlag(f)
	flagvalue.Int(f, "port", 0, "`port` of the scheduler (default "+port+")")
	f.String("dashboard-address", "", "`address` of the dashboard: host:port, :port for this machine only, or none (default :8787)")
	flagvalue.Bool(f, "dashboard-allow-other-users", false, "serve the pages of the dashboard to other users of this machine, such as a proxy with an account of its own")
	f.String("dashboard-prefix", "", "`path` below which all pages of the dashboard are, such as /foo (default none)")
	f.String("idle-timeout", "", "end when there was nothing to do for this `duration`, such as 10m (default never)")
	f.String("worker-saturation", "", "`number` of tasks that a worker gets at a time, for each of its threads; inf for no limit (default 1.1)")
}

// AddTLSFlags adds the certificate flags of a scheduler or worker.
func AddTLSFlags(f *pflag.FlagSet) {
	f.String("tls-ca-file", "", "PEM `file` with the certificates of the authorities that have signed those of the cluster")
	f.String("tls-cert", "", "PEM `file` with the certificate for connections with TLS")
	f.String("tls-key", "", "PEM `file` with the private key of the certificate (default the file of --tls-cert)")
}

// withTLSFlagKeys maps --tls-cert and --tls-key to the certificate keys of role.
func withTLSFlagKeys(keys map[string]string, role security.Role) map[string]string {
	keys["tls-cert"] = "distributed.comm.tls." + string(role) + ".cert"
	keys["tls-key"] = "distributed.comm.tls." + string(role) + ".key"
	return keys
}

// AddWorkerFlags adds the flags that configure each worker.
func AddWorkerFlags(f *pflag.FlagSet) {
	f.String("worker-class", "", "`name` of the worker class: subprocess, threadpool, python (for Dask's clients), dask (Dask's own workers) or a plugin (default subprocess)")
	f.String("memory-limit", "", "memory `limit` of each worker: auto for an even share, 0 for none, a fraction of this machine such as 0.5, or an amount such as 2GiB (default auto)")
	f.String("local-directory", "", "`directory` for the files of workers (default the system's for temporary files)")
	f.String("worker-dashboard-address", "", "`address` of each worker's /health and /metrics, such as 127.0.0.1:0 (default none)")
	f.String("resources", "", "`amounts` of resources that each worker has, such as \"GPU=2 MEM=10e9\"")
	f.StringSlice("preload", nil, "`name` of a registered function, executable or Python module that runs when a worker starts and ends; may be repeated")
	f.StringSlice("preload-nanny", nil, "`name` of a registered function, or executable, that runs when a nanny starts and ends; may be repeated")
	f.StringSlice("preload-argv", nil, "`argument` for what --preload names; may be repeated")
	f.String("lifetime", "", "`duration` after which a worker hands its data to others and ends (default never)")
	f.String("lifetime-stagger", "", "make each lifetime longer or shorter at random, by up to this `duration`")
	flagvalue.Bool(f, "lifetime-restart", false, "start another worker in place of one whose lifetime is over")
	flagvalue.Bool(f, "no-lifetime-restart", false, "start no other worker in place of one whose lifetime is over")
}

// AddPluginDirFlag adds --plugin-dir.
func AddPluginDirFlag(f *pflag.FlagSet) {
	f.StringSlice("plugin-dir", nil, "`directory` to search for plugins before the usual ones; may be repeated")
}

// AddDeprecatedFlags adds deprecated flags, which print their replacement when used.
func AddDeprecatedFlags(f *pflag.FlagSet) {
	f.String("ip", "", "")
	flagvalue.Int(f, "diagnostics-port", 0, "")
	flagvalue.Bool(f, "start", true, "")
	flagvalue.Bool(f, "dashboard", true, "")
	for flag, advice := range map[string]string{
		"ip": "use --host", "diagnostics-port": "use --dashboard-address", "start": "leave it out: a cluster always starts",
		"dashboard": "use --worker-dashboard-address, or --dashboard-address for that of the scheduler",
	} {
		if err := f.MarkDeprecated(flag, advice); err != nil {
			panic(err) // the flag was not added above
		}
	}
}
