package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// errorCase is a file with one error, and the full expected output of `gdask config check`.
type errorCase struct{ name, file, waitForOutput string }

func (m errorCase) check(t *testing.T) {
	checked := regexp.MustCompile(`but \S+ has no checksum`)
	places := regexp.MustCompile(`; searched for .* in .*`)
	file := write(t, "cluster.yaml", m.file)
	r := command(t, environ(t), "config", "check", file)
	r.want(t, exitFailed)

	r.err = checked.ReplaceAllString(places.ReplaceAllString(unfolded(r.err), ""), "but FILE has no checksum")
	if got := strings.TrimSuffix(strings.ReplaceAll(strings.TrimPrefix(r.err, "Error: "), file, "cluster.yaml"), "\n"); got != m.waitForOutput {
		t.Errorf("%s\ngot  %s\nwant %s", m.file, got, m.waitForOutput)
	}
}

func TestConfigErrors_Common(t *testing.T) {
	for _, m := range []errorCase{
		{"a line that is indented too much", "cluster:\n  name: x\n    n-workers: 4\n",
			`cluster.yaml:3: inconsistent indentation; indent all keys of a mapping by the same number of spaces`},
		{"a line that is indented too little", "cluster:\n  name: x\n n-workers: 4\n",
			`cluster.yaml:3: inconsistent indentation; indent all keys of a mapping by the same number of spaces`},
		{"a tab", "cluster:\n\tn-workers: 4\n", `cluster.yaml:2: line is indented with a tab; use spaces`},
		{"no blank after a colon", "cluster:\n  n-workers:4\n  name: x\n", `cluster.yaml:2: missing space after the colon; write n-workers: 4`},
		{"a misspelt key", "cluster:\n  n-wrokers: 4\n", `cluster.yaml:2: cluster.n-wrokers is not a gdask key; did you mean cluster.n-workers?`},
		{"a key in the wrong place", "n-workers: 4\n", `cluster.yaml:1: n-workers is not a gdask key; did you mean cluster.n-workers?`},
		{"a keyword of Python", "cluster:\n  threads_per_workers: 4\n",
			`cluster.yaml:2: cluster.threads-per-workers is not a gdask key; did you mean cluster.threads-per-worker?`},
		{"a key of Dask in the wrong place", "scheduler:\n  worker-saturation: 1.2\n",
			`cluster.yaml:2: scheduler.worker-saturation is not a gdask key; did you mean distributed.scheduler.worker-saturation?`},
		{"a key of Dask without effect", "distributed:\n  worker:\n    daemon: true\n",
			`cluster.yaml:3: distributed.worker.daemon is a Dask key that has no effect in gdask; ` +
				`remove it here (it can stay in Dask's own files)`},
		{"a key twice", "cluster:\n  n-workers: 4\nlog-level: info\ncluster:\n  name: x\n",
			`cluster.yaml:4: cluster is already defined on line 1; merge the two entries`},
		{"a text for a number", "cluster:\n  n-workers: four\n", `cluster.yaml:2: cluster.n-workers is "four"; must be an integer`},
		{"a number for a mapping", "cluster: 4\n", `cluster.yaml:1: cluster is 4, but must be a mapping; indent its keys below it, such as adapt: ...`},
		{"a negative number", "cluster:\n  n-workers: -3\n", `cluster.yaml:2: cluster.n-workers is -3; must be at least 0`},
		{"a wrong unit of memory", "cluster:\n  memory-limit: 2 gigs\n", `cluster.yaml:2: cluster.memory-limit: ` +
			`invalid size "2 gigs": unknown unit "gigs"; use B, kB, MB, GB, TB, PB, EB, KiB, MiB, GiB, TiB, PiB or EiB`},
		{"memory without a unit", "cluster:\n  memory-limit: 4\n",
			`cluster.yaml:2: cluster.memory-limit: "4" is only 4 B, but a worker needs at least 64.00 MiB; did you mean "4GiB"?`},
		{"a wrong unit of time", "distributed:\n  scheduler:\n    idle-timeout: 5 moons\n",
			`cluster.yaml:3: distributed.scheduler.idle-timeout: invalid duration "5 moons": unknown unit "moons"; ` +
				`use ns, us, ms, s, m, h, d or w`},
		{"a percentage", "distributed:\n  worker:\n    memory:\n      target: 60\n",
			`cluster.yaml:4: distributed.worker.memory.target is 60; must be a fraction of the memory limit up to 1, or false`},
		{"pools as a list", "pools:\n  - name: gpu\n    n-workers: 1\n", `cluster.yaml:1: pools is a list, ` +
			`but must be a mapping; replace each - with the item's name and a colon, and indent its keys below it`},
		{"a pool with capital letters", "pools:\n  GPU:\n    n-workers: 1\n",
			`cluster.yaml:2: pools.GPU: invalid pool name; use lowercase letters, digits and hyphens, such as gpu`},
		{"a pool with a key of the cluster", "pools:\n  gpu:\n    protocol: tls\n",
			`cluster.yaml:3: pools.gpu.protocol is not a gdask key; did you mean protocol, without indentation?`},
		{"resources as a list", "pools:\n  gpu:\n    resources: [GPU]\n",
			`cluster.yaml:3: pools.gpu.resources is a list, but must be a mapping, such as {NAME: VALUE}`},
		{"an unknown worker class of a pool", "pools:\n  gpu:\n    worker-class: treadpool\n",
			`cluster.yaml:3: pools.gpu.worker-class: no worker plugin "treadpool", did you mean "threadpool"? ` +
				`Available plugins: dask, python, subprocess, threadpool, wrap`},
		{"an unknown manager", "cluster:\n  manager: subproces\n", `cluster.yaml:2: cluster.manager: ` +
			`no cluster plugin "subproces", did you mean "subprocess"? Available plugins: kubernetes, local, slurm, slurm-allocation, ssh, subprocess`},
		{"a class of Dask's clusters", "worker-class: SubprocessCluster\n", `cluster.yaml:1: ` +
			`worker-class is "SubprocessCluster"; this is a cluster type, not a worker class; ` +
			`use --cluster=subprocess, or cluster.manager in a file`},
		{"an adaptive range with a dash", "cluster:\n  adapt: 1-10\n",
			`cluster.yaml:2: cluster.adapt is "1-10"; must be MINIMUM:MAXIMUM, such as 1:10, or 1: for no upper limit`},
		{"a minimum above the maximum", "cluster:\n  adapt:\n    minimum: 10\n    maximum: 2\n",
			`cluster.yaml:3: cluster.adapt.minimum (10) must not exceed cluster.adapt.maximum (2)`},
		{"more workers than the maximum", "cluster:\n  n-workers: 5\n  adapt: 1:3\n",
			`cluster.yaml:2: cluster.n-workers (5) must not exceed cluster.adapt.maximum (3)`},
		{"more workers than the maximum of a pool", "pools:\n  gpu:\n    n-workers: 5\n    adapt: 1:3\n",
			`cluster.yaml:3: pools.gpu.n-workers (5) must not exceed pools.gpu.adapt.maximum (3)`},
		{"a misspelt key of adapt", "cluster:\n  adapt:\n    min: 1\n",
			`cluster.yaml:3: cluster.adapt.min is not a gdask key; did you mean cluster.adapt.minimum?`},
		{"a certificate that is not there",
			"distributed:\n  comm:\n    tls:\n      ca-file: /no/ca.pem\n      scheduler: {cert: /no/s.pem}\n      " +
				"worker: {cert: /no/s.pem}\n",
			`cluster.yaml:4: distributed.comm.tls.ca-file: open /no/ca.pem: no such file or directory`},
		{"a certificate without authorities", "distributed:\n  comm:\n    tls:\n      scheduler: {cert: /no/s.pem}\n",
			`cluster.yaml:4: distributed.comm.tls.scheduler.cert requires the cluster's CA certificates; set distributed.comm.tls.ca-file`},
		{"two kinds of certificates", "security: true\ndistributed:\n  comm:\n    tls:\n      ca-file: /no/ca.pem\n",
			`cluster.yaml:1: security generates certificates, but distributed.comm.tls already provides them; remove one of the two`},
		{"a protocol without encryption", "security: true\nprotocol: tcp\n",
			`cluster.yaml:2: protocol: protocol tcp is not encrypted, but security requires encryption; use tls`},
		{"inproc with processes", "protocol: inproc\n", `cluster.yaml:1: protocol is inproc, ` +
			`which only works within one process, so no program could reach the cluster; use another protocol, such as tcp or unix`},
	} {
		t.Run(m.name, m.check)
	}
}

