package compatibility_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestCompare_BrokenEntries(t *testing.T) {
	released := parseList("same: 1\nchanged: 2\ngone: 3\ncorrected: 4\naccepts more: [\"array\"], default 1\n")
	found := released.broken(
		parseList("same: 1\nchanged: 20\nnew: 5\naccepts more: [\"array\",\"string\"], default 1\n"),
		parseList("# comment: none\ncorrected: it was wrong\n"),
	)

	want := []string{"changed has changed\n  released: 2\n  now:      20", "gone was removed\n  released: 3"}
	if !slices.Equal(found, want) {
		t.Errorf("got %q, want %q", found, want)
	}
}

// apiBefore and apiAfter hold the files of two source trees. apiStubs holds the files
// common to both.
var (
	apiStubs = map[string]string{
		"go.mod":                  "module " + modulePath + "\n\ngo 1.26\n",
		"core/scheduler/a.go":     "package scheduler",
		"sdk/helper/process/a.go": "package process",
	}
	apiBefore = map[string]string{
		"core/machine/a.go": `package machine
			type Limit struct{ Bytes, Share int }`,
		"core/cluster/a.go": `package cluster
			import "github.com/gdask/gdask/core/machine"
			type Options struct { Limit machine.Limit; Names []string }
			func Start(Options) error { return nil }
			func Stop(name string) {}`,
		"sdk/a.go": `package sdk
			type Plugin interface { Name() string }
			type Moved[T any] struct { Value T }
			func (*Moved[T]) Close() error { return nil }
			func Use(Moved[int], Plugin) {}
			const Most = 7`,
	}
	apiAfter = map[string]string{
		"core/limits/a.go": `package limits
			type Memory struct{ Bytes int }`,
		"core/cluster/a.go": `package cluster
			import "github.com/gdask/gdask/core/limits"
			type Options struct { Limit limits.Memory; Names []string; More int }
			func Start(o Options) error { return nil }
			func Stop(names ...string) {}`,
		"sdk/new/a.go": `package new
			type Moved[V any] struct { Value V }
			func (Moved[V]) Close() error { return nil }`,
		"sdk/a.go": `package sdk
			import "github.com/gdask/gdask/sdk/new"
			type Plugin interface { Name() string; Version() string }
			type Moved[T any] = new.Moved[T]
			func Use(new.Moved[int], Plugin) {}`,
	}
)

func TestCompare_GoAPIChanges(t *testing.T) {
	released := goAPI(t, writeTree(t, apiBefore), release{})
	found := firstLines(released.broken(goAPI(t, writeTree(t, apiAfter), release{list: released}), nil))
	want := []string{"core/cluster.Stop has changed", "core/machine.Limit.Share was removed", "sdk.Most was removed", "sdk.Plugin has changed"}
	if !slices.Equal(found, want) {
		t.Errorf("got %q, want %q", found, want)
	}
}

func firstLines(messages []string) []string {
	var lines []string
	for _, m := range messages {
		line, _, _ := strings.Cut(m, "\n")
		lines = append(lines, line)
	}
	return lines
}

func writeTree(t *testing.T, files map[string]string) (dir string) {
	t.Helper()

	dir = t.TempDir()

	for _, files := range []map[string]string{apiStubs, files} {
		for name, text := range files {
			if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	return dir
}

func TestProtoFiles_Parse(t *testing.T) {
	l := list{}
	readProto(t, `syntax = "proto3"; // a { comment
		package a.v1;
		service S { rpc Do(M) returns (stream M); rpc Undo(M) returns (M) { option deprecated = true; } }
		message M {
			reserved 2, 3;
			map<string, int64> sizes = 1 [deprecated = true];
			oneof kind { string text = 4; }
			enum State { NONE = 0; }
		}`, l)

	want := `a.v1.M: message
a.v1.M.State: enum
a.v1.M.State.NONE: = 0
a.v1.M.kind: oneof
a.v1.M.kind.text: string = 4
a.v1.M.sizes: map<string, int64> = 1
a.v1.S: service
a.v1.S.Do: rpc (M) returns (stream M)
a.v1.S.Undo: rpc (M) returns (M)
`
	if l.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", l, want)
	}
}
