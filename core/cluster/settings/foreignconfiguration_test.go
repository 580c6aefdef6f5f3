package settings

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/core/config"
)

// TestDaskConfig_NeverBlocksStart maps typical ~/.config/dask files to part of
// the expected warning, or "" for none.
func TestDaskConfig_NeverBlocksStart(t *testing.T) {
	for file, warning := range map[string]string{
		"distributed: {scheduler: {allowed-failures: 10}}\ndistributed: {worker: {memory: {spill: false}}}": "",
		"distributed: {admin: {log-length: 0, low-level-log-length: 0}}":                                    "",
		"distributed: {worker: {memory: {rebalance: {measure: managed_in_memory}}}}":                        "",
		"distributed: {worker: {memory: {target: null, spill: null, pause: null, terminate: null}}}":        "",

		"distributed: {dashboard: {link: '/user/{NOBODY_HAS_THIS}/proxy/{port}/status'}}": "environment variable NOBODY_HAS_THIS is not set",

		"distributed: {scheduler: {work-stealing: perhaps}}":             `distributed.yaml:1: distributed.scheduler.work-stealing is "perhaps"`,
		"distributed: {worker: {lifetime: {duration: 1h, stagger: 2h}}}": "distributed.worker.lifetime.stagger (2h0m0s) must not exceed",

		"distributed: {adaptive: {minimum: 9, maximum: 3}}": "",
		"distributed:\n\tscheduler: {}":                     "indented with a tab",
		"- distributed":                                     "must contain keys",
		"distributed: 3":                                    "",
		"distributed: {scheduler: {preload: [a, b], http: {routes: 3}}, comm: {timeouts: 30s}, worker: [a]}\narray: {}": "distributed.comm.timeouts",
		"temporary-directory: $NOBODY_HAS_THIS/x": "temporary-directory",
	} {
		s, err := Load(config.Sources{DaskDirs: []string{write(t, "distributed.yaml", file)}})
		if err != nil {
			t.Errorf("%s\nkeeps gdask from starting: %v", file, err)
			continue
		}
		if _, err := s.ClusterOptions(); err != nil {
			t.Errorf("%s\nkeeps a cluster from starting: %v", file, err)
		}
		if (warning == "" && s.Unused != nil) ||
			(warning != "" && (s.Unused == nil || !strings.Contains(s.Unused.Error(), warning))) {
			t.Errorf("%s\nwarns: %v", file, s.Unused)
		}
	}
}

func TestDaskConfig_UsesSupportedValues(t *testing.T) {
	file := write(t, "distributed.yaml", `
temporary-directory: ${SCRATCH}/dask
distributed:
  scheduler: {allowed-failures: 7, work-stealing: perhaps}
  scheduler: {allowed-failures: 8}
  worker: {lifetime: {duration: 1h, stagger: 2h}}
`)

	s, err := Load(config.Sources{
		DaskDirs: []string{file},
		Env:      []string{"SCRATCH=/scratch/me", "DASK_DISTRIBUTED__SCHEDULER__DEFAULT_DATA_SIZE=2 XB"},
	})
	if err != nil {
		t.Fatal(err)
	}
	if o := s.Options; o.Scheduler.State.AllowedFailures != 8 || o.Worker.LocalDirectory != "/scratch/me/dask" ||
		o.Plugins.Lifetime.Stagger != 0 {
		t.Errorf("%+v", o)
	}
	if s.Unused == nil || !strings.Contains(s.Unused.Error(), "DASK_DISTRIBUTED__SCHEDULER__DEFAULT_DATA_SIZE") {
		t.Errorf("warns: %v", s.Unused)
	}
}

// TestEnvVars_IgnoresKubernetesServices uses the environment variables that Kubernetes
// sets for services and Docker sets for links.
func TestEnvVars_IgnoresKubernetesServices(t *testing.T) {
	for _, service := range []string{"GDASK", "GDASK_CLUSTER", "GDASK_SCHEDULER", "GDASK_SECURITY", "GDASK_N_WORKERS",
		"GDASK_CLUSTER__SCHEDULER", "GDASK_POOLS__GPU"} {
		const address = "10.96.0.12"
		environ := []string{
			service + "_SERVICE_HOST=" + address, service + "_SERVICE_PORT=8786", service + "_SERVICE_PORT_TCP_COMM=8786",
			service + "_PORT=tcp://" + address + ":8786",
			service + "_PORT_8786_TCP=tcp://" + address + ":8786", service + "_PORT_8786_TCP_PROTO=tcp",
			service + "_PORT_8786_TCP_PORT=8786", service + "_PORT_8786_TCP_ADDR=" + address,
			service + "_PORT_53_UDP=udp://" + address + ":53", service + "_NAME=/web/gdask", service + "_ENV_GO_VERSION=1.26",
		}
		if service != "GDASK_CLUSTER__SCHEDULER" { // this is also a gdask key, so it needs more evidence
			environ = append(environ, service+"X_PORT=tcp://"+address+":1")
		}

		s, err := Load(config.Sources{Env: environ, FlagKeys: ClusterFlagKeys()})
		if err != nil || s.Options.SchedulerPort != 0 || len(s.Options.Pools) != 0 || s.Options.Name != "" {
			t.Errorf("beside a service %s: %v, %+v", service, err, s.Options)
		}
	}

	if _, err := Load(config.Sources{Env: []string{"GDASK_CLUSTER__SCHEDULER_PORT=tcp://10.96.0.12:8786"}}); err == nil {
		t.Error("an address is accepted as the port")
	}
}

func TestLogLevel_PythonNames(t *testing.T) {
	for text, want := range map[string]string{
		"INFO":          "info",
		"WARNING":       "warn",
		"warning":       "warn",
		"Warn":          "warn",
		"critical":      "error",
		"FATAL":         "error",
		"30":            "warn",
		"logging.DEBUG": "debug",
		"OFF":           "off",
		"None":          "warn",
		"null":          "warn",
	} {
		for source, sources := range map[string]config.Sources{
			"a file":     {Files: []string{write(t, "c.yaml", "log-level: "+text)}},
			"a variable": {Env: []string{"GDASK_LOG_LEVEL=" + text}},
		} {
			if s, err := Load(sources); err != nil || s.LogLevel != want {
				t.Errorf("%s in %s is %q, %v; want %q", text, source, s.LogLevel, err, want)
			}
		}
	}
}
