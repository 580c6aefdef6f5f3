//go:build unix

package catalog

import (
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// put creates an executable with the given mode and returns its path with symlinks resolved.
func put(t *testing.T, path string, mode os.FileMode) string {
	t.Helper()

	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil { // bypass the umask
		t.Fatal(err)
	}

	resolved, err := filepath.EvalSymlinks(path)
	if err != nil {
		t.Fatal(err)
	}
	return resolved
}

// file returns the path of a plugin in a directory.
func file(dir, name string) string { return filepath.Join(dir, "gdask-plugin-worker-"+name) }

// workers returns a catalog with two built-in classes and the given directories.
func workers(dirs ...string) *Catalog {
	return &Catalog{
		Kind:      "worker",
		Builtins:  []string{"subprocess", "threadpool"},
		DirGroups: []DirGroup{dirs},
		Commands:  map[string]string{},
		Override:  map[string]bool{},
	}
}

func TestResolve_Builtin(t *testing.T) {
	c := workers()
	for name, want := range map[string]string{
		"threadpool": "threadpool",
		"subprocess": "subprocess",
	} {
		if e, err := c.Resolve(name); err != nil || e != (Entry{Kind: "worker", Name: want, Builtin: true}) {
			t.Errorf("%s: %+v, %v", name, e, err)
		}
	}
}

func TestResolve_File(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	first := put(t, file(a, "mycustom"), 0o755)
	second := put(t, file(b, "other-2"), 0o500)
	put(t, filepath.Join(a, "gdask-plugin-comm-fast"), 0o755)

	c := workers(a, b, filepath.Join(a, "missing"))
	for name, want := range map[string]string{"mycustom": first, "other-2": second} {
		if e, err := c.Resolve(name); err != nil || e != (Entry{Kind: "worker", Name: name, Path: want}) {
			t.Errorf("%s: %+v, %v", name, e, err)
		}
	}
	if _, err := c.Resolve("fast"); err == nil {
		t.Error("a plugin of another kind was found")
	}
}

// The checks apply to the link's target.
func TestResolve_Symlink(t *testing.T) {
	dir, elsewhere := t.TempDir(), t.TempDir()
	target := put(t, filepath.Join(elsewhere, "v2"), 0o755)
	if err := os.Symlink(target, file(dir, "linked")); err != nil {
		t.Fatal(err)
	}

	c := workers(dir)
	if e, err := c.Resolve("linked"); err != nil || e.Path != target {
		t.Errorf("%+v, %v", e, err)
	}

	put(t, target, 0o777)
	if _, err := c.Resolve("linked"); err == nil || !strings.Contains(err.Error(), target+" is world-writable") {
		t.Errorf("got %v", err)
	}
}

// Each error states the problem, its location and the fix.
func TestResolve_ErrorAdvice(t *testing.T) {
	dir, twin := t.TempDir(), t.TempDir()
	put(t, file(dir, "open"), 0o777)
	put(t, file(dir, "plain"), 0o644)
	put(t, file(dir, "threadpool"), 0o755)
	put(t, file(dir, "twice"), 0o755)
	put(t, file(twin, "twice"), 0o755)
	put(t, file(dir, "mycustom"), 0o755)

	if err := os.Mkdir(file(dir, "folder"), 0o755); err != nil {
		t.Fatal(err)
	}

	c := workers(dir, twin)
	c.Commands = map[string]string{"relative": "bin/x", "gone": "/does/not/exist", "subprocess": file(dir, "mycustom")}

	for name, want := range map[string][]string{
		"open":                     {"is world-writable", "chmod o-w"},
		"plain":                    {"is not executable", "chmod +x"},
		"folder":                   {"is not a regular file"},
		"twice":                    {"is ambiguous", file(dir, "twice"), file(twin, "twice"), "plugins.worker.twice.cmd"},
		"threadpool":               {file(dir, "threadpool"), "would replace the built-in", "plugins.worker.threadpool.override: true"},
		"subprocess":               {"would replace the built-in", "plugins.worker.subprocess.override: true"},
		"relative":                 {`"bin/x" is not an absolute path`},
		"gone":                     {"/does/not/exist", "/does/not/exist does not exist; build the plugin there"},
		"":                         {"is empty", "mycustom, subprocess, threadpool"},
		"my.package.Class":         {"Python import paths are not supported", "gdask-plugin-worker-<name>", "mycustom, subprocess, threadpool"},
		"Subprocess":               {"lowercase letter", `did you mean "subprocess"?`},
		"my_custom":                {"lowercase letter", `did you mean "mycustom"?`},
		"../mycustom":              {"not a path"},
		"a/b":                      {"not a path"},
		strings.Repeat("x", 64):    {"lowercase letter"},
		"mycustum":                 {`no worker plugin "mycustum", did you mean "mycustom"?`, "gdask-plugin-worker-mycustum", dir + ", " + twin},
		"entirely-different-thing": {`no worker plugin "entirely-different-thing"; available plugins: mycustom, subprocess, threadpool;`},
	} {
		_, err := c.Resolve(name)
		if err == nil {
			t.Errorf("%q was accepted", name)
			continue
		}

		for _, w := range want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%q: %q is missing in %v", name, w, err)
			}
		}
	}
}

