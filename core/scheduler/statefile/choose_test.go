//go:build unix

package statefile

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/sdk/helper/fsutil"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func putLog(t *testing.T, e Entry, content string) {
	t.Helper()
	succeed(t, fsutil.WritePrivate(filepath.Join(e.Journal(), "log"), fsutil.Content(content)))
}

func TestChoose_Rules(t *testing.T) {
	type saved struct {
		name, movedTo, file         string
		released, running, shutDown bool
	}
	withFile := Query{Owner: Owner{SchedulerFile: "f"}}

	for name, c := range map[string]struct {
		saved []saved
		query Query // at b:1
		want  string
	}{
		"only":              {[]saved{{name: "a:1"}}, Query{}, "a:1"},
		"only, released":    {[]saved{{name: "a:1", released: true}}, withFile, "a:1"},
		"only, running":     {[]saved{{name: "a:1", running: true}}, Query{}, "b:1"},
		"only, other file":  {[]saved{{name: "a:1", file: "g"}}, withFile, "b:1"},
		"only, other kind":  {[]saved{{name: "a:1"}}, Query{Owner: Owner{IsCluster: true}}, "b:1"},
		"only, named":       {[]saved{{name: "mine"}}, Query{}, "b:1"},
		"start empty":       {[]saved{{name: "a:1"}}, Query{NoGuess: true}, "b:1"},
		"own was shut down": {[]saved{{name: "a:1"}, {name: "b:1", shutDown: true}}, Query{}, "b:1"},
		"ambiguous":         {[]saved{{name: "a:1"}, {name: "c:1"}}, Query{}, "b:1"},
		"chosen":            {[]saved{{name: "a:1"}, {name: "b:1"}}, Query{Name: "a:1"}, "a:1"},
		"chosen before":     {[]saved{{name: "b:1", released: true}, {name: "c:1", movedTo: "b:1"}}, Query{}, "c:1"},
		"swapped addresses": {[]saved{{name: "a:1", file: "f"}, {name: "b:1", file: "g"}}, withFile, "a:1"},
		"still stopping":    {[]saved{{name: "a:1", file: "f", running: true}}, withFile, "a:1"},
		"moved away":        {[]saved{{name: "b:1", movedTo: "a:1", running: true}}, Query{}, "b:1~2"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c.query.Base = t.TempDir()
				c.query.Addresses = []string{"b:1"}
				for _, s := range c.saved {
					e := newEntry(filepath.Join(c.query.Base, "schedulers"), s.name)
					if !s.shutDown {
						putLog(t, e, "")
					}
					if !s.released {
						succeed(t, e.Claim(Owner{Listen: s.name, SchedulerFile: s.file}, cmp.Or(s.movedTo, s.name)))
					}
					if s.running {
						unlock, err := journal.Lock(t.Context(), e.Journal(), hclog.NewNullLogger())
						succeed(t, err)
						t.Cleanup(unlock)
					}
				}

				if got, err := Choose(c.query); err != nil || got.Name != c.want {
					t.Errorf("got %q, %v; want %q", got.Name, err, c.want)
				}
			})
		})
	}
}

func useHome(t *testing.T) string {
	t.Helper()
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CACHE_HOME", "")
	t.Setenv("XDG_STATE_HOME", "")
	return os.Getenv("HOME")
}

func TestChoose_RandomPortStartsEmpty(t *testing.T) {
	useHome(t)
	q := Query{Addresses: []string{"a:1"}, IsRandom: true}
	first, _ := Choose(q)
	putLog(t, first, "")

	if second, _ := Choose(q); second.HasState() {
		t.Errorf("continued %s", second.Name)
	}
}

func TestDirectory_FollowsRedirectedCache(t *testing.T) {
	home := useHome(t)
	want := func(base string) {
		t.Helper()
		if got, _ := Directory(""); got != filepath.Join(home, base, "gdask", "schedulers") {
			t.Errorf("got %s, want it in %s", got, base)
		}
	}

	want(".local/state")
	t.Setenv("XDG_CACHE_HOME", home+"/volume")
	want("volume")
	t.Setenv("XDG_STATE_HOME", home+"/state")
	want("state")
}
