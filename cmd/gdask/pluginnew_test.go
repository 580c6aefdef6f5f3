//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
)

// checkout returns the repository root.
func checkout(t *testing.T) string {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	return root
}

// The generated module must work unmodified and offline.
func TestPluginNew_BuildsAndConforms(t *testing.T) {
	for _, c := range []struct{ kind, next, only, passed string }{
		{"worker", "gdask --worker-class=shout", "^(static|handshake|config)/", "all 18 cases passed"},
		{"comm", "gdask --protocol=shout", "^(static|handshake|config)/|^connections/bytes", "all 19 cases passed"},
		{"cluster", "gdask --cluster=shout", "^(static|handshake|config|jobs)/", "all 28 cases passed"},
		{"admission", "gdask --admission=shout", "^(static|handshake|config|admit)/", "all 22 cases passed"},
	} {
		t.Run(c.kind, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "new one")
			r := command(t, environ(t), "plugin", "new", c.kind, "shout", "--dir", dir,
				"--module", "example.com/shout", "--replace", checkout(t))
			r.want(t, exitOK, c.next)
			checkNewFiles(t, dir)

			if testing.Short() {
				t.Skip("compiling them takes long")
			}

			binary := filepath.Join(dir, "gdask-plugin-"+c.kind+"-shout")
			steps := [][]string{{"vet", "./..."}, {"build", "-o", binary, "."}}
			if c.kind == "worker" { // the others have only the conformance test, which vet type-checks
				steps = append(steps, []string{"test", "-vet=off", "-run", "TestExecute", "."})
			}

			for _, args := range steps {
				cmd := programWithin(t, buildTimeout, "go", args...)
				cmd.Dir = dir
				cmd.Env = append(os.Environ(), offlineBuild()...)
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Fatalf("go %s: %v\n%s", args[0], err, out)
				}
			}

			command(t, environ(t), "plugin", "test", binary, "--run", c.only).want(t, exitOK, c.passed)
			command(t, environ(t), "plugin", "test", startForDebugger(t, binary), "--run", c.only).want(t, exitOK, c.passed)

			if c.kind == "worker" {
				command(t, environ(t), "plugin", "test", binary, "--run", "worker/(tasks|error|cancel)").want(t, exitOK, "all 3 cases passed")
			}
			if c.kind == "cluster" {
				checkStartsWorkers(t, binary)
			}
		})
	}
}

// checkStartsWorkers runs a cluster with the shout manager.
func checkStartsWorkers(t *testing.T, binary string) {
	t.Helper()

	config := write(t, "shout.yaml", fmt.Sprintf("plugins: {cluster: {shout: {cmd: %q}}}", binary))
	c := spawn(t, "--cluster=shout", "--config="+config, "--n-workers=2", "--dashboard-address=none")
	c.out.await(t, "Worker 1:", c.done)
	c.out.await(t, "Interrupt (Ctrl-C)", c.done)
	c.signal(t, syscall.SIGINT)
	c.expectExit(t, exitOK)
}

// checkNewFiles checks the human-readable files of a new plugin.
func checkNewFiles(t *testing.T, dir string) {
	t.Helper()

	text, err := os.ReadFile(filepath.Join(dir, "main.go"))
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(text), "\n"); n > 25 {
		t.Errorf("main.go has %d lines; a plugin must fit into 25", n)
	}

	readme, err := os.ReadFile(filepath.Join(dir, "README.md"))
	if err != nil || strings.Contains(string(readme), "NAME") || strings.Contains(string(readme), "COMMANDS") {
		t.Errorf("README.md: %v\n%s", err, readme)
	}
	if out, err := programWithin(t, testTimeout, "gofmt", "-l", dir).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("gofmt: %v %s", err, out)
	}
}

