//go:build unix

package process

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// tree creates an executable at below/bin/x and returns the paths of below and the executable.
func tree(t *testing.T) (below, path string) {
	t.Helper()

	below = filepath.Join(t.TempDir(), "below")
	path = filepath.Join(below, "bin", "x")
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte("#!/bin/sh\n"), 0o700))

	for _, p := range []string{below, filepath.Dir(path), path} {
		must(t, os.Chmod(p, 0o755)) // override the umask
	}
	return below, path
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Other users must not be able to modify the file or any component of its path.
func TestAccess_RejectsReplaceableExecutable(t *testing.T) {
	const other = 12345
	for name, tt := range map[string]struct {
		root         bool // requires root
		change       func(below, path string) error
		want         string // expected error substring; empty if the file is accepted
		withChecksum string // like want, but with a checksum on Linux
	}{
		"private": {false, func(string, string) error { return nil }, "", ""},
		"file for everybody": {false, func(_, path string) error { return os.Chmod(path, 0o777) },
			"bin/x is world-writable (mode 0777); run chmod o-w", "world-writable"},
		"not executable":          {false, func(_, path string) error { return os.Chmod(path, 0o600) }, "chmod +x", "chmod +x"},
		"directory for everybody": {false, func(below, _ string) error { return os.Chmod(below, 0o777) }, "below is world-writable (mode 0777); run chmod o-w", ""},
		"sticky directory":        {false, func(below, _ string) error { return os.Chmod(below, 0o777|os.ModeSticky) }, "", ""},
		"pipe": {false, func(_, path string) error {
			if err := os.Remove(path); err != nil {
				return err
			}
			return unix.Mkfifo(path, 0o700)
		}, "not a regular file", "not a regular file"},
		"link in a directory for everybody": {false, func(below, path string) error {
			if err := os.Rename(path, filepath.Join(below, "y")); err != nil {
				return err
			}
			if err := os.Symlink("../y", path); err != nil {
				return err
			}
			return os.Chmod(filepath.Dir(path), 0o777)
		}, "bin is world-writable", ""},
		"file of another user":      {true, func(_, path string) error { return os.Chown(path, other, -1) }, "bin/x is owned by uid 12345", "uid 12345"},
		"directory of another user": {true, func(below, _ string) error { return os.Chown(below, other, -1) }, "below is owned by uid 12345", ""},
		"directory for a group": {true, func(below, _ string) error {
			if err := os.Chown(below, -1, other); err != nil {
				return err
			}
			return os.Chmod(below, 0o775)
		}, "below is writable by group 12345", ""},
	} {
		if tt.root && os.Getuid() != 0 {
			continue
		}

		t.Run(name, func(t *testing.T) {
			below, path := tree(t)
			must(t, tt.change(below, path))
			if !executesOpenFiles {
				tt.withChecksum = tt.want
			}

			for hasChecksum, want := range map[bool]string{false: tt.want, true: tt.withChecksum} {
				f, err := OpenExecutable(path, hasChecksum)
				if err == nil {
					must(t, f.Close())
				}
				if (want == "") != (err == nil) || (err != nil && !strings.Contains(err.Error(), want)) {
					t.Errorf("with a checksum %v: %v, want %q", hasChecksum, err, want)
				}
			}
		})
	}
}

// Many systems give each user a private group and make new files writable by it.
func TestAccess_AllowsPrivateGroup(t *testing.T) {
	passwd := "root:x:0:0::/root:/bin/sh\nann:x:1000:1000::/home/ann:/bin/sh\nbob:x:1001:100::/home/bob:/bin/sh\n"
	group := "root:x:0:\nann:x:1000:\nusers:x:100:\nstaff:x:50:\nteam:x:60:ann,bob\nalone:x:70:ann,root\n"
	for _, tt := range []struct {
		gid, uid int
		want     bool
	}{
		{0, 1000, true}, {1000, 1000, true}, {100, 1000, false}, {50, 1000, true}, {60, 1000, false}, {70, 1000, true},
		{80, 1000, false},   // unknown group
		{2000, 2000, true},  // container without user names
		{3000, 2000, true},  // program owner's group, e.g. root in another user's checkout
		{50, 2000, false},   // a directory service may list more members
		{1000, 2000, false}, // another user's group
	} {
		if got := hasOnlyMembers(tt.gid, tt.uid, []int{0, tt.uid, 3000}, passwd, group); got != tt.want {
			t.Errorf("group %d and user %d: %v", tt.gid, tt.uid, got)
		}
	}
}
