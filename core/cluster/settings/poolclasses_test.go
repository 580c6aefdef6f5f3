//go:build unix

package settings

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/worker"
)

const (
	probeVersionEnv = "PROBE_VERSION"
	password        = `hunter"2\x`
)

// TestMain is also the entry point for jobs and for the class "probe".
func TestMain(m *testing.M) {
	if version := os.Getenv(probeVersionEnv); version != "" {
		sdk.Serve(worker.New("probe", newProbe, worker.Version(version)))
		return
	}
	cluster.RunTests(m)
}

// probe is a careless class: it prints its password, and records what it was given.
type probe struct {
	Directory string `json:"directory"`
	Label     string `json:"label"`
	Password  string `json:"password"`
}

func newProbe(p *probe) (worker.Executor, error) {
	if p.Label == "" {
		return nil, sdk.FieldErrorf("label", "is required")
	}
	if p.Label == "picky" {
		return nil, sdk.FieldErrorf("password", "%q is too weak", p.Password)
	}
	return p, nil
}

func (p *probe) Setup(ctx context.Context) error {
	info := worker.InfoFrom(ctx)
	_, _ = fmt.Fprintln(os.Stderr, "printed", p.Password)
	info.Logger.Warn("logged "+p.Password, "password", p.Password)
	if p.Label == "failing" {
		return fmt.Errorf("cannot log in with %s", p.Password)
	}

	return os.WriteFile(filepath.Join(p.Directory, info.Pool),
		[]byte(os.Getenv(probeVersionEnv)+" "+p.Label+" "+p.Password), 0o600)
}

func (*probe) Execute(ctx context.Context, t worker.Task) (worker.Result, error) { return t.Run(ctx) }

