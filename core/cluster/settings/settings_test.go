package settings

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/helper/unquoted"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/worker"
)

// configured loads a file with the given contents.
func configured(t *testing.T, yaml string) (*Settings, error) {
	t.Helper()
	return Load(config.Sources{Files: []string{write(t, "c.yaml", yaml)}})
}

// options returns the cluster options for a file with the given contents.
func options(t *testing.T, yaml string) cluster.LocalOptions {
	t.Helper()
	s, err := configured(t, yaml)
	if err != nil {
		t.Fatal(err)
	}
	return s.Options
}

// write creates a temporary file.
func write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// listen returns the scheduler's listen address for the given options.
func listen(t *testing.T, o cluster.LocalOptions) string {
	t.Helper()
	s, err := o.SchedulerOptions()
	if err != nil {
		t.Fatal(err)
	}
	return s.Listen[0]
}

// listensAt is like listen for a file with the given contents.
func listensAt(t *testing.T, yaml string) string {
	t.Helper()
	s, err := configured(t, yaml)
	if err != nil {
		t.Fatal(err)
	}
	return listen(t, s.withProtocol())
}

// Every option needs either a key or an entry here that explains why it has none.
func TestKeys_CoverAllOptions(t *testing.T) {
	reasons := map[string]string{
		"Scheduler.Listen":               "made of protocol, cluster.host, cluster.interface and cluster.scheduler-port",
		"Scheduler.TaskStreamLength":     "the larger one of two keys",
		"Scheduler.ClientTTL":            "follows the heartbeats of clients",
		"Scheduler.GDaskWorkerTTL":       "follows the heartbeats of workers",
		"Scheduler.RequestTimeout":       "Dask has no key for it",
		"Scheduler.Wire":                 "only WriteTimeout concerns users",
		"Scheduler.Coord.UnusedLifetime": "Dask has no key for it",
		"Scheduler.State.FailFastGrace":  "a detail of scheduler.unsatisfiable",
		"Scheduler.State.Unsupported":    "follows scheduler.unsupported-tasks",
		"Scheduler.State.Pipeline":       "a detail of distributed.scheduler.worker-saturation",
		"Adapt":                          "made of the keys below cluster.adapt",
		"Pools":                          "made of the keys below pools",
		"Scheduler.DashboardHandlers":    "for programs in Go",
		"Scheduler.Admission":            "made of the plugins that admission names",
		"Scheduler.State.Trace":          "follows scheduler.otlp-endpoint",
		"State.RefusesCommands":          "follows scheduler.programs",
		"Plugins.Directory":              "the submitter's directory",
		"Scheduler.JournalOwner":         "made of --scheduler-file and cluster.name",
		"Scheduler.BatchHold":            "set by the command that restarts the background cluster",
		"Plugins.Group":                  "set for the pools of a batch request",
		"Plugins.Classes":                "made of the keys below plugins.worker",
		"Plugins.Protocols":              "made of the keys below plugins.comm",
		"Plugins.Managers":               "made of the keys below plugins.cluster",
		"Plugins.Admission":              "made of the keys below plugins.admission",
		"Plugins.LockFile":               "beside the configuration file",
		"Plugins.ModuleDirs":             "the directories of the configuration files",
		"Plugins.Checksums":              "copied from the lock file, for jobs",
		"Plugins.InstallCommand":         "for errors, with the flags of the command",
		"Plugins.Nanny.Env":              "for programs in Go: users have variables",
		"Source":                         "stands for the configuration itself",
		"Preload.Limit":                  "Dask has no key for it",
		"Security":                       "the keys set Settings.Security, which may also have certificates for other clusters",
	}

	ofProgram := []string{"Transports", "Functions", "GraphReader", "Version", "Logger", "Builtins", "BuiltinManagers",
		"Scripts", "CommPlugins", "BorrowsCommPlugins", "Environ", "OnExit", "Memory", "Output"}

	s := newSettings()
	keys := s.keys()
	used := map[string]bool{}
	var walk func(path string, v reflect.Value)
	walk = func(path string, v reflect.Value) {
		if keys.NameOf(v.Addr().Interface()) != "" {
			return
		}

		for prefix := range reasons {
			if strings.HasPrefix(path, prefix) || strings.HasSuffix(path, prefix) {
				used[prefix] = true
				return
			}
		}

		if v.Kind() == reflect.Pointer && !v.IsNil() && v.Elem().Kind() == reflect.Struct && path != "Logger" {
			v = v.Elem()
		}

		if v.Kind() != reflect.Struct {
			t.Errorf("the option %s has no key; add it to keys.go, or say here why it has none", path)
			return
		}

		for field, value := range v.Fields() {
			below := strings.TrimPrefix(path+"."+field.Name, ".")
			part := strings.Count(below, ".") == 1 &&
				(strings.HasPrefix(below, "Scheduler.") || strings.HasPrefix(below, "Plugins."))
			if program := below == "Logger" || part; program && slices.Contains(ofProgram, field.Name) {
				continue
			}
			walk(below, value)
		}
	}

	walk("", reflect.ValueOf(&s.Options).Elem())
	for prefix := range reasons {
		if !used[prefix] {
			t.Errorf("%s is not an option, or has a key; remove it here", prefix)
		}
	}
}

