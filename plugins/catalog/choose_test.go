//go:build unix

package catalog

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
)

func TestSearchPath_EarlierShadowsLater(t *testing.T) {
	build, installed, other := t.TempDir(), t.TempDir(), t.TempDir()
	first := put(t, file(build, "mycustom"), 0o755)
	second := put(t, file(installed, "mycustom"), 0o755)
	c := workers()

	c.DirGroups = []DirGroup{{build}, {installed, other}}
	if e, err := c.Resolve("mycustom"); err != nil || e.Path != first {
		t.Errorf("%+v, %v", e, err)
	}

	for _, e := range c.List() {
		if hidden := e.Path == second; hidden != strings.Contains(e.Problem, "not used: "+first+" takes precedence") {
			t.Errorf("listed as %+v", e)
		}
	}

	put(t, file(other, "mycustom"), 0o755)
	if e, err := c.Resolve("mycustom"); err != nil || e.Path != first {
		t.Errorf("with two in the later place: %+v, %v", e, err)
	}

	c.DirGroups = c.DirGroups[1:]
	if _, err := c.Resolve("mycustom"); err == nil || !strings.Contains(err.Error(), "is ambiguous") {
		t.Errorf("with two in one place: %v", err)
	}
}

func TestResolve_ConfiguredVersion(t *testing.T) {
	a, b, later := testdirs.Resolved(t), testdirs.Resolved(t), testdirs.Resolved(t)
	versions := map[string]string{
		put(t, file(a, "mycustom"), 0o755):     "0.1.2",
		put(t, file(b, "mycustom"), 0o755):     "0.10.0",
		put(t, file(later, "mycustom"), 0o755): "0.1.9",
	}

	broken := put(t, file(t.TempDir(), "mycustom"), 0o755)
	c := workers()
	c.DirGroups = []DirGroup{{a, b, filepath.Dir(broken)}, {later}}

	c.VersionOf = func(_, path string) (string, error) {
		if path == broken {
			return "", errors.New("exit code 3")
		}
		return versions[path], nil
	}

	for want, dir := range map[string]string{"0.1": a, "0.10": b, "0.1.9": later} {
		c.Versions = map[string]string{"mycustom": want}
		if e, err := c.Resolve("mycustom"); err != nil || filepath.Dir(e.Path) != dir {
			t.Errorf("version %s: %+v, %v", want, e, err)
		}
	}

	c.Versions["mycustom"] = "0.1.9"
	for _, e := range c.List() {
		if e.Path == file(a, "mycustom") &&
			!strings.Contains(e.Problem, "configured version 0.1.9 is provided by "+file(later, "mycustom")) {
			t.Errorf("listed as %+v", e)
		}
	}
	c.Versions["mycustom"] = "2"

	_, err := c.Resolve("mycustom")
	for _, want := range []string{"version 2 is required", file(a, "mycustom") + " (version 0.1.2)",
		broken + " (failed to start: exit code 3)", "plugins.worker.mycustom.version"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is missing in %v", want, err)
		}
	}
}

func TestList_SuggestsFileNames(t *testing.T) {
	dir := testdirs.Resolved(t)
	for name, right := range map[string]string{
		"gdask-plugin-worker-nice-1.0.0":   "gdask-plugin-worker-nice",
		"gdask-plugin-worker-Ni ce":        "gdask-plugin-worker-ni-ce",
		"gdask-plugin-worker-fast_v2.1.sh": "gdask-plugin-worker-fast",
		"gdask-plugin-worker-old~":         "gdask-plugin-worker-old",
		"gdask-plugin-worker-tool.py":      "gdask-plugin-worker-tool",
		"gdask-plugin-worker-7":            "lowercase letter",
		"gdask-plugin-scheduler-foo":       "unknown plugin kind; valid kinds are worker, comm, cluster",
		"gdask-plugin-foo":                 "gdask-plugin-KIND-NAME",
	} {
		path := put(t, filepath.Join(dir, name), 0o755)
		c := workers(dir)
		found := false
		for _, e := range append(c.List(), c.UnknownKinds()...) {
			found = found || (e.Path == path && strings.Contains(e.Problem, right))
		}
		if !found {
			t.Errorf("%s is not listed with %q: %+v", name, right, append(c.List(), c.UnknownKinds()...))
		}
	}

	if err := os.WriteFile(filepath.Join(dir, "gdask-plugin-worker-nice.sha256"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	c := workers(dir)
	if got := len(c.List()) + len(c.UnknownKinds()); got != 2+8 {
		t.Errorf("%d are listed, with the checksum", got)
	}

	_, err := c.Resolve("nice")
	if !errors.Is(err, ErrNotFound) || !strings.Contains(err.Error(), "gdask-plugin-worker-nice-1.0.0 is misnamed") {
		t.Errorf("got %v", err)
	}
}
