//go:build unix

package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/gdask/gdask/plugins/lockfile"
)

// pluginText returns a script that runs the test binary as the demo plugin with the given
// version.
func pluginText(t *testing.T, version string) string {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return "#!/bin/sh\n" + pluginEnv + "=" + version + " exec '" + self + "' \"$@\"\n"
}

// homeOf returns the home directory in env.
func homeOf(env []string) string { return strings.TrimPrefix(env[0], "HOME=") }

// installedPath returns the install path of the demo plugin in env.
func installedPath(env []string) string {
	return filepath.Join(homeOf(env), ".local/share/gdask/plugins/gdask-plugin-worker-demo")
}

// lockPath returns the path of the lock file in env.
func lockPath(env []string) string { return filepath.Join(homeOf(env), ".config/gdask", lockfile.Name) }

// textOf returns the contents of a file.
func textOf(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// names lists the files in a directory, including hidden ones.
func names(t *testing.T, dir string) string {
	t.Helper()

	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}

	var all []string
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return strings.Join(all, " ")
}

func TestPluginInstall_LocksPlugin(t *testing.T) {
	env := environ(t)
	file := write(t, "any-name", pluginText(t, "1.2.3"))
	r := command(t, env, "plugin", "install", file)

	r.want(t, exitOK, "installed worker/demo 1.2.3", installedPath(env), lockPath(env), "gdask --worker-class=demo")
	if got := names(t, filepath.Dir(installedPath(env))); got != ".locked gdask-plugin-worker-demo" {
		t.Errorf("the plugin directory has %s", got)
	}
	command(t, env, "plugin", "list").want(t, exitOK, "LOCKED", "1.2.3    yes     ok")
	command(t, env, "plugin", "install", file).want(t, exitOK, "already installed worker/demo 1.2.3")

	t.Setenv("HOME", homeOf(env)) // clusters read the real environment
	command(t, env, "run", "--worker-class=demo", "--n-workers=1", "--dashboard-address=none", "--", "true").want(t, exitOK)
}

func TestPluginInstall_ReplacesRunningVersion(t *testing.T) {
	env := environ(t)
	command(t, env, "plugin", "install", write(t, "p", pluginText(t, "1.0.0"))).want(t, exitOK, "1.0.0")

	running, err := os.Open(installedPath(env))
	if err != nil {
		t.Fatal(err)
	}
	defer running.Close()

	command(t, env, "plugin", "install", write(t, "p", pluginText(t, "1.1.0"))).want(t, exitOK, "installed worker/demo 1.1.0")
	if old, err := io.ReadAll(running); string(old) != pluginText(t, "1.0.0") || err != nil {
		t.Errorf("the open file has changed: %v\n%s", err, old)
	}
	if textOf(t, installedPath(env)) != pluginText(t, "1.1.0") || !strings.Contains(textOf(t, lockPath(env)), "version: 1.1.0") {
		t.Errorf("lock file:\n%s", textOf(t, lockPath(env)))
	}
}

func TestPluginInstall_RejectsUnusable(t *testing.T) {
	env := environ(t)
	describes := func(kind, name string) string {
		return fmt.Sprintf("#!/bin/sh\necho '{\"kind\": %q, \"name\": %q, \"version\": \"1.0.0\"}'\n", kind, name)
	}

	elf := "\x7fELF\x02\x01\x01" + strings.Repeat("\x00", 9) + "\x02\x00\xf3\x00" + strings.Repeat("\x00", 100)
	for text, want := range map[string]string{
		"#!/bin/sh\necho no >&2\nexit 3\n": "not a gdask plugin",
		elf:                                "built for linux/riscv64",
		describes("scheduler", "x"):        "is not supported by this version of gdask",
		describes("worker", "../x"):        "is not supported by this version of gdask",
		describes("worker", "x"):           "not a handshake",
		describes("worker", "threadpool"):  "would replace the built-in",
	} {
		r := command(t, env, "plugin", "install", write(t, "p", text))
		r.want(t, exitFailed, "failed to install", want)
		if strings.Contains(r.err, ".install-") {
			t.Errorf("the error names a file that has gone: %s", r.err)
		}
	}

	if got := names(t, filepath.Dir(installedPath(env))); got != "" {
		t.Errorf("the plugin directory has %s", got)
	}
	if _, err := os.Stat(lockPath(env)); err == nil {
		t.Error("there is a lock file")
	}
	command(t, env, "plugin", "install").want(t, exitUsage, "no plugins in "+lockPath(env))
	command(t, env, "plugin", "install", "./a", "./b", "--sha256=1").want(t, exitUsage, "must be 64 hexadecimal digits")
}