func TestDefaults_MatchComponents(t *testing.T) {
	o := options(t, "")
	if got := *o.Worker.Memory; got != worker.DefaultMemory() {
		t.Errorf("memory of workers: %+v", got)
	}
	if !reflect.DeepEqual(*o.Scheduler.State, state.DefaultConfig()) {
		t.Errorf("state of the scheduler:\n%+v, want\n%+v", *o.Scheduler.State, state.DefaultConfig())
	}

	tuning := worker.Tuning{
		LogLength:          10_000,
		StoryLength:        1000,
		Incoming:           10,
		Outgoing:           50,
		MessageBytes:       50_000_000,
		PeerTimeout:        30 * time.Second,
		ConnectTimeout:     30 * time.Second,
		ProgramIdleTimeout: time.Minute,
		ProfileInterval:    100 * time.Millisecond,
	}
	if o.Worker.Tuning != tuning {
		t.Errorf("sizes and timeouts of workers: %+v", o.Worker.Tuning)
	}

	if o.Workers != 0 || o.Threads != 0 || o.WorkerClass != "" || o.MemoryLimit != "auto" ||
		listen(t, o) != "tcp://127.0.0.1:0" ||
		o.Scheduler.TaskStreamLength != 100_000 || o.Scheduler.HTTPAPI || o.Plugins.Nanny.PreSpawn["OMP_NUM_THREADS"] != "1" {
		t.Errorf("cluster: %+v", o)
	}
}

func TestKeys_SchedulerOptions(t *testing.T) {
	o := options(t, `
scheduler: { watchdog: 0, dump_directory: /var/dumps, unsatisfiable: wait, client-grace: 0 }
distributed:
  admin: { log-length: 7, low-level-log-length: 5 }
  scheduler:
    worker-ttl: 0
    idle-timeout: 5 minutes
    worker-saturation: .inf
    bandwidth: 1 GB
    default-task-durations: { my-load: 2s }
    blocked-handlers: run_function
    http: { routes: [distributed.http.scheduler.info, distributed.http.scheduler.api] }
    dashboard: { status: { task-stream-length: 9 }, tasks: { task-stream-length: 8 } }
    active-memory-manager: { start: false, interval: 500ms, measure: managed, policies: [] }
  diagnostics: { erred-tasks: { max-history: 7 } }
  worker: { memory: { recent-to-old-time: 1 minute, rebalance: { measure: process, sender-min: 0.2, recipient-max: 0.5, sender-recipient-gap: 0.2 } } }
`)

	s := o.Scheduler
	m := *o.Scheduler.State
	if s.DumpDirectory != "/var/dumps" || s.ClientGrace != -1 || s.IdleTimeout != 5*time.Minute ||
		s.LogLength != 7 || s.EventLength != 5 ||
		s.TaskStreamLength != 9 || !s.HTTPAPI || len(s.BlockedHandlers) != 1 {
		t.Errorf("scheduler: %+v", s)
	}

	if m.Watchdog != 0 || m.FailFast || m.WorkerTTL != 0 || m.Bandwidth != 1e9 || m.TransitionLogLength != 5 ||
		m.FailedTasksLength != 7 || m.DefaultTaskDurations["my-load"] != 2*time.Second ||
		m.MemoryManager != (state.MemoryManagerConfig{Interval: 500 * time.Millisecond, Measure: "managed"}) ||
		m.RecentToOldTime != time.Minute ||
		m.Rebalance != (state.RebalanceConfig{Measure: "process", SenderMin: 0.2, RecipientMax: 0.5, SenderRecipientGap: 0.2}) {
		t.Errorf("state: %+v", m)
	}
	if o.Worker.Tuning.LogLength != 7 || o.Worker.Tuning.StoryLength != 5 {
		t.Errorf("worker: %+v", o.Worker.Tuning)
	}
	if !options(t, "distributed: {scheduler: {active-memory-manager: {policies: [{class: "+
		"distributed.active_memory_manager.ReduceReplicas}]}}}").Scheduler.State.MemoryManager.ReduceReplicas {
		t.Error("the memory manager removes no copies")
	}
}

