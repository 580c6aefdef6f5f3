package userdirs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// sdk/python/tests/unit/test_token.py has the same cases for Python.
func TestUserDirs_LegacyFallback(t *testing.T) {
	for _, k := range []struct {
		base                          base
		goos, xdg, legacyDir, current string
	}{
		{config, "darwin", "", "Library/Application Support", ".config"},
		{config, "darwin", "xdg", "Library/Application Support", "xdg"},
		{config, "windows", "", "Roaming", ".config"},
		{cache, "darwin", "", "Library/Caches", ".cache"},
		{cache, "windows", "xdg", "Local", "xdg"},
	} {
		home := t.TempDir()
		t.Setenv("HOME", home)
		t.Setenv("AppData", filepath.Join(home, "Roaming"))
		t.Setenv("LocalAppData", filepath.Join(home, "Local"))
		t.Setenv(k.base.variable, "")

		if k.xdg != "" {
			t.Setenv(k.base.variable, filepath.Join(home, k.xdg))
		}

		earlier := filepath.Join(home, k.legacyDir, "gdask", "file")
		current := filepath.Join(home, k.current, "gdask", "file")

		check := func(goos, want string) {
			t.Helper()
			if got, err := k.base.find(goos, "file"); got != want || err != nil {
				t.Errorf("%s: got %s, %v, want %s", goos, got, err, want)
			}
		}
		check(k.goos, current)

		for _, path := range []string{earlier, current} {
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
				t.Fatal(err)
			}
			check(k.goos, path)
			check("linux", current)
		}
	}
}

func TestUserDirs_RejectsRelativeBase(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", "relative")
	if path, err := Config("token"); err == nil {
		t.Errorf("got %s", path)
	}
}