func TestResolve_BuiltinOverrideNeedsOptIn(t *testing.T) {
	dir := t.TempDir()
	found := put(t, file(dir, "threadpool"), 0o755)
	named := put(t, filepath.Join(dir, "x"), 0o755)
	c := workers(dir)
	c.Override["threadpool"] = true
	c.Override["subprocess"] = true
	c.Commands["subprocess"] = named

	for name, want := range map[string]string{"threadpool": found, "subprocess": named} {
		if e, err := c.Resolve(name); err != nil || e.Path != want || e.Builtin {
			t.Errorf("%s: %+v, %v", name, e, err)
		}
	}
}

// With a configured command, duplicate files are not an error.
func TestResolve_CommandOverridesFiles(t *testing.T) {
	a := t.TempDir()
	b := t.TempDir()
	c := workers()
	put(t, file(a, "mycustom"), 0o755)
	put(t, file(b, "mycustom"), 0o755)
	named := put(t, filepath.Join(a, "any-name"), 0o755)
	c.DirGroups = []DirGroup{{a, b}}

	c.Commands["mycustom"] = named
	if e, err := c.Resolve("mycustom"); err != nil || e.Path != named {
		t.Errorf("%+v, %v", e, err)
	}
}

func TestResolve_DuplicateDirectory(t *testing.T) {
	dir := t.TempDir()
	put(t, file(dir, "mycustom"), 0o755)

	c := workers(dir, dir)
	if _, err := c.Resolve("mycustom"); err != nil {
		t.Error(err)
	}
	if got := c.List(); len(got) != 3 {
		t.Errorf("listed are %+v", got)
	}
}

func TestList_IncludesProblems(t *testing.T) {
	dir := t.TempDir()
	good := put(t, file(dir, "good"), 0o755)
	put(t, file(dir, "bad"), 0o777)
	put(t, file(dir, "threadpool"), 0o755)
	put(t, file(dir, "Not_A_Name"), 0o755)
	put(t, filepath.Join(dir, "README"), 0o755)
	c := workers(dir)
	c.Commands["mine"] = filepath.Join(dir, "README")

	var names []string
	problems := map[string]string{}
	for _, e := range c.List() {
		names = append(names, e.Name)
		if e.Problem != "" {
			problems[e.Name] = e.Problem
		}
		if e.Name == "good" && e.Path != good {
			t.Errorf("%+v", e)
		}
	}

	if want := []string{"Not_A_Name", "bad", "good", "mine", "subprocess", "threadpool", "threadpool"}; !slices.Equal(names, want) {
		t.Errorf("listed are %q, want %q", names, want)
	}

	if len(problems) != 3 || !strings.Contains(problems["Not_A_Name"], "rename the file to gdask-plugin-worker-not-a-name") ||
		!strings.Contains(problems["bad"], "world-writable") ||
		!strings.Contains(problems["threadpool"], "replace the built-in") {
		t.Errorf("problems: %q", problems)
	}
}

// The configuration may contain plugins with invalid names.
func TestList_InvalidConfiguredNames(t *testing.T) {
	dir := t.TempDir()
	path := put(t, filepath.Join(dir, "x"), 0o755)
	c := workers(dir)
	c.Commands["My_Class"] = path
	c.Commands["Worker"] = path

	for _, name := range []string{"unknown", "My_Class", "Worker"} {
		if _, err := c.Resolve(name); err == nil ||
			(!strings.Contains(err.Error(), "threadpool") && !strings.Contains(err.Error(), "lowercase")) {
			t.Errorf("%s: %v", name, err)
		}
	}

	for _, e := range c.List() {
		if bad := e.Name == "My_Class" || e.Name == "Worker"; bad != (e.Problem != "") {
			t.Errorf("listed as %+v", e)
		}
	}
}