func TestKeys_ProgramOptions(t *testing.T) {
	o := options(t, "programs: { senders: nobody, max-size: 100 MB, directory: /var/programs, store-size: 1 GB, idle-timeout: 5s }")
	store := program.StoreOptions{Directory: "/var/programs", Size: 1e9}
	if got := o.Scheduler.Programs; got != (scheduler.Programs{Senders: "nobody", MaxSize: 100e6, Store: store}) {
		t.Errorf("scheduler: %+v", got)
	}
	if o.Worker.Programs != store || o.Worker.Tuning.ProgramIdleTimeout != 5*time.Second {
		t.Errorf("workers: %+v", o.Worker)
	}
}

func TestKeys_WorkerOptions(t *testing.T) {
	o := options(t, `
distributed:
  worker:
    resources: { GPU: 2 }
    preload: [warm-up, /opt/x]
    preload-argv: [--fast]
    blocked_handlers: [run]
    lifetime: {duration: 1 hour, stagger: 5 minutes, restart: true}
    memory: { target: false, spill: 0.65, pause: 0.9, terminate: 1, transfer: 0.2, max-spill: 10 GB, spill-compression: false, monitor-interval: 50ms }
  nanny:
    environ: {COLOUR: blue, N: 3}
    pre-spawn-environ: {OMP_NUM_THREADS: 4}
`)

	w := o.Worker
	n := o.Plugins.Nanny
	if w.Resources["GPU"] != 2 || strings.Join(w.Preload.Names, " ") != "warm-up /opt/x" ||
		w.Preload.Args[0] != "--fast" || w.BlockedHandlers[0] != "run" {
		t.Errorf("worker: %+v", w)
	}

	memory := worker.Memory{
		Spill:       0.65,
		Pause:       0.9,
		Terminate:   1,
		Transfer:    0.2,
		MaxSpill:    10e9,
		Compression: "none",
		Interval:    50 * time.Millisecond,
	}
	if *w.Memory != memory {
		t.Errorf("memory: %+v", *w.Memory)
	}
	if o.Plugins.Lifetime != (plugins.Lifetime{Duration: time.Hour, Stagger: 5 * time.Minute, Restart: true}) {
		t.Errorf("lifetime: %+v", o.Plugins.Lifetime)
	}

	if n.Environ["COLOUR"] != "blue" || n.Environ["N"] != "3" || n.PreSpawn["OMP_NUM_THREADS"] != "4" ||
		n.PreSpawn["MALLOC_TRIM_THRESHOLD_"] != "65536" {
		t.Errorf("nanny: %+v", n)
	}
}