// TestPluginInstall_FromLockFile uses a server whose file changes
// during the test.
func TestPluginInstall_FromLockFile(t *testing.T) {
	text := pluginText(t, "1.2.3")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, text)
	}))
	defer server.Close()
	config := write(t, "cluster.yaml", "worker-class: demo\n")
	lock := filepath.Join(filepath.Dir(config), lockfile.Name)
	sum := fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
	first, second := environ(t), environ(t)
	command(t, first, "--config", config, "plugin", "install", server.URL+"/demo", "--sha256", strings.Repeat("0", 64)).want(t, exitFailed, "got sha256:"+sum)
	command(t, first, "--config", config, "plugin", "install", server.URL+"/demo", "--sha256", sum).want(t, exitOK, lock,
		"gdask --config "+config+" --worker-class=demo")
	if _, err := os.Stat(lockPath(first)); err == nil {
		t.Error("the lock file is not beside the configuration alone")
	}

	missing := command(t, second, "config", "check", config)
	advice := `run "gdask --config ` + config + ` plugin install"`

	missing.want(t, exitFailed, `worker plugin "demo" is not installed, but it is listed in `+lock, advice)
	if strings.Count(missing.err, advice) != 1 {
		t.Errorf("it says so more than once:\n%s", missing.err)
	}
	command(t, second, "--config", config, "plugin", "list").want(t, exitOK, "missing")

	text += "# changed\n"
	command(t, second, "--config", config, "plugin", "install").want(t, exitFailed, "failed to install worker/demo",
		"checksum mismatch", "if you trust the new contents")
	if got := names(t, filepath.Dir(installedPath(second))); got != "" {
		t.Errorf("the plugin directory has %s", got)
	}
	text = pluginText(t, "1.2.3")

	before := textOf(t, lock)
	command(t, second, "--config", config, "plugin", "install").want(t, exitOK, "installed worker/demo 1.2.3")
	command(t, second, "--config", config, "plugin", "install").want(t, exitOK, "already installed worker/demo 1.2.3")

	command(t, second, "config", "check", config).want(t, exitOK, "configuration is valid")
	if after := textOf(t, lock); after != before {
		t.Errorf("the lock file has changed from\n%s\nto\n%s", before, after)
	}
}

func TestPluginInstall_VersionPerConfig(t *testing.T) {
	env := environ(t)
	dir := t.TempDir()
	command(t, env, "plugin", "install", write(t, "p", pluginText(t, "1.0.0"))).want(t, exitOK)

	shared := write(t, "shared.yaml", "worker-class: demo\n")
	command(t, env, "--config", shared, "plugin", "install", write(t, "p", pluginText(t, "2.0.0"))).want(t, exitOK)
	command(t, env, "plugin", "list").want(t, exitOK, "1.0.0    yes     ok")
	command(t, env, "--config", shared, "plugin", "list").want(t, exitOK, "2.0.0    yes     ok")
	command(t, env, "plugin", "install", write(t, "p", pluginText(t, "1.0.0"))).want(t, exitOK)

	own := write(t, "own.yaml", "worker-class: demo\nplugins: {dirs: ["+dir+"]}\n")
	r := command(t, env, "--config", own, "plugin", "install", write(t, "p", pluginText(t, "2.0.0")))

	r.want(t, exitOK, filepath.Join(dir, "gdask-plugin-worker-demo"))
	if r.err != "" {
		t.Errorf("it complains: %s", r.err)
	}
	command(t, env, "--config", own, "plugin", "install", write(t, "p", pluginText(t, "2.0.0"))).want(t,
		exitOK, "already installed")
	command(t, env, "plugin", "list").want(t, exitOK, "1.0.0    yes     ok")
	command(t, env, "--config", own, "plugin", "list").want(t, exitOK, "2.0.0    yes      ok")
}