func TestConfigErrors_PluginsAndAddresses(t *testing.T) {
	const noCertificates = "TLS requires certificates, but none are configured; set distributed.comm.tls.ca-file and the related options, " +
		"or generate certificates for a local cluster with --security, security: true in a config file, or security.Temporary in Go"
	for _, m := range []errorCase{
		{"an unknown protocol", "protocol: tpc\n", `cluster.yaml:1: protocol: address "tpc://": ` +
			`protocol is unavailable: no comm plugin "tpc", did you mean "tcp"? Available plugins: inproc, tcp, tls, unix, ws, wss`},
		{"threads for a class with processes", "worker-class: subprocess\ncluster:\n  processes: false\n",
			`cluster.yaml:3: cluster.processes conflicts with worker class "subprocess", ` +
				`which requires separate processes; remove it, or set worker-class to "threadpool"`},
		{"a plugin that is not there", "plugins:\n  worker:\n    absent: {}\n",
			`cluster.yaml:3: plugins.worker.absent: no worker plugin "absent"; available plugins: dask, python, subprocess, threadpool, wrap`},
		{"a short checksum", "plugins:\n  worker:\n    mine:\n      checksum: abcdef\n",
			"cluster.yaml:4: plugins.worker.mine.checksum is \"abcdef\"; must be sha256: " +
				"followed by 64 hexadecimal digits, as printed by `gdask plugin verify`"},
		{"a strict plugin without a checksum", "plugins:\n  strict: true\n  worker:\n    mine:\n      cmd: /bin/sh\n",
			`cluster.yaml:4: plugins.worker.mine: worker plugin "mine": plugins.strict is set but FILE has no ` +
				`checksum; pin it with: gdask plugin verify mine`},
		{"a log file without a directory", "log-file: /no/such/gdask.log\n",
			`cluster.yaml:1: log-file is "/no/such/gdask.log", but its directory does not exist; create it or choose another file`},
		{"an address of another machine", "cluster:\n  host: 198.51.100.1\n", `cluster.yaml:2: cluster.host: ` +
			`"198.51.100.1" is not an address of this machine; omit it to listen on loopback only, or use 0.0.0.0 for all interfaces`},
		{"a dashboard on another machine", "cluster:\n  dashboard-address: 198.51.100.1:8787\n",
			`cluster.yaml:2: cluster.dashboard-address: "198.51.100.1" is not an address of this machine; ` +
				`omit it to listen on loopback only, or use 0.0.0.0 for all interfaces`},
		{"a dashboard without a port", "cluster:\n  dashboard-address: localhost\n",
			`cluster.yaml:2: cluster.dashboard-address is "localhost"; expected host:port, :port or none`},
		{"a port for all dashboards of workers", "cluster:\n  n-workers: 2\n  worker-dashboard-address: 127.0.0.1:8790\n",
			`cluster.yaml:3: cluster.worker-dashboard-address uses port 8790, which 2 workers cannot share; ` +
				`use port 0 to give each worker a free port`},
		{"a port alone for dashboards of workers", "cluster:\n  worker-dashboard-address: 8790\n",
			`cluster.yaml:2: cluster.worker-dashboard-address is 8790; must be host:port, such as 127.0.0.1:0 for a free port`},
		{"a file for a directory", "temporary-directory: /dev/null\n",
			`cluster.yaml:1: temporary-directory: workers cannot write to /dev/null: not a directory; choose another directory`},
		{"a path for shells", "cluster:\n  local-directory: $HOME/scratch\n",
			`cluster.yaml:2: cluster.local-directory is "$HOME/scratch"; use the full path, or ~/ if HOME is set, because $NAME and ~USER are not expanded`},
		{"TLS without certificates", "protocol: tls\n", `cluster.yaml:1: protocol: ` + noCertificates},
		{"encryption without certificates", "distributed:\n  comm:\n    require-encryption: true\n",
			`cluster.yaml:3: distributed.comm.require-encryption: ` + noCertificates},
		{"a short token", "token: secret\n",
			"cluster.yaml:1: token is too short: got 6 characters, need at least 20; generate one with `openssl rand -hex 16`"},
		{"Dask's levels of logs", "logging:\n  distributed: info\n",
			`cluster.yaml:1: logging is a Dask key that has no effect in gdask; use log-level, which applies to all cluster components`},
		{"the same below distributed", "distributed:\n  logging:\n    distributed.client: info\n",
			`cluster.yaml:2: distributed.logging is a Dask key that has no effect in gdask; use log-level, ` +
				`which applies to all cluster components`},
		{"Dask's key for nannies", "distributed:\n  worker:\n    preload-nanny: [x]\n",
			`cluster.yaml:3: distributed.worker.preload-nanny is a Dask key that has no effect in gdask; use distributed.nanny.preload`},
		{"a key of Dask's other clusters", "jobqueue:\n  slurm:\n    cores: 8\n",
			`cluster.yaml:1: jobqueue is a Dask key that has no effect in gdask; use cluster.manager or pools, with a plugin for your job queue`},
		{"a key of Dask's arrays", "array:\n  chunk-size: 128MiB\n",
			`cluster.yaml:1: array is a Dask key that has no effect in gdask; remove it here (it can stay in Dask's own files)`},
		{"the address of a scheduler", "scheduler-address: tcp://10.0.0.1:8786\n",
			`cluster.yaml:1: scheduler-address is a Dask key that has no effect in gdask; ` +
				`pass the address to the command, or set GDASK_SCHEDULER_ADDRESS`},
		{"no processes for a manager that starts some", "cluster:\n  manager: subprocess\n  processes: false\n",
			`cluster.yaml:3: cluster.processes runs workers in this process, but cluster.manager is "subprocess", ` +
				`which starts separate processes; remove one of them`},
		{"Dask's limits of adaptive scaling",
			"distributed:\n  adaptive:\n    minimum: 4\n    maximum: 2\ncluster:\n  adapt: true\n",
			`cluster.yaml:3: distributed.adaptive.minimum (4) must not exceed distributed.adaptive.maximum (2)`},
		{"settings of a builtin manager", "plugins:\n  cluster:\n    subprocess:\n      args: [x]\n",
			`cluster.yaml:3: plugins.cluster.subprocess: the built-in manager runs in this process, ` +
				`where only its config applies; set plugins.cluster.subprocess.run to "process"`},
		{"settings of a builtin protocol", "plugins:\n  comm:\n    tcp:\n      args: [x]\n",
			`cluster.yaml:3: plugins.comm.tcp: the built-in protocol runs in this process, ` +
				`where its settings have no effect; set plugins.comm.tcp.run to "process"`},
		{"a configuration that a manager does not know",
			"plugins:\n  cluster:\n    subprocess:\n      config: {queue: long}\n",
			`cluster.yaml:4: plugins.cluster.subprocess.config.queue: unknown key; no keys are accepted here, so remove it`},
		{"a port that is none", "cluster:\n  scheduler-port: 87866\n",
			`cluster.yaml:2: cluster.scheduler-port is 87866; must be between 1 and 65535, or 0 for a free port`},
	} {
		t.Run(m.name, m.check)
	}
}

