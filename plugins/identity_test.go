//go:build unix

package plugins

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/plugins/internal/fakeclass"
)

// This test binary identifies itself as the mycustom plugin.
func TestIdentity_WrongName(t *testing.T) {
	dir := t.TempDir()
	self, err := os.Executable()
	must(t, err)
	content, err := os.ReadFile(self)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "gdask-plugin-worker-other"), content, 0o700))

	f := newFixture(t, func(s *Settings, _ *ClassSettings) { s.Dirs = []string{dir} })
	_, startErr := f.try(t, "other", fakeclass.Plain)
	for what, err := range map[string]error{"start": startErr, "validate": f.Validate(t.Context(), "other")} {
		if want := `identifies as the worker plugin "mycustom", not "other"`; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", what, err, want)
		}
	}
}

func TestIdentity_WrongVersion(t *testing.T) {
	for version, want := range map[string]string{
		"":        "",
		"1":       "",
		"1.2":     "",
		"1.2.3":   "",
		"1.20":    "is version 1.2.3, but the configuration requires 1.20; install that version or change plugins.worker.mycustom.version",
		"2":       "requires 2;",
		"1.2.3.4": "requires 1.2.3.4",
	} {
		f := newFixture(t, func(_ *Settings, c *ClassSettings) { c.Version = version })
		if err := f.Validate(t.Context(), "mycustom"); (err == nil) != (want == "") ||
			(err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("version %q: %v, want %q", version, err, want)
		}
	}
}