func TestPlugin_RejectsLockMismatch(t *testing.T) {
	env := environ(t)
	command(t, env, "plugin", "install", write(t, "p", pluginText(t, "1.2.3"))).want(t, exitOK)
	other := pluginText(t, "1.2.4")
	if err := os.WriteFile(installedPath(env), []byte(other), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOME", homeOf(env)) // clusters read the real environment
	start := []string{"run", "--worker-class=demo", "--n-workers=1", "--dashboard-address=none", "--", "true"}
	advice := "does not match " + lockPath(env)
	command(t, env, start...).want(t, exitFailed, advice, `run "gdask plugin install" to restore the locked file`)
	command(t, env, "plugin", "verify", "demo").want(t, exitFailed, advice)
	command(t, env, "plugin", "list").want(t, exitOK, "differs", advice)
	command(t, env, "config", "check").want(t, exitOK, advice, "configuration is valid") // this configuration uses another class

	// A checksum in the configuration takes precedence.
	pin := fmt.Sprintf("plugins: {worker: {demo: {checksum: 'sha256:%x'}}}\n", sha256.Sum256([]byte(other)))
	if err := os.WriteFile(filepath.Join(filepath.Dir(lockPath(env)), "pin.yaml"), []byte(pin), 0o600); err != nil {
		t.Fatal(err)
	}
	command(t, env, start...).want(t, exitOK)
	command(t, env, "plugin", "install", write(t, "p", pluginText(t, "1.2.5"))).want(t, exitOK,
		"does not match plugins.worker.demo.checksum")
}

func TestPluginRemove_UpdatesLockFile(t *testing.T) {
	env := environ(t)
	command(t, env, "plugin", "install", write(t, "p", pluginText(t, "1.2.3"))).want(t, exitOK)

	command(t, env, "plugin", "remove", "worker/demo").want(t, exitOK, "removed worker/demo: "+installedPath(env))
	if got := names(t, filepath.Dir(installedPath(env))); got != "" {
		t.Errorf("the plugin directory has %s", got)
	}
	if _, err := os.Stat(lockPath(env)); err == nil {
		t.Error("the lock file is still there")
	}
	command(t, env, "plugin", "remove", "demo").want(t, exitFailed, `plugin "demo" is not installed`)
	command(t, env, "plugin", "remove", "threadpool").want(t, exitFailed, "built in and cannot be removed")

	named := write(t, "c.yaml", "plugins: {worker: {demo: {cmd: "+write(t, "p", pluginText(t, "1"))+"}}}\n")
	if err := os.Chmod(strings.TrimSuffix(strings.SplitAfter(textOf(t, named), "cmd: ")[1], "}}}\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	command(t, env, "--config", named, "plugin", "remove", "demo").want(t, exitFailed, "plugins.worker.demo.cmd; remove that key")
}

func TestPluginInstall_InterruptedDownload(t *testing.T) {
	startTime := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "#!/bin/sh\n")
		w.(http.Flusher).Flush()
		close(startTime)
		<-r.Context().Done()
	}))
	defer server.Close()

	env := environ(t)
	r := begin(t, env, "plugin", "install", server.URL+"/demo")
	<-startTime
	r.cancel()

	r.waitForExit(t)
	if got := names(t, filepath.Dir(installedPath(env))); got != "" || r.code != exitFailed {
		t.Errorf("exit code %d, the plugin directory has %q", r.code, got)
	}
}

