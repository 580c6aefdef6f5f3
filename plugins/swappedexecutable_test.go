//go:build unix

package plugins

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/plugins/internal/fakeclass"
	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
)

// A file swapped in for a plugin is not executed when the plugin restarts.
func TestRestart_RejectsSwappedExecutable(t *testing.T) {
	path := filepath.Join(testdirs.Resolved(t), "plugin")
	exchange := func(mode os.FileMode, owner int) {
		t.Helper()

		self, err := os.Executable()
		must(t, err)
		content, err := os.ReadFile(self)
		must(t, err)
		must(t, os.WriteFile(path+".new", content, mode))
		must(t, os.Chmod(path+".new", mode))
		must(t, os.Chown(path+".new", owner, -1))
		must(t, os.Rename(path+".new", path))
	}
	exchange(0o755, os.Getuid())
	f := newFixture(t, func(_ *Settings, c *ClassSettings) { c.Command, c.Restart.MaxRestarts = path, 1 })
	w := f.start(t, "mycustom", fakeclass.Plain)

	want := "is world-writable"
	if os.Getuid() == 0 {
		exchange(0o755, 12345)
		want = "is owned by uid 12345"
	} else {
		exchange(0o777, os.Getuid())
	}

	must(t, unix.Kill(w.Pid(), unix.SIGKILL))
	done(t, w)
	if err := w.Err(); err == nil || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), want) {
		t.Errorf("ended with %v, want %q", err, want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
