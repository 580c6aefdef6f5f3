package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestConfigPrint_ShowsSources(t *testing.T) {
	file := write(t, "my.yaml", "cluster:\n  n-workers: 3\nplugins:\n  worker:\n    demo:\n      config: {password: hunter2}\n")
	r := command(t, environ(t, "GDASK_LOG_LEVEL=info", "DASK_DISTRIBUTED__SCHEDULER__ALLOWED_FAILURES=7"), "config", "print", "--config", file)
	r.want(t, exitOK)

	for _, line := range []string{
		`worker-saturation: 1\.1 +# default`, `n-workers: 3 +# .*my\.yaml`, `log-level: info +# .*GDASK_LOG_LEVEL`,
		`allowed-failures: 7 +# .*DASK_DISTRIBUTED__SCHEDULER__ALLOWED_FAILURES`, `password: <redacted>`,
	} {
		if !regexp.MustCompile(line).MatchString(r.out) {
			t.Errorf("no line %s", line)
		}
	}

	if strings.Contains(r.out, "hunter2") || t.Failed() {
		t.Fatal(r.out)
	}
}

func TestConfigPrint_FlagsOverrideFiles(t *testing.T) {
	first := write(t, "a.yaml", "log-level: info\n")
	second := write(t, "b.yaml", "log-level: debug\n")
	command(t, environ(t), "config", "print", "--config", first, "--config", second).want(t, exitOK, "log-level: debug")
	command(t, environ(t), "config", "print", "--config", "/no/such/file.yaml").want(t, exitFailed, "/no/such/file.yaml")
}

func TestConfigCheck_ExplainsErrors(t *testing.T) {
	command(t, environ(t), "config", "check").want(t, exitOK, "configuration is valid\n")

	for name, c := range map[string]struct{ yaml, waitForOutput string }{
		"wrong word":     {"log-level: wran\n", `log-level is "wran"; must be one of trace, debug, info, warn, error, off; did you mean "warn"?`},
		"unknown key":    {"cluster:\n  n-wrokers: 2\n", `did you mean cluster.n-workers?`},
		"wrong choice":   {"scheduler:\n  unsatisfiable: wiat\n", `did you mean "wait"?`},
		"wrong type":     {"cluster:\n  n-workers: many\n", `cluster.n-workers`},
		"unknown plugin": {"worker-class: treadpool\n", `did you mean "threadpool"?`},
		"absent plugin":  {"plugins:\n  worker:\n    absent: {}\n", `no worker plugin "absent"`},
	} {
		t.Run(name, func(t *testing.T) {
			command(t, environ(t), "config", "check", "--config", write(t, "c.yaml", c.yaml)).want(t,
				exitFailed, "Error: ", c.waitForOutput)
		})
	}

	command(t, environ(t, "GDASK_LOG_LEVEL=wran"), "config", "check").want(t, exitFailed, `did you mean "warn"?`)
}

// Only the plugin itself can validate its configuration.
func TestConfigCheck_QueriesPlugins(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	for config, c := range map[string]struct {
		code          int
		waitForOutput string
	}{
		"{model: small}": {exitOK, "configuration is valid"},
		"{modl: small}":  {exitFailed, `did you mean "model"?`},
		"{model: [7]}":   {exitFailed, `config.model: a list is not a string`},
	} {
		text := "plugins:\n  worker:\n    demo:\n      cmd: " + self + "\n      env: {" + pluginEnv + ": 1.2.3}\n      config: " + config + "\n"
		command(t, environ(t), "config", "check", "--config", write(t, "c.yaml", text)).want(t, c.code, c.waitForOutput)
	}

	builtin := "plugins:\n  worker:\n    subprocess:\n      config: {zebra: small}\n"
	command(t, environ(t), "config", "check", "--config", write(t, "c.yaml", builtin)).want(t, exitFailed,
		`plugins.worker.subprocess.config.zebra: unknown key`)
}