// Without this warning, a name collision would not be reported until the plugin is used.
func TestPluginNew_NameTaken(t *testing.T) {
	plugins := testdirs.Resolved(t)
	taken := filepath.Join(plugins, "gdask-plugin-worker-shout")
	if err := os.WriteFile(taken, []byte("#!/bin/sh\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	t.Chdir(t.TempDir())
	env := environ(t, "GDASK_PLUGIN_PATH="+plugins)
	command(t, env, "plugin", "new", "shout").want(t, exitOK, "plugin shout already exists: "+taken)
	command(t, env, "plugin", "test", "./gdask-plugin-worker-shout").want(t, exitFailed, "is a directory; build the plugin")
	command(t, env, "plugin", "verify", "./gdask-plugin-worker-shout").want(t, exitFailed, "expected a name, not a path")
}

func TestPluginNew_WithoutCheckout(t *testing.T) {
	t.Chdir(t.TempDir())
	command(t, environ(t), "plugin", "new", "shout").want(t, exitOK, "go mod tidy")
	mod, err := os.ReadFile("gdask-plugin-worker-shout/go.mod")
	if want := "module gdask-plugin-worker-shout\n"; err != nil || !strings.HasPrefix(string(mod), want) ||
		strings.Contains(string(mod), "replace") {
		t.Fatalf("go.mod: %v\n%s", err, mod)
	}
}

func TestPluginNew_InvalidName(t *testing.T) {
	for _, c := range []struct {
		args          []string
		waitForOutput string
	}{
		{[]string{"Shout"}, "lowercase letters"},
		{[]string{"my_class"}, "lowercase letters"},
		{[]string{"../x"}, "lowercase letters"},
		{[]string{strings.Repeat("a", 64)}, "at most 63"},
		{[]string{"threadpool"}, "taken by a built-in worker class"},
		{[]string{"comm", "tcp"}, "taken by a built-in comm protocol"},
		{[]string{"cluster", "subprocess"}, "taken by a built-in cluster manager"},
		{[]string{"graph", "x"}, "must be worker, comm, cluster or admission"},
		{[]string{"cluster"}, "add a name after it, such as `gdask plugin new cluster mine`"},
		{[]string{"x", "--module", "a b"}, `invalid --module "a b"`},
		{[]string{"x", "--language", "rust"}, "must be go or python"},
		{[]string{"comm", "x", "--language", "python"}, "only worker classes"},
		{[]string{"x", "--language", "python", "--module", "x"}, "only to Go modules"},
		{[]string{"x-", "--language", "python"}, "must end with a letter or digit"},
		{[]string{}, "requires a plugin name"},
	} {
		t.Run(strings.Join(c.args, " "), func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "d")
			command(t, environ(t), append([]string{"plugin", "new", "--dir", dir}, c.args...)...).want(t, exitUsage, c.waitForOutput)
			if _, err := os.Stat(dir); err == nil {
				t.Error("it made the directory all the same")
			}
		})
	}

	empty := t.TempDir()
	command(t, environ(t), "plugin", "new", "x", "--dir", empty, "--replace", t.TempDir()).want(t,
		exitFailed, "is not a gdask checkout")
}

func TestPluginNew_KeepsExistingFiles(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "go.mod")
	if err := os.WriteFile(path, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	command(t, environ(t), "plugin", "new", "shout", "--dir", dir).want(t, exitFailed, path+" already exists")

	entries, err := os.ReadDir(dir)
	text, rerr := os.ReadFile(path)
	if err != nil || rerr != nil || len(entries) != 1 || string(text) != "mine" {
		t.Fatalf("%v, %v: %v, go.mod is %q", err, rerr, entries, text)
	}
}

func TestPluginNew_UsesCheckoutOfGDASKROOT(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}

	t.Chdir(t.TempDir())
	command(t, append(environ(t), "GDASKROOT="+root), "plugin", "new", "shout", "--dir", "shout").want(t, exitOK)
	if mod := textOf(t, "shout/go.mod"); !strings.Contains(mod, root) {
		t.Errorf("go.mod does not name %s:\n%s", root, mod)
	}

	wrong := append(environ(t), "GDASKROOT="+t.TempDir())
	command(t, wrong, "plugin", "new", "hush", "--dir", "hush").want(t, exitOK, "ignoring GDASKROOT")
}
