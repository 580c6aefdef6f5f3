//go:build unix

package process

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestRunDir_KeptWhileInUse(t *testing.T) {
	base := shortDir(t)
	a, err := NewRunDir(base)
	if err != nil {
		t.Fatal(err)
	}

	b, err := NewRunDir(base)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(a.Path()); err != nil {
		t.Fatalf("a second host swept the first one's directory: %v", err)
	}

	for _, d := range []*RunDir{a, b, a} {
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if left, _ := os.ReadDir(base); len(left) != 0 {
		t.Fatalf("left %v", left)
	}
}

func TestRunDir_PathTooLong(t *testing.T) {
	_, err := NewRunDir("/tmp/" + strings.Repeat("x", 60))
	if err == nil || !strings.Contains(err.Error(), "xxx") ||
		!regexp.MustCompile(`the limit is 10[37]`).MatchString(err.Error()) {
		t.Fatalf("got %v", err)
	}

	base := shortDir(t)
	d, err := NewRunDir("/tmp/"+strings.Repeat("x", 60), base)
	if err != nil {
		t.Fatalf("did not fall back to a short directory: %v", err)
	}
	if filepath.Dir(d.Path()) != base {
		t.Fatalf("used %s", d.Path())
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestRunDir_Location(t *testing.T) {
	t.Setenv("HOME", "/home/u")
	t.Setenv("XDG_CACHE_HOME", "")
	if got := RunDirBases("/run/user/5"); got[0] != "/run/user/5/gdask" || !strings.HasPrefix(got[1], "/tmp/gdask-") {
		t.Error(got)
	}

	got := RunDirBases("relative")
	if !strings.HasPrefix(got[0], "/tmp/gdask-") || !strings.HasPrefix(got[len(got)-1], "/home/u/") {
		t.Error(got)
	}

	t.Setenv("HOME", "/home/"+strings.Repeat("u", 50))
	if long := RunDirBases("relative"); len(long) != len(got)-1 {
		t.Errorf("%q, whose last one is too long for sockets", long)
	}
}

// sudo may preserve the invoking user's XDG_RUNTIME_DIR.
func TestRunDir_SkipsOtherUsersDirectory(t *testing.T) {
	other := "/" // owned by root
	if os.Getuid() == 0 {
		other = shortDir(t)
		must(t, os.Chown(other, 12345, -1))
	}
	if got := RunDirBases(other); !strings.HasPrefix(got[0], "/tmp/gdask-") {
		t.Error(got)
	}
}

// Another user can create a directory with any name in /tmp and later remove it.
func TestRunDir_StableUnderInterference(t *testing.T) {
	temp := shortDir(t)
	bases := []string{temp + "/a", temp + "/b", temp + "/c"}
	must(t, os.Mkdir(bases[0], 0o700))
	must(t, os.Chmod(bases[0], 0o755)) // rejected just like another user's directory

	if os.Getuid() == 0 {
		must(t, os.Chown(bases[0], 12345, -1))
	}

	for range 2 {
		if dir, err := UserDir(bases...); err != nil || dir != bases[1] {
			t.Fatalf("%s, %v; want %s", dir, err, bases[1])
		}

		d, err := NewRunDir(bases...)
		if err != nil || filepath.Dir(d.Path()) != bases[1] {
			t.Fatalf("%v, %v", d, err)
		}

		must(t, d.Close())
		must(t, os.RemoveAll(bases[0])) // frees the first name
	}
}

func FuzzParseEntry(f *testing.F) {
	f.Add([]byte(`{"@level":"info","@message":"m","@timestamp":"x","k":[1]}`))
	f.Add([]byte(`{"@level":1,"@message":{}}`))
	f.Fuzz(func(t *testing.T, line []byte) {
		if e, ok := parseEntry(line); ok && e.text() == "" {
			t.Fatal("an entry without text")
		}
	})
}