// withDemo writes a configuration that uses this test binary as the demo plugin.
func withDemo(t *testing.T, config string) (path string) {
	t.Helper()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return write(t, "c.yaml",
		"worker-class: demo\nplugins:\n  worker:\n    demo:\n      cmd: "+self+"\n      env: {"+pluginEnv+": 1.2.3}\n      config:\n"+config)
}

func TestPluginConfig_ParsedLikeBuiltinKeys(t *testing.T) {
	for _, config := range []string{
		"buffer: 1.5MiB", "buffer: 100", "idle_wait: 2 minutes", "idle-wait: 0.5", "cpus: 0", `cpus: "0,1"`,
		"cpus: [0, '1']", "files: 4k", "files: 64KiB", "Names: {a: 5}",
		"buffer:", "model: null",
	} {
		command(t, environ(t), "config", "check", "--config", withDemo(t, "        "+config+"\n")).want(t, exitOK, "configuration is valid")
	}
}

func TestConfigSchema_InstalledPlugins(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "gdask-plugin-comm-mute"), []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}

	r := command(t, environ(t, "GDASK_PLUGIN_PATH="+dir), "config", "schema", "--config", withDemo(t, "        model: small\n"))
	r.want(t, exitOK, `"description": "memory for values that wait"`, "schema omits the configuration of the comm plugin mute: ")
	if schema := strings.TrimSpace(r.out); !json.Valid([]byte(schema)) || strings.Contains(schema, `"mute"`) {
		t.Errorf("the schema is %s", schema)
	}
	command(t, environ(t), "config", "schema", "--config", write(t, "c.yaml", "clutser: {}\n")).want(t, exitOK,
		"omits the configuration of plugins: ", "did you mean cluster?", `"n-workers"`)
}

func TestPluginConfig_PreservesStrings(t *testing.T) {
	for _, text := range []string{"3.10", "007", "1e3", "no", "True", "2026-01-01", "None", "12_000"} {
		says := `: there is no model "` + text + `"`
		command(t, environ(t), "config", "check", "--config", withDemo(t, "        model: "+text+"\n")).want(t, exitFailed, "config.model"+says)
		variable := "GDASK_PLUGINS__WORKER__DEMO__CONFIG__MODEL"
		command(t, environ(t, variable+"="+text), "config", "check", "--config", withDemo(t, "        files: 1\n")).want(t, exitFailed, variable+says)
	}
}

// Line numbers are also reported when the cluster is started without a prior check.
func TestPluginConfig_ErrorsHaveLines(t *testing.T) {
	path := withDemo(t, `        model: x.bin
        buffer: 64 XB
        idle-wait: -5s
        cpus: [1, two]
        flies: 4
`)

	for _, args := range [][]string{{"config", "check"}, {"--n-workers=1", "--dashboard-address=none"}} {
		command(t, environ(t), append(args, "--config", path)...).want(t, exitFailed,
			path+`:8: plugins.worker.demo.config.model: there is no model "x.bin"`+"\n",
			path+`:9: plugins.worker.demo.config.buffer: invalid size "64 XB": unknown unit "XB"`,
			path+`:10: plugins.worker.demo.config.idle-wait: "-5s" is negative`,
			path+`:11: plugins.worker.demo.config.cpus: invalid integer "two"`,
			path+`:12: plugins.worker.demo.config.flies: unknown key; did you mean "files"?`)
	}
}

func TestConfig_LogFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "gdask.log")
	r := begin(t, environ(t), "--no-processes", "--n-workers=1", "--dashboard-address=none", "--log-level=info", "--log-file", path)
	r.waitForOutput(t, "Scheduler at:")

	r.close(t)
	if b, err := os.ReadFile(path); err != nil || !bytes.Contains(b, []byte("[INFO]")) {
		t.Errorf("the file has %q, %v", b, err)
	}
	if got := r.err.String(); got != "gdask: shutting down; interrupt again to kill\n" {
		t.Errorf("standard error has %q", got)
	}
	command(t, environ(t), "--log-file", "/no/such/gdask.log").want(t, exitFailed,
		`--log-file is "/no/such/gdask.log", but its directory does not exist`)
}
