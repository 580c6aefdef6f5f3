package settings

import (
	"errors"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/plugins/configjson"
)

func TestWorkerConfig_OverridesClassConfig(t *testing.T) {
	s, err := Load(config.Sources{
		Files: []string{write(t, "c.yaml", `
worker-class: mine
plugins:
  worker:
    mine:
      config: {db: {host: a, user_name: b}, text: "${X}", map: {env: X}}
      secrets: {db: {password: {env: X}}}
    unused: {secrets: {password: {env: MISSING}}}
`)},
		Env: []string{"X=1", `GDASK_WORKER_CONFIG={"db": {"user-name": "\ud83d\ude00"}, "a.b": 2}`},
	})
	if err != nil {
		t.Fatal(err)
	}

	got, err := configjson.Encode(s.Options.Plugins.Classes["mine"].Config, nil)
	if want := `{"a.b":2,"db":{"host":"a","password":"1","user_name":"😀"},"map":{"env":"X"},"text":"${X}"}`; string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}

func TestSecrets_ErrorsOmitValues(t *testing.T) {
	for yaml, want := range map[string]string{
		"pools: {a: {secrets: {dsn: hunter2}}}":                             "c.yaml:1: pools.a.secrets.dsn must be either {env: NAME} or {file: PATH}",
		"pools: {a: {secrets: {dsn: {value: hunter2}}}}":                    "pools.a.secrets.dsn must be either",
		"pools: {a: {secrets: {dsn: {env: A, file: b}}}}":                   "pools.a.secrets.dsn must be either",
		"pools: {a: {secrets: {dsn: {env: $A}}}}":                           "without $",
		"pools: {a: {secrets: [hunter2]}}":                                  "must be a mapping",
		"pools: {a: {secrets: hunter2}}":                                    "pools.a.secrets is <redacted>",
		"pools: {a: {secrets: {dsn: {env: A}}, config: {dsn: hunter2}}}":    "pools.a.secrets.dsn and pools.a.config.dsn set the same field",
		"plugins: {comm: {quic: {secrets: {tls: {key: {path: hunter2}}}}}}": "plugins.comm.quic.secrets.tls.key must be either",
		"worker-config: {a: hunter2}":                                       "worker-config configures the class that worker-class selects",
		"cluster: {runtimes: []}":                                           "must list one or more runtimes",
	} {
		if _, err := configured(t, yaml); err == nil || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "hunter") {
			t.Errorf("%s: %v, want %q", yaml, err, want)
		}
	}
}

func TestSecrets_BatchSystemErrorsRedacted(t *testing.T) {
	file := write(t, "c.yaml", "plugins: {cluster: {slurm: {secrets: {account: {env: X}}}}}")
	s, err := Load(config.Sources{Files: []string{file}, Env: []string{"X=hunter2"}})
	if err != nil {
		t.Fatal(err)
	}
	if got := s.Explain(errors.New("invalid account hunter2")).Error(); got != "invalid account <redacted>" {
		t.Error(got)
	}
}

func TestPools_PreservePythonClassCase(t *testing.T) {
	if got := options(t, "pools: {a: {worker-class: my_package.Worker}}").Pools[0].WorkerClass; got != "my_package.Worker" {
		t.Error(got)
	}
}