func TestConfigErrors_DaskUsers(t *testing.T) {
	for _, m := range []errorCase{
		{"no colon after a key", "cluster:\n  n-workers 4\n", `cluster.yaml:1: cluster is "n-workers 4"; add a colon after the key, as in n-workers: 4`},
		{"pools below the cluster", "cluster:\n  pools:\n    gpu: {n-workers: 1}\n",
			`cluster.yaml:2: cluster.pools is not a gdask key; did you mean pools, without indentation?`},
		{"a keyword of Dask's workers", "pools:\n  gpu:\n    nthreads: 2\n",
			`cluster.yaml:3: pools.gpu.nthreads is not a gdask key; did you mean pools.gpu.threads-per-worker?`},
		{"two documents", "cluster: {n-workers: 1}\n---\nlog-level: info\n", `cluster.yaml:2: multiple YAML documents are not supported; remove the --- line`},
		{"certificates below security", "security:\n  ca-file: ca.pem\n",
			`cluster.yaml:1: security is {ca-file: "ca.pem"}; must be true or false; configure your own certificates under distributed.comm.tls`},
		{"a lifetime that may be over at once", "distributed:\n  worker:\n    lifetime:\n      duration: 5m\n      stagger: 10m\n",
			`cluster.yaml:5: distributed.worker.lifetime.stagger (10m0s) must not exceed distributed.worker.lifetime.duration (5m0s)`},
		{"one port for scheduler and dashboard", "cluster:\n  scheduler-port: 9797\n  dashboard-address: :9797\n",
			`cluster.yaml:3: cluster.dashboard-address uses port 9797, the same as the scheduler; ` +
				`choose another port, or set protocol to ws, which can share a port`},
		{"a module of Python as preload", "distributed:\n  worker:\n    preload: setup.py\n",
			`cluster.yaml:3: distributed.worker.preload: "setup.py" is neither a registered function nor an ` +
				`executable, and Python cannot load it: no such file or directory`},
		{"a plugin that was not built", "plugins:\n  worker:\n    mine:\n      cmd: /no/mine\n",
			`cluster.yaml:3: plugins.worker.mine: worker plugin "mine": /no/mine does not exist; build the plugin there or fix the path`},
		{"paths in place of certificates with keys", "distributed:\n  comm:\n    tls:\n      ca-file: /no/ca.pem\n      scheduler: s.pem\n",
			`cluster.yaml:5: distributed.comm.tls.scheduler is "s.pem", but must be a mapping; indent its keys below it, such as cert: ...`},
	} {
		t.Run(m.name, m.check)
	}
}

