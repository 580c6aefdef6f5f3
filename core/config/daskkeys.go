package config

import (
	"slices"
	"strings"
)

// daskKeys lists the Dask keys under "distributed" that gdask does not use. In gdask's
// own files they cause an error that explains this. ".*" matches all nested keys.
const daskKeys = `
admin.event-loop
admin.large-graph-warning-threshold
admin.log-format
admin.max-error-length
admin.pdb-on-err
admin.system-monitor.disk
admin.system-monitor.gil.enabled
admin.system-monitor.gil.interval
admin.system-monitor.host-cpu
admin.system-monitor.interval
admin.system-monitor.log-length
admin.tick.cycle
admin.tick.interval
admin.tick.limit
client.direct-to-workers
client.heartbeat
client.preload
client.preload-argv
client.scheduler-info-interval
client.security-loader
comm.compression
comm.offload
comm.retry.count
comm.retry.delay.max
comm.retry.delay.min
comm.shard
comm.socket-backlog
comm.websockets.shard
comm.zstd.level
comm.zstd.threads
dashboard.export-tool
dashboard.graph-max-items
dashboard.prometheus.namespace
deploy.cluster-repr-interval
deploy.lost-worker-timeout
diagnostics.computations.ignore-files
diagnostics.computations.ignore-modules
diagnostics.computations.max-history
diagnostics.computations.nframes
diagnostics.cudf
diagnostics.nvml
logging-file-config
logging.*
p2p.comm.buffer
p2p.comm.concurrency
p2p.comm.message-bytes-limit
p2p.comm.retry.count
p2p.comm.retry.delay.max
p2p.comm.retry.delay.min
p2p.storage.buffer
p2p.storage.disk
p2p.threads
rmm.pool-size
scheduler.allowed-imports
scheduler.contact-address
scheduler.dashboard.bokeh-application.*
scheduler.reuse-broadcast-comm
scheduler.rootish-taskgroup
scheduler.rootish-taskgroup-dependencies
version
worker.daemon
worker.http.routes
worker.multiprocessing-method
worker.preload-nanny
worker.profile.cycle
worker.profile.low-level
worker.use-file-locking
worker.validate
`

// daskReplacements holds advice for Dask keys that have a gdask equivalent. Each entry
// also applies to nested keys.
var daskReplacements = map[string]string{
	"logging":                          "use log-level, which applies to all cluster components",
	"distributed.logging":              "use log-level, which applies to all cluster components",
	"distributed.logging-file-config":  "use log-level and log-file",
	"distributed.worker.preload-nanny": "use distributed.nanny.preload",
	"scheduler-address":                "pass the address to the command, or set GDASK_SCHEDULER_ADDRESS",
	"jobqueue":                         "use cluster.manager or pools, with a plugin for your job queue",
	"kubernetes":                       "set cluster.manager to kubernetes and configure it under plugins.cluster.kubernetes.config",
}

// daskLibraries lists the top-level keys, other than "distributed", that configure Dask's
// Python libraries.
var daskLibraries = []string{
	"array", "bag", "coiled", "dask", "dataframe", "gateway",
	"optimization", "sizeof", "tokenize", "visualization", "yarn",
}

// adviceForDaskKey returns advice for a Dask key that gdask does not use, and "" for any
// other key.
func adviceForDaskKey(path string) string {
	for key := path; key != ""; key = parent(key) {
		if advice := daskReplacements[key]; advice != "" {
			return advice
		}
	}

	top, _, _ := strings.Cut(path, ".")
	rest, isDistributed := strings.CutPrefix(path, "distributed.")
	if (isDistributed && isUnusedDaskKey(rest)) || slices.Contains(daskLibraries, top) {
		return "remove it here (it can stay in Dask's own files)"
	}
	return ""
}

// isUnusedDaskKey reports whether path, relative to "distributed", is in daskKeys.
func isUnusedDaskKey(path string) bool {
	return slices.ContainsFunc(strings.Fields(daskKeys), func(k string) bool {
		if prefix, ok := strings.CutSuffix(k, ".*"); ok {
			return path == prefix || strings.HasPrefix(path, prefix+".")
		}
		return k == path
	})
}

// hasUnusedDaskKeys reports whether daskKeys has any keys under path.
func hasUnusedDaskKeys(path string) bool {
	return slices.ContainsFunc(strings.Fields(daskKeys), func(k string) bool { return strings.HasPrefix(k, path+".") })
}
