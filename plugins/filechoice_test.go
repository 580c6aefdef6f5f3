//go:build unix

package plugins

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/program"
)

// scriptClass returns a launcher, and a function that installs a class which fails with the given text.
func scriptClass(t *testing.T) (c *WorkerClasses, install func(text string)) {
	dir := t.TempDir()
	environ := []string{"XDG_RUNTIME_DIR=" + dir}
	c, err := NewWorkerClasses(Settings{Dirs: []string{dir}, Environ: environ, Logger: hclog.NewNullLogger()})
	must(t, err)

	c.files.versionStore().SetPlaces(program.StoreOptions{Directory: filepath.Join(dir, "store")})
	t.Cleanup(func() { must(t, c.Close(context.WithoutCancel(t.Context()))) })
	return c, func(text string) {
		path := filepath.Join(dir, "gdask-plugin-worker-mine")
		must(t, os.RemoveAll(path))
		putFile(t, path, "#!/bin/sh\necho "+text+" >&2; exit 1\n")
	}
}

func TestHold_AppliesOnlyToStarts(t *testing.T) {
	c, install := scriptClass(t)
	install("first-version")
	c.Select(t.Context(), "mine")
	c.Hold(true)

	install("second-version")
	if err := c.Validate(t.Context(), "mine"); err == nil || !strings.Contains(err.Error(), "second-version") {
		t.Errorf("validating the upgrade: %v", err)
	}
	if selected := c.Select(t.Context(), "mine"); selected != c.Installed("mine") {
		t.Errorf("selected %v", selected)
	}
}

func TestLatest_IsNilForRemovedPythonClass(t *testing.T) {
	c, _ := scriptClass(t)
	path := filepath.Join(t.TempDir(), "mine.py")
	putFile(t, path, "class Mine: pass")
	f, err := openFile(pythonEntry("mine.Mine", catalog.PythonClass{File: path}))
	must(t, err)

	must(t, os.Remove(path))
	if latest := c.Latest(f); latest != nil {
		t.Errorf("got %v", latest)
	}
}

// cluster.ServeReloads gets launchers whose plugins are running.
func TestManage_AdoptsStartedFiles(t *testing.T) {
	c, install := scriptClass(t)
	install("accepted")
	started := c.Select(t.Context(), "mine")

	store := c.files.versionStore()
	defer store.Close()
	store.Manage(c)

	install("rejected")
	store.SetRejected([]versions.File{RecordOf(c.Installed("mine"))})
	if f := c.toStart("mine"); f != started {
		t.Errorf("it would start %v instead of %v", f, started)
	}
}