// Machine-specific errors found by the check also prevent startup, with similar messages.
func TestConfigErrors_StartMatchesCheck(t *testing.T) {
	for file, says := range map[string]string{
		"cluster:\n  host: 198.51.100.1\n":                                       `cluster.host: "198.51.100.1" is not an address of this machine`,
		"cluster:\n  dashboard-address: 198.51.100.1:8787\n":                     `cluster.dashboard-address: "198.51.100.1" is not an address`,
		"cluster:\n  local-directory: /dev/null\n":                               `cluster.local-directory: workers cannot write to /dev/null`,
		"cluster:\n  n-workers: 2\n  worker-dashboard-address: 127.0.0.1:8790\n": `cluster.worker-dashboard-address uses port 8790`,
		"cluster:\n  manager: absent\n":                                          `cluster.manager: no cluster plugin "absent"`,
		"cluster:\n  manager: locl\n":                                            `no cluster plugin "locl", did you mean "local"?`,
		"protocol: tls\n":                                                        `TLS requires certificates`,
	} {
		path := write(t, "cluster.yaml", file+"log-level: error\n")
		command(t, environ(t), "config", "check", path).want(t, exitFailed, path+":", says)
		command(t, environ(t), "--config", path).want(t, exitFailed, path+":", says)
	}
}