// withProbes loads a file named c.yaml, with versions 1.0.0 and 2.0.0 of the class probe
// installed. lock is the content of its lock file, if any.
func withProbes(t *testing.T, yaml, lock string, env ...string) (*Settings, error) {
	t.Helper()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	var dirs []string
	for _, version := range []string{"1.0.0", "2.0.0"} {
		path := write(t, "gdask-plugin-worker-probe", fmt.Sprintf("#!/bin/sh\n%s=%s exec '%s'\n", probeVersionEnv, version, self))
		if err := os.Chmod(path, 0o700); err != nil {
			t.Fatal(err)
		}
		dirs = append(dirs, filepath.Dir(path))
	}

	file := write(t, "c.yaml", yaml)
	if lock != "" {
		if err := os.WriteFile(filepath.Join(filepath.Dir(file), "plugins.lock"), []byte(lock), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	return Load(config.Sources{Files: []string{file}, Env: append(env,
		"GDASK_PLUGINS__DIRS="+strings.Join(dirs, ","),
		"GDASK_CLUSTER__DASHBOARD_ADDRESS=none", "GDASK_CLUSTER__N_WORKERS=1", "PASSWORD="+password)})
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

// startAndClose runs a cluster until its workers have joined, and returns all its output.
func startAndClose(t *testing.T, s *Settings) (string, error) {
	t.Helper()

	o, err := s.ClusterOptions()
	if err != nil {
		t.Fatal(err)
	}

	var out lockedBuffer
	o.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Output: &out})
	o.Plugins.Output = &out

	c, err := cluster.Local(t.Context(), o)
	if err == nil {
		err = c.Settled(t.Context())
		if c.Close() != nil {
			t.Error(c.Close())
		}
	}

	out.mu.Lock()
	defer out.mu.Unlock()
	return out.b.String(), s.Explain(err)
}

func TestPools_OwnConfigVersionAndSecrets(t *testing.T) {
	dir := t.TempDir()
	s, err := withProbes(t, `
worker-class: probe
plugins:
  worker:
    probe:
      config: {directory: `+dir+`}
      secrets: {password: {env: PASSWORD}}
pools:
  here: {version: 1.0, config: {label: 3.10}}
  job: {version: 2.0.0, manager: subprocess, config: {label: 4.10}, secrets: {password: {file: `+write(t, "key", "hunter3\r\n")+`}}}
`, "")

	if _, err = s.Check(t.Context(), err); err != nil {
		t.Fatal(s.Explain(err))
	}

	output, err := startAndClose(t, s)
	if err != nil {
		t.Fatal(err)
	}

	for pool, want := range map[string]string{"here": "1.0.0 3.10 " + password, "job": "2.0.0 4.10 hunter3"} {
		if got, err := os.ReadFile(filepath.Join(dir, pool)); string(got) != want {
			t.Errorf("pool %s got %q, %v; want %q", pool, got, err, want)
		}
	}

	var printed strings.Builder
	if err := s.Print(&printed); err != nil || !strings.Contains(printed.String(), "env: PASSWORD") {
		t.Errorf("config print: %v\n%s", err, &printed)
	}
	if all := fmt.Sprintf("%s%s%+v", output, &printed, s.Options.Pools); strings.Contains(all, "hunter") ||
		strings.Count(output, "printed <redacted>") != 2 || strings.Count(output, "logged <redacted>") != 2 {
		t.Errorf("output:\n%s", output)
	}
}

func TestPools_ClassErrorsHaveKeyAndLine(t *testing.T) {
	const pool = "pools:\n  a:\n    worker-class: probe\n"
	const class = "plugins:\n  worker:\n    probe:\n      version: 1.0\n"
	failedToStart := regexp.MustCompile(`cluster \w+ failed to start: `)
	lock := "format: 1\nplugins: {worker/probe: {version: 1.0.0}}"
	for _, c := range []struct{ yaml, lock, want string }{
		{pool + "    version: 1.0\n    config:\n      label: a\n      lable: b\n", "", "c.yaml:7: pools.a.config.lable: "},
		{pool + "    config: {label: a}\n" + class + "      config: {nope: 1}\n", "", "c.yaml:9: plugins.worker.probe.config.nope: "},
		{pool + "    config: {directory: a}\n" + class, "", "c.yaml:4: pools.a.config.label: is required"},
		{pool + "    version: 3.0\n", "", "(version 2.0.0); install that version or change pools.a.version"},
		{pool + "    version: 2.0\n", lock, "c.yaml:4: pools.a.version is 2.0, but "},
		{pool + "    runtimes: [sql]\n" + class, "", `c.yaml:4: pools.a.runtimes lists "sql", but worker class probe offers only go, python, command`},
		{"cluster:\n  runtimes: pyton\n", "", `c.yaml:2: cluster.runtimes lists "pyton", but worker class subprocess offers only go, python, command`},
		{"pools:\n  a:\n    version: 7\n", "", "c.yaml:3: pools.a.version is 7, but the built-in class subprocess"},
		{pool + "    secrets:\n      password: {env: NOPE}\n" + class, "", "c.yaml:5: pools.a.secrets.password: environment variable NOPE is not set"},
		{"cluster: {manager: slurm}\nplugins:\n  cluster:\n    slurm:\n      secrets: {env: {KEY: {file: /no/key}}}\n", "",
			"c.yaml:5: plugins.cluster.slurm.secrets.env.KEY: cannot read /no/key: no such file"},
		{"worker-class: probe\nworker-config: {label: picky}\nworker-secrets: {password: {env: PASSWORD}}\n" + class, "",
			`c.yaml:3: worker-secrets.password: "<redacted>" is too weak`},
		{"worker-class: probe\nworker-config: {label: a, nope: 1}\n" + class, "", "c.yaml:2: worker-config.nope: "},
	} {
		s, err := withProbes(t, c.yaml, c.lock)
		_, checked := s.Check(t.Context(), err)
		output, started := startAndClose(t, s)
		for step, err := range map[string]error{"check": s.Explain(checked), "start": started} {
			text := failedToStart.ReplaceAllString(fmt.Sprint(err), "")
			if !strings.Contains(text, c.want) || strings.Contains(text, "\n") || strings.Contains(text+output, "hunter") {
				t.Errorf("%s of\n%sreturned %v\nwant %s", step, c.yaml, err, c.want)
			}
		}
	}
}

func TestPools_SetupErrorsRedacted(t *testing.T) {
	s, err := withProbes(t, "worker-class: probe\nplugins: {worker: {probe: {version: 1.0}}}", "",
		`GDASK_WORKER_CONFIG={"label": "failing"}`, `GDASK_WORKER_SECRETS={"password": {"env": "PASSWORD"}}`)
	if err != nil {
		t.Fatal(err)
	}

	output, err := startAndClose(t, s)
	if err == nil || !strings.Contains(err.Error(), "cannot log in with <redacted>") ||
		strings.Contains(err.Error()+output, "hunter") {
		t.Errorf("%v\n%s", err, output)
	}
}