func TestPluginInstall_JSONOutput(t *testing.T) {
	env := environ(t)
	file := write(t, "p", pluginText(t, "1.2.3"))
	sum := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(textOf(t, file))))

	read := func(v any, args ...string) {
		t.Helper()
		r := command(t, env, append(args, "--json")...)
		if err := json.Unmarshal([]byte(r.out), v); err != nil {
			t.Fatalf("%v: %v\n%s%s", args, err, r.out, r.err)
		}
	}

	var installed []installedPlugin
	read(&installed, "plugin", "install", file)

	want := installedPlugin{
		Kind:     "worker",
		Name:     "demo",
		Version:  "1.2.3",
		Path:     installedPath(env),
		Source:   lockfile.Source(file),
		Checksum: sum,
		LockFile: lockPath(env),
		Changed:  true,
	}
	if len(installed) != 1 || installed[0] != want {
		t.Errorf("%+v, want %+v", installed, want)
	}

	var list []listedPlugin
	read(&list, "plugin", "list")

	// The first entry is the builtin dask class.
	if p := list[1]; p.Name != "demo" || p.Version != "1.2.3" || p.Locked != lockMatches || p.Problem != "" || !list[0].Builtin {
		t.Errorf("%+v", list)
	}

	var verified verifiedPlugin
	read(&verified, "plugin", "verify", "demo")
	if verified.Checksum != sum || verified.Locked != lockMatches {
		t.Errorf("%+v", verified)
	}

	var inspected inspectedPlugin
	read(&inspected, "plugin", "inspect", "demo")
	if inspected.Path != installedPath(env) || inspected.Version != "1.2.3" {
		t.Errorf("%+v", inspected)
	}

	var checked checkedConfig
	read(&checked, "config", "check", write(t, "bad.yaml", "\nworker-clas: x\n"))
	if checked.Valid || len(checked.Errors) != 1 || checked.Errors[0].Line != 2 ||
		!strings.Contains(checked.Errors[0].Text, "worker-clas") {
		t.Errorf("%+v", checked)
	}

	var removed []removedPlugin
	read(&removed, "plugin", "remove", "demo")
	if len(removed) != 1 || removed[0] != (removedPlugin{"worker", "demo", installedPath(env)}) {
		t.Errorf("%+v", removed)
	}
}

