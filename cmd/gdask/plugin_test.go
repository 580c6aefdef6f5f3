//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
)

// script writes a plugin that can only describe itself.
func script(t *testing.T, dir, name, describe string) string {
	t.Helper()
	path := filepath.Join(dir, "gdask-plugin-worker-"+name)
	if err := os.WriteFile(path, []byte("#!/bin/sh\necho '"+describe+"'\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

const demo = `{"kind": "worker", "name": "demo", "version": "1.2.3"}`

// demoPlugin installs the test binary's demo plugin under the given name.
func demoPlugin(t *testing.T, dir, name string) string {
	t.Helper()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(dir, "gdask-plugin-worker-"+name)
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+pluginEnv+"=1.2.3 exec '"+self+"'\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestPluginList_ShowsUsability(t *testing.T) {
	dir := testdirs.Resolved(t)
	path := demoPlugin(t, dir, "demo")
	demoPlugin(t, dir, "threadpool")

	open := demoPlugin(t, dir, "open")
	if err := os.Chmod(open, 0o777); err != nil {
		t.Fatal(err)
	}

	demoPlugin(t, dir, "renamed")
	demoPlugin(t, dir, "demo-1.2.3")
	if err := os.Rename(demoPlugin(t, dir, "x"), filepath.Join(dir, "gdask-plugin-scheduler-x")); err != nil {
		t.Fatal(err)
	}

	r := command(t, environ(t), "plugin", "list", "--plugin-dir", dir)
	r.want(t, exitOK, "KIND", "would replace the built-in",
		"is world-writable", `identifies as the worker plugin "demo", not "renamed"`,
		`invalid name "demo-1.2.3"`, "unknown plugin kind")

	states := map[string]string{}
	for line := range strings.SplitSeq(strings.TrimSpace(r.out), "\n") {
		f := strings.Fields(line)
		states[f[1]+" "+f[2]] = f[3] + " " + f[4]
	}
	if states["demo "+path] != "1.2.3 ok" || states["threadpool builtin"] != "- ok" || states["subprocess builtin"] != "- ok" {
		t.Fatalf("%v in\n%s", states, r.out)
	}
	command(t, environ(t, "GDASK_PLUGIN_PATH="+dir), "plugin", "list").want(t, exitOK, path)
}

// The plugin list, the configuration check and cluster startup all report the same error.
func TestPlugin_StartErrorReported(t *testing.T) {
	dir := t.TempDir()
	for name, c := range map[string]struct{ text, want string }{
		"crash":   {"#!/bin/sh\necho cannot find libcuda.so >&2\nexit 3\n", "exited before the handshake (exit code 3)"},
		"windows": {"#!/bin/sh\r\n", "Windows line endings"},
		"newer":   {"#!/bin/sh\necho '1|2|unix|/s|grpc'\n", "supports only version 2 of the handshake"},
		"server":  {"#!/bin/sh\necho listening\n", "first line of stdout is not a handshake"},
	} {
		path := filepath.Join(dir, "gdask-plugin-worker-"+name)
		if err := os.WriteFile(path, []byte(c.text), 0o755); err != nil {
			t.Fatal(err)
		}

		file := write(t, name+".yaml", "worker-class: "+name+"\nplugins: {dirs: ["+dir+"]}\n")
		for _, args := range [][]string{{"plugin", "list"}, {"config", "check"}, {"run", "--dashboard-address=none", "--n-workers=1", "--", "true"}} {
			r := command(t, environ(t), append([]string{"--config", file}, args...)...)
			all := r.out + r.err
			if !strings.Contains(all, c.want) || (name == "crash" && !strings.Contains(all, "cannot find libcuda.so")) {
				t.Errorf("%s of %s: %q is missing in\n%s", args, name, c.want, all)
			}
		}
	}
}

func TestPlugin_ShowsRunningVersion(t *testing.T) {
	dir := t.TempDir()
	demoPlugin(t, dir, "demo")

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	cluster := []string{"run", "--worker-class=demo", "--plugin-dir", dir, "--n-workers=1", "--dashboard-address=none", "--log-level=info", "--", self}
	command(t, environ(t, commandEnv+"=1"), append(cluster, "workers", "--json")...).want(t, exitOK,
		`"class": "demo"`, `"class_version": "1.2.3"`,
		"worker joined", "class=demo version=1.2.3")
	command(t, environ(t, commandEnv+"=1"), append(cluster, "status")...).want(t, exitOK, "demo 1.2.3")
}

func TestPluginList_DoesNotWaitForChildren(t *testing.T) {
	dir := t.TempDir() // the child exits when this is removed
	script(t, dir, "demo", demo+"'\nwhile [ -e '"+dir+"' ]; do sleep 0.1; done &\n: '")
	command(t, environ(t), "plugin", "list", "--plugin-dir", dir).want(t, exitOK, "is not a handshake")
}

func TestPluginInspect_PrintsDescription(t *testing.T) {
	dir := testdirs.Resolved(t)
	path := demoPlugin(t, dir, "demo")
	script(t, dir, "mute", "no handshake")

	r := command(t, environ(t), "plugin", "inspect", "demo", "--plugin-dir", dir)
	r.want(t, exitOK, path+"\n", `  "version": "1.2.3"`, `  "services": [`, `"config_schema": {`)
	command(t, environ(t), "plugin", "inspect", "threadpool").want(t, exitOK, "built-in worker class")
	command(t, environ(t), "plugin", "inspect", "ssh").want(t, exitOK, "plugins.cluster.ssh.config", "hosts to run workers on")
	command(t, environ(t), "plugin", "inspect", "demmo", "--plugin-dir", dir).want(t, exitFailed,
		`plugin "demmo" not found; did you mean "demo"?`)
	command(t, environ(t), "plugin", "inspect", "my.module.Class").want(t, exitFailed, "worker class my.module.Class")
	command(t, environ(t), "plugin", "inspect", "mute", "--plugin-dir", dir).want(t, exitFailed, "is not a handshake")
}

func TestPluginVerify_PrintsChecksum(t *testing.T) {
	dir := testdirs.Resolved(t)
	path := script(t, dir, "demo", demo)
	r := command(t, environ(t), "plugin", "verify", "demo", "--plugin-dir", dir)
	r.want(t, exitOK, path+"\nplugins:\n  worker:\n    demo:\n      checksum: sha256:")

	_, pin, _ := strings.Cut(r.out, "\n")
	file := write(t, "pin.yaml", pin) // the output is valid configuration
	command(t, environ(t), "plugin", "verify", "demo", "--plugin-dir", dir, "--config", file).want(t, exitOK)

	script(t, dir, "demo", demo+" ")
	command(t, environ(t), "plugin", "verify", "demo", "--plugin-dir", dir, "--config", file).want(t,
		exitFailed, "configuration expects sha256:")
	command(t, environ(t), "plugin", "verify", "subprocess").want(t, exitOK, "is built in")
}

func TestPluginTest_BuiltinClass(t *testing.T) {
	file := write(t, "c.yaml", "plugins: {worker: {python: {cmd: /no/such/python}}}")
	r := command(t, environ(t), "plugin", "test", "subprocess", "--config", file, "--run", "^(handshake|worker)/")
	r.want(t, exitOK, "ok    handshake/health", "ok    worker/cancel", "no Python tasks were run", "/no/such/python",
		"18 cases passed, 1 not checked: worker/python")
	if strings.Contains(r.out, "only checks that tasks are rejected") || strings.Contains(r.out, "static/") {
		t.Error(r.out)
	}
}

func TestPluginTest_NonPluginFile(t *testing.T) {
	dir := t.TempDir()
	path := script(t, dir, "demo", demo)
	r := command(t, environ(t), "plugin", "test", path, "--run", "^static/|handshake/line")
	r.want(t, exitFailed, "ok    static/file", "ok    static/semver", "FAIL  static/describe", "services", "rule: ", "to fix: ",
		"FAIL  static/no-host", "FAIL  handshake/line", "Error: 4 of 6 cases failed")
	command(t, environ(t), "plugin", "test", "demo", "--plugin-dir", dir, "--run", "semver").want(t, exitOK, "all 1 cases passed")
	command(t, environ(t), "plugin", "test", "demo", "--plugin-dir", dir, "--run", "zebra").want(t, exitUsage, "static/file")
	command(t, environ(t), "plugin", "test", "demo", "--run", "(").want(t, exitUsage, "--run")
	command(t, environ(t), "plugin", "test", "./no-such-file").want(t, exitFailed, "no-such-file")
	command(t, environ(t), "plugin", "test", "no-such-name").want(t, exitFailed, `plugin "no-such-name" not found; `,
		"--plugin-dir")
}

func TestPluginTest_HidesSecrets(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "gdask-plugin-worker-demo"), []byte("#!/bin/sh\necho \"login $DB_PASSWORD\" >&2\n"), 0o755); err != nil {
		t.Fatal(err)
	}

	file := write(t, "c.yaml", "plugins: {worker: {demo: {env-passthrough: [DB_*], secrets: {password: {env: DB_PASSWORD}}}}}")
	r := command(t, environ(t, "DB_PASSWORD=open-sesame"),
		"plugin", "test", "demo", "--plugin-dir", dir, "--config", file, "--run", "handshake/line")
	r.want(t, exitFailed, "login <redacted>")
}

func TestPluginTest_PassesSettings(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "gdask-plugin-worker-demo")
	text := "#!/bin/sh\necho \"{\\\"version\\\": \\\"$VERSION\\\", \\\"name\\\": \\\"$1 $2\\\"}\"\n"
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}

	file := write(t, "c.yaml", "plugins:\n  worker:\n    demo: {args: [--fast], env: {VERSION: 4.5.6}}\n")
	r := command(t, environ(t), "plugin", "test", "demo", "--plugin-dir", dir, "--config", file,
		"--run", "^static/(semver|describe)")
	r.want(t, exitFailed, "ok    static/semver", `name is "--fast describe"`)
}