// A flag that applies to all pools has no effect if every pool overrides it.
func TestFlags_RejectsUnusedByPools(t *testing.T) {
	path := write(t, "cluster.yaml", "pools:\n  cpu: {n-workers: 2, adapt: 1:4}\n")
	command(t, environ(t), "--config", path, "--n-workers=3").want(t, exitFailed,
		"--n-workers has no effect because every pool overrides it", "pools.cpu.n-workers")
	command(t, environ(t), "--config", path, "--adapt=1:3").want(t, exitFailed, "--adapt has no effect because every pool",
		"pools.cpu.adapt")
}

func TestFlags_AdaptRangeOrder(t *testing.T) {
	command(t, environ(t), "--adapt=5:1").want(t, exitFailed, "--adapt is 5:1, but the minimum must come first; use 1:5")
}

// Such a cluster can start, so this is a note and not an error.
func TestConfigCheck_MemoryOvercommit(t *testing.T) {
	const note = ":4: pools.a.memory-limit: worker memory limits total "
	path := write(t, "cluster.yaml", "pools:\n  a:\n    n-workers: 2\n    memory-limit: 0.5\n  b:\n    n-workers: 1\n    memory-limit: 0.4\n")
	if r := command(t, environ(t), "config", "check", path); r.code != exitOK || strings.Count(r.err, note) != 1 {
		t.Errorf("%+v, want %q", r, note)
	}

	path = write(t, "cluster.yaml", "cluster:\n  n-workers: 2\n  memory-limit: 0.5\n")
	if r := command(t, environ(t), "config", "check", path); r.code != exitOK || r.err != "" {
		t.Errorf("%+v", r)
	}
}

func TestConfig_SaysThatAFileIsNotRead(t *testing.T) {
	env := environ(t)
	t.Chdir(t.TempDir())
	if err := os.WriteFile("cluster.yaml", []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}

	for line, isUnread := range map[string]bool{"": true, "run": true, "--config cluster.yaml": false} {
		args := append(strings.Fields(line), "--worker-class=missing")
		if line == "run" {
			args = append(args, "--", "true")
		}
		if r := command(t, env, args...); strings.Contains(r.err, "not reading cluster.yaml") != isUnread {
			t.Errorf("gdask %s printed:\n%s", args, r.err)
		}
	}
}