func TestKeys_PluginOptions(t *testing.T) {
	file := write(t, "own.yaml", "model: small\n")
	o := options(t, `
plugins:
  dirs: [/opt/gdask/plugins]
  strict: true
  worker:
    mycustom:
      cmd: /opt/x/gdask-plugin-worker-mycustom
      args: [--fast]
      checksum: sha256:`+strings.Repeat("ab", 32)+`
      env: { FOO_BAR: baz }
      env_passthrough: [CUDA_VISIBLE_DEVICES]
      mtls: auto
      start_timeout: 10s
      restart: { policy: on-failure, max: 5, window: 1 minute }
      config: { model_size: small, n: 3 }
    other: { config-file: `+file+` }
`)

	want := map[string]plugins.ClassSettings{
		"mycustom": {
			Command:        "/opt/x/gdask-plugin-worker-mycustom",
			Args:           []string{"--fast"},
			Checksum:       "sha256:" + strings.Repeat("ab", 32),
			Env:            map[string]string{"FOO_BAR": "baz"},
			EnvPassthrough: []string{"CUDA_VISIBLE_DEVICES"},
			MTLS:           "auto",
			StartTimeout:   10 * time.Second,
			Restart:        supervise.Policy{Mode: "on-failure", MaxRestarts: 5, Window: time.Minute},
			Config:         map[string]any{"model_size": "small", "n": unquoted.Value{Text: "3", YAML: 3}},
		},
		"other": {Config: map[string]any{"model": "small"}},
	}
	if !reflect.DeepEqual(o.Plugins.Classes, want) || !o.Plugins.Strict || o.Plugins.Dirs[0] != "/opt/gdask/plugins" {
		t.Errorf("got %+v", o.Plugins)
	}
}

func TestKeys_InvalidValues(t *testing.T) {
	for yaml, want := range map[string][]string{
		"zzz: 1": {"valid keys: admission, allow-unauthenticated, cluster, " +
			"distributed, log-file, log-format, log-level, plugins, pools, programs, protocol, scheduler, security, submit, " +
			"temporary-directory, token, token-file, websocket-headers, worker-class, worker-config, worker-secrets"},
		"worker-class: My_Class":                                      {"worker-class is", "lowercase letters"},
		"cluster: {n-workers: -1}":                                    {"cluster.n-workers", "must be at least 0"},
		"cluster: {threads-per-worker: 0}":                            {"cluster.threads-per-worker is 0; must be at least 1"},
		"cluster: {scheduler-port: 70000}":                            {"cluster.scheduler-port is 70000; must be between 1 and 65535"},
		"cluster: {memory-limit: abc}":                                {"cluster.memory-limit", `unknown unit "abc"`},
		"cluster: {memory-limit: 1.5}":                                {`did you mean "1.5GiB"?`},
		"scheduler: {watchdog: 1s}":                                   {`scheduler.watchdog is "1s"; must be at least 5s, or 0`},
		"scheduler: {dump-directory: $HERE}":                          {"scheduler.dump-directory", "not expanded"},
		"scheduler: {unsatisfiable: wiat}":                            {`did you mean "wait"?`},
		"distributed: {admin: {log-length: 0}}":                       {"distributed.admin.log-length is 0; must be at least 1"},
		"distributed: {comm: {default-scheme: w!}}":                   {`default-scheme is "w!"; must be tcp, tls, ws, wss, unix, inproc`},
		"protocol: a/b":                                               {`protocol is "a/b"; must be tcp, tls, ws, wss, unix, inproc`},
		"distributed: {comm: {tls: {min-version: 1.1}}}":              {`distributed.comm.tls.min-version is 1.1; must be one of 1.2, 1.3`},
		"{security: true, distributed: {comm: {tls: {ca-file: /x}}}}": {"security generates certificates", "remove one of the two"},
		"distributed: {scheduler: {active-memory-manager: {measure: rss, interval: 0}}}":    {"active-memory-manager.measure", "optimistic", "start: false"},
		"distributed: {scheduler: {active-memory-manager: {policies: [{class: mine}]}}}":    {`"mine"`, "ReduceReplicas"},
		"distributed: {scheduler: {active-memory-manager: {policies: [{class: a, n: 1}]}}}": {"class is the only supported key in a policy"},
		"distributed: {worker: {memory: {rebalance: {sender-min: 2}}}}":                     {"rebalance.sender-min is 2"},
		"distributed: {worker: {memory: {recent-to-old-time: 0}}}":                          {"recent-to-old-time"},
		"distributed: {worker: {memory: {spill: 70}}}":                                      {"distributed.worker.memory.spill is 70; must be a fraction"},
		"distributed: {worker: {memory: {spill-compression: zip}}}": {
			`distributed.worker.memory.spill-compression is "zip"; must be auto, always or none`,
		},
		"distributed: {worker: {memory: {max-spill: true}}}":         {"max-spill", "true"},
		"distributed: {worker: {lifetime: {duration: -1}}}":          {"lifetime"},
		"distributed: {scheduler: {default-task-durations: {f: 0}}}": {"default-task-durations.f is 0; must be greater than 0"},
		"distributed: {scheduler: {work-stealing-interval: 0s}}":     {"work-stealing-interval", "work-stealing: false"},
		"plugins: {dirs: [~x], worker: {a: {cmd: y, mtls: z}}}":      {`"~x"`, "not expanded", "plugins.worker.a.mtls is"},
		"plugins: {worker: {A: {}}}":                                 {"plugins.worker.A is not a valid plugin name"},
		"plugins: {worker: {a: {config: {}, config-file: /x}}}":      {"config-file and plugins.worker.a.config are mutually exclusive"},
		"plugins: {comm: {quic: {runs: process}}}":                   {`plugins.comm.quic.runs`},
		"plugins: {worker: {a: {run: process}}}":                     {`plugins.worker.a.run is not a gdask key`},
		"plugins: {graph: {ruby: {cmd: /bin/ruby}}}":                 {`plugins.graph.ruby is not a gdask key; valid keys: python`},
		"plugins: {graph: {python: {cmd: $PYTHON}}}":                 {`plugins.graph.python.cmd is "$PYTHON"; use the full path`},
	} {
		s, err := configured(t, yaml)
		if err == nil {
			t.Errorf("%s is accepted as %+v", yaml, s.Options)
			continue
		}

		for _, w := range want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%s: no %q in\n%v", yaml, w, err)
			}
		}
	}
}

