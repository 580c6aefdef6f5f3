//go:build unix

package statefile

import (
	"cmp"
	"net"
	"os"
	"path/filepath"
	"strings"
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
	withFile := Query{SchedulerFile: "f"}

	for name, c := range map[string]struct {
		saved []saved
		query Query // at b:1
		want  string
	}{
		"only":                  {[]saved{{name: "a:1"}}, Query{}, "a:1"},
		"other port":            {[]saved{{name: "b:2"}}, Query{}, "b:1"},
		"other port, released":  {[]saved{{name: "b:2", released: true}}, Query{}, "b:1"},
		"other port, same file": {[]saved{{name: "b:2", file: "f"}}, withFile, "b:2"},
		"only, released":        {[]saved{{name: "a:1", released: true}}, withFile, "a:1"},
		"only, running":         {[]saved{{name: "a:1", running: true}}, Query{}, "b:1"},
		"only, other file":      {[]saved{{name: "a:1", file: "g"}}, withFile, "b:1"},
		"only, other kind":      {[]saved{{name: "a:1"}}, Query{IsCluster: true}, "b:1"},
		"only, named":           {[]saved{{name: "mine"}}, Query{}, "b:1"},
		"start empty":           {[]saved{{name: "a:1"}}, Query{NoGuess: true}, "b:1"},
		"random port":           {[]saved{{name: "a:1"}}, Query{IsRandom: true}, "b:1"},
		"own was shut down":     {[]saved{{name: "a:1"}, {name: "b:1", shutDown: true}}, Query{}, "b:1"},
		"ambiguous":             {[]saved{{name: "a:1"}, {name: "c:1"}}, Query{}, "b:1"},
		"chosen":                {[]saved{{name: "a:1"}, {name: "b:1"}}, Query{Name: "a:1"}, "a:1"},
		"chosen before":         {[]saved{{name: "b:1", released: true}, {name: "c:1", movedTo: "b:1"}}, Query{}, "c:1"},
		"swapped addresses":     {[]saved{{name: "a:1", file: "f"}, {name: "b:1", file: "g"}}, withFile, "a:1"},
		"still stopping":        {[]saved{{name: "a:1", file: "f", running: true}}, withFile, "a:1"},
		"last with the file":    {[]saved{{name: "c:1", file: "f"}, {name: "a:1", file: "f"}}, withFile, "a:1"},
		"moved away":            {[]saved{{name: "b:1", movedTo: "a:1", running: true}}, Query{}, "b:1~2"},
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

func TestDirectory_StaysInRedirectedCache(t *testing.T) {
	home := useHome(t)
	want := func(base string) {
		t.Helper()
		if got, _ := Directory(""); got != filepath.Join(home, base, "gdask", "schedulers") {
			t.Errorf("got %s, want it in %s", got, base)
		}
	}

	want(".local/state")
	t.Setenv("XDG_CACHE_HOME", home+"/.cache/")
	want(".local/state")
	t.Setenv("XDG_CACHE_HOME", home+"/volume")
	want("volume")
	t.Setenv("XDG_STATE_HOME", home+"/state")
	want("state")
}

func TestDefaultProblem_NamesIgnoredJournal(t *testing.T) {
	home := useHome(t)
	q := Query{Addresses: []string{"a:1"}}
	first, _ := Choose(q)
	putLog(t, first, "")

	t.Setenv("XDG_STATE_HOME", home+"/state")
	second, _ := Choose(q)
	if got := second.DefaultProblem(); !strings.Contains(got, first.Journal()) {
		t.Errorf("got %q", got)
	}
}

func TestChoose_SharesFileWithRunningScheduler(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	succeed(t, err)
	defer func() { _ = listener.Close() }()

	q := Query{Base: t.TempDir(), Addresses: []string{"b:1"}}
	q.SchedulerFile = filepath.Join(q.Base, "scheduler.json")
	succeed(t, os.WriteFile(q.SchedulerFile, []byte(`{"address": "tcp://`+listener.Addr().String()+`"}`), 0o600))

	running := newEntry(filepath.Join(q.Base, "schedulers"), "a:1")
	succeed(t, running.Claim(q.Owner, "a:1"))
	unlock, err := journal.Lock(t.Context(), running.Journal(), hclog.NewNullLogger())
	succeed(t, err)
	defer unlock()

	if got, err := Choose(q); err != nil || got.Name != "b:1" {
		t.Errorf("got %q, %v", got.Name, err)
	}
}

func TestChoose_RecognizesShutDownCluster(t *testing.T) {
	q := Query{Base: t.TempDir(), Addresses: []string{"b:1"}, Listen: "b:1", IsCluster: true}
	directory := filepath.Join(q.Base, "schedulers")
	putLog(t, newEntry(directory, "a:1"), "")
	for _, name := range []string{"a", "b"} {
		identity := `{"name": "` + name + `", "address": "` + name + `:1"}`
		succeed(t, os.WriteFile(filepath.Join(directory, "@"+name+":1.cluster.json"), []byte(identity), 0o600))
	}

	if got, err := Choose(q); err != nil || got.Name != "b:1" {
		t.Errorf("got %q, %v", got.Name, err)
	}
}

func TestOwner_MatchesSample(t *testing.T) {
	sample, err := os.ReadFile("testdata/version1.owner.json")
	succeed(t, err)
	q := Query{Base: t.TempDir(), Name: "sample", Addresses: []string{"a:1"}}
	path := filepath.Join(q.Base, "schedulers", "sample"+ownerSuffix)
	succeed(t, fsutil.WritePrivate(path, fsutil.Content(sample)))

	e, err := Choose(q)
	succeed(t, err)
	succeed(t, e.writeOwner())
	if written, _ := os.ReadFile(path); string(written) != string(sample) {
		t.Errorf("got %s, want %s", written, sample)
	}

	succeed(t, os.WriteFile(path, []byte(`{"version": 2, "address": []}`), 0o600))
	if _, err := Choose(q); err == nil || !strings.Contains(err.Error(), "format version 2") {
		t.Errorf("got %v, want a refusal", err)
	}
}