func TestList_UnreadableDirectory(t *testing.T) {
	notADir := put(t, filepath.Join(t.TempDir(), "file"), 0o755)
	list := workers(notADir).List()
	if e := list[0]; e.Path != notADir || e.Problem == "" {
		t.Errorf("listed are %+v", list)
	}
}

func TestSearchPath_Order(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if exe, err = filepath.EvalSymlinks(exe); err != nil {
		t.Fatal(err)
	}

	beside := filepath.Join(filepath.Dir(exe), "plugins")
	for _, tt := range []struct {
		given            []string
		path, data, home string
		want             []DirGroup
	}{
		{[]string{"/c"}, "/a:/b", "/data", "/home/u", []DirGroup{{"/c"}, {"/a", "/b"}, {"/data/gdask/plugins", beside}}},
		{nil, "", "", "/home/u", []DirGroup{nil, nil, {"/home/u/.local/share/gdask/plugins", beside}}},
		{nil, "rel:/a::./b", "", "", []DirGroup{nil, {"/project/rel", "/a", "/project/b"}, {beside}}},
		{nil, "~/a:", "/data", "/home/u", []DirGroup{nil, {"/home/u/a"}, {"/data/gdask/plugins", beside}}},
		{nil, "", "data", "/home/u", []DirGroup{nil, nil, {"/home/u/.local/share/gdask/plugins", beside}}},
		{nil, "", "data", "home", []DirGroup{nil, nil, {beside}}},
	} {
		if got := DefaultDirGroups(tt.given, tt.path, tt.data, tt.home, "/project"); !reflect.DeepEqual(got, append(tt.want, DirGroup{filepath.Dir(exe)})) {
			t.Errorf("got %q, want %q and the executable's directory", got, tt.want)
		}
	}
}

// A checksum protects a plugin even in a directory that others can write to.
func TestResolve_SharedDirectoryNeedsChecksum(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "open")
	path := put(t, file(dir, "mycustom"), 0o755)
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}

	c := workers(dir)
	_, err := c.Resolve("mycustom")
	for _, want := range []string{path, "run chmod o-w " + dir, "plugins.worker.mycustom.checksum"} {
		if runtime.GOOS == "linux" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q is missing in %v", want, err)
		}
	}

	if l := c.List(); err != nil && l[0].Problem != err.Error() {
		t.Errorf("listed as %+v", l[0])
	}

	c.HasChecksum = map[string]bool{"mycustom": true}
	if _, err := c.Resolve("mycustom"); (err == nil) != (runtime.GOOS == "linux") {
		t.Error(err)
	}
}

// Otherwise another user could prevent a plugin from starting.
func TestResolve_IgnoresUnusableFiles(t *testing.T) {
	dir, foreign := t.TempDir(), t.TempDir()
	own := put(t, file(dir, "mycustom"), 0o755)
	put(t, file(foreign, "mycustom"), 0o777)
	put(t, file(foreign, "threadpool"), 0o777)

	c := workers(foreign, dir)
	if e, err := c.Resolve("mycustom"); err != nil || e.Path != own {
		t.Errorf("%+v, %v", e, err)
	}
	if e, err := c.Resolve("threadpool"); err != nil || !e.Builtin {
		t.Errorf("%+v, %v", e, err)
	}

	c.Override["threadpool"] = true
	if _, err := c.Resolve("threadpool"); err == nil || !strings.Contains(err.Error(), "world-writable") {
		t.Errorf("got %v", err)
	}
}

func TestResolve_SuggestsLocalManager(t *testing.T) {
	for _, tt := range []struct {
		kind, name string
		suggests   bool
	}{{"cluster", "locl", true}, {"cluster", "local", false}, {"worker", "locl", false}} {
		c := &Catalog{Kind: tt.kind}
		_, err := c.Resolve(tt.name)
		if err == nil || strings.Contains(err.Error(), "plugins: local;") != tt.suggests {
			t.Errorf("%s %s: got %v", tt.kind, tt.name, err)
		}
	}
}