func TestPrint_DefaultsRoundTrip(t *testing.T) {
	s, err := configured(t, "")
	if err != nil {
		t.Fatal(err)
	}

	var out bytes.Buffer
	if err := s.Print(&out); err != nil {
		t.Fatal(err)
	}
	if again := options(t, out.String()); !reflect.DeepEqual(again, s.Options) {
		t.Errorf("got\n%+v, want\n%+v, from\n%s", again, s.Options, &out)
	}

	for _, line := range []string{"\n  # n-workers:  ", "# not set\n", "    allowed-failures: 3 ", "  unsatisfiable: fail "} {
		if !strings.Contains(out.String(), line) {
			t.Errorf("no %q in\n%s", line, &out)
		}
	}
}

func TestKeys_ListenAddress(t *testing.T) {
	for _, c := range []struct {
		host, protocol string
		port           int
		want           string
	}{
		{"", "", 0, "tcp://127.0.0.1:0"},
		{"", "", 8786, "tcp://127.0.0.1:8786"},
		{"0.0.0.0", "", 1, "tcp://0.0.0.0:1"},
		{"tcp://0.0.0.0", "", 0, "tcp://0.0.0.0:0"},
		{"[::1]", "", 0, "tcp://[::1]:0"},
		{"127.0.0.1:99", "", 0, "tcp://127.0.0.1:99"},
		{"", "unix://", 0, "unix://"},
		{"", "inproc", 0, "inproc://"},
	} {
		yaml := fmt.Sprintf("{protocol: %q, cluster: {host: %q, scheduler-port: %d}}", c.protocol, c.host, c.port)
		if got := listensAt(t, yaml); got != c.want {
			t.Errorf("%s: %s, want %s", yaml, got, c.want)
		}
	}
}

func TestKeys_ZeroWorkers(t *testing.T) {
	if o := options(t, "cluster: {n-workers: 0, threads-per-worker: 3}"); o.Workers != cluster.NoWorkers || o.Threads != 3 {
		t.Errorf("%+v", o)
	}
}

// cluster.local-directory takes precedence over Dask's temporary-directory.
func TestDaskConfig_DirectoryPrecedence(t *testing.T) {
	for want, yaml := range map[string]string{
		"":         "",
		"/scratch": "temporary-directory: /scratch",
		"/own":     "{temporary-directory: /scratch, cluster: {local-directory: /own}}",
	} {
		if got := options(t, yaml).Worker.LocalDirectory; got != want {
			t.Errorf("%s: %q", yaml, got)
		}
	}
}