// goEnviron returns an environment in which Go can only find this test's modules.
func goEnviron(t *testing.T, more ...string) []string {
	t.Helper()

	out, err := programWithin(t, testTimeout, "go", "env", "GOCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}
	return environ(t, append(more, "GOCACHE="+strings.TrimSpace(string(out)), "GOMODCACHE="+t.TempDir(),
		"GOFLAGS=-modcacherw", "GOTOOLCHAIN=local", "GOPRIVATE=example.com")...)
}

// moduleFiles returns a dependency-free module whose program executes the demo plugin.
func moduleFiles(t *testing.T, module, version string) map[string]string {
	t.Helper()

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	return map[string]string{
		"go.mod": "module " + module + "\n\ngo 1.26.0\n",
		"main.go": fmt.Sprintf("package main\n\nimport (\n\t\"os\"\n\t\"syscall\"\n)\n\nfunc main() "+
			"{\n\tpanic(syscall.Exec(%q, os.Args, append(os.Environ(), %q)))\n}\n",
			self, pluginEnv+"="+version),
	}
}

// The module is in a subdirectory of a repository that has a tag and a later commit on a branch.
func TestPluginInstall_GoModule(t *testing.T) {
	repository := t.TempDir()
	module := "example.com/plugins.git/examples/worker-demo"

	git := func(args ...string) string {
		t.Helper()
		cmd := programWithin(t, testTimeout,
			"git", append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com", "-C", repository}, args...)...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("git %v: %v\n%s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}

	commit := func(files map[string]string) {
		t.Helper()
		dir := filepath.Join(repository, "examples/worker-demo")
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		for name, text := range files {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		git("add", ".")
		git("commit", "--quiet", "--message=test")
	}

	git("init", "--quiet", "--initial-branch=main")
	commit(moduleFiles(t, module, "1.0.0"))
	git("tag", "examples/worker-demo/v1.0.0")
	commit(moduleFiles(t, module, "1.1.0"))

	newer := git("rev-parse", "--short=12", "HEAD")
	replaced := moduleFiles(t, module, "1.2.0")
	replaced["go.mod"] += "\nreplace example.com/other => ../other\n"
	commit(replaced)
	git("branch", "replaced")
	git("reset", "--quiet", "--hard", "HEAD~1")

	fromRepository := []string{
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://" + repository + ".insteadOf", "GIT_CONFIG_VALUE_0=https://example.com/plugins",
	}

	env := goEnviron(t, fromRepository...)
	command(t, env, "plugin", "install", module).want(t, exitOK, "installed worker/demo 1.0.0") // the latest tag
	locked := textOf(t, lockPath(env))
	if !strings.Contains(locked, "source: "+module+"@v1.0.0\n") || !strings.Contains(locked, "module-checksum: h1:") ||
		!strings.Contains(locked, "go: "+runtime.Version()) {
		t.Errorf("lock file:\n%s", locked)
	}
	command(t, env, "plugin", "install", module+"@replaced").want(t, exitFailed, "replace or exclude directives",
		"plugin install ./DIRECTORY")
	command(t, env, "plugin", "install", module+"@v3.0.0").want(t, exitFailed, "build failed")

	second := goEnviron(t, fromRepository...) // another machine builds an identical file
	if err := os.MkdirAll(filepath.Dir(lockPath(second)), 0o700); err != nil {
		t.Fatal(err)
	}
	other := strings.Replace(locked, lockfile.Platform(), "plan9/386", 1)
	for _, text := range []string{locked, other} {
		if err := os.WriteFile(lockPath(second), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_ = os.Remove(installedPath(second)) // left by the first round
		command(t, second, "plugin", "install").want(t, exitOK, "installed worker/demo 1.0.0")
		if textOf(t, installedPath(second)) != textOf(t, installedPath(env)) {
			t.Error("the same module gave another file")
		}
	}
	if text := textOf(t, lockPath(second)); !strings.Contains(text, lockfile.Platform()) || !strings.Contains(text, "plan9/386") {
		t.Errorf("the lock file does not have both systems:\n%s", text)
	}

	command(t, env, "plugin", "install", module+"@main").want(t, exitOK, "installed worker/demo 1.1.0")
	if text := textOf(t, lockPath(env)); !strings.Contains(text, "source: "+module+"@v1.0.1-0.") ||
		!strings.Contains(text, newer) {
		t.Errorf("the branch is not a version in the lock file:\n%s", text)
	}

	git("tag", "examples/worker-demo/v1.2.0")
	command(t, env, "plugin", "install", module+"@v1.2.0").want(t, exitOK, `tag is v1.2.0, but the plugin reports version "1.1.0"`)
	if right := command(t, env, "plugin", "install", module+"@v1.0.0"); strings.Contains(right.err, "tag is") {
		t.Error(right.err)
	}
}

func TestPluginInstall_ModuleDirectory(t *testing.T) {
	env := goEnviron(t)
	dir := t.TempDir()
	files := moduleFiles(t, "mine", "1.0.0")
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	command(t, env, "plugin", "install", dir).want(t, exitOK, "installed worker/demo 1.0.0")

	unknown := "package main\n\nimport _ \"example.com/other\"\n"
	if err := os.WriteFile(filepath.Join(dir, "other.go"), []byte(unknown), 0o600); err != nil {
		t.Fatal(err)
	}
	command(t, env, "plugin", "install", dir).want(t, exitFailed, "run `go -C "+dir+" mod tidy` and try again")
}
