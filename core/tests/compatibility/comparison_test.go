package compatibility_test

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestBrokenNames_NeedUpgradeStep(t *testing.T) {
	was := names{"gdask top": "", "gdask top --once": "", "gdask wait": "", "gdask wait --quiet": "", "a.v1.M.f": "string = 1"}
	is := names{"gdask wait": "", "gdask wait --new": "", "a.v1.M.f": "string = 2"}
	all := []string{"`a.v1.M.f` has changed", "`gdask top --once` was removed", "`gdask top` was removed", "`gdask wait --quiet` was removed"}

	for steps, want := range map[string][]string{
		"": all,
		"gdask top is gone. Run `gdask` or `gdask wait`.": all,
		"`gdask top` is gone.":                            {"`a.v1.M.f` has changed", "`gdask wait --quiet` was removed"},
		"`gdask top`, `gdask wait --quiet`, `a.v1.M.f`":   nil,
	} {
		if got := firstLines(brokenNames(was, is, steps, namedInSteps)); !slices.Equal(got, want) {
			t.Errorf("with the steps %q: got %q, want %q", steps, got, want)
		}
	}
}

func TestUpgradeSteps_OnlyNewLinesOfSection(t *testing.T) {
	baseline := writeTree(t, map[string]string{"CHANGELOG.md": "# Changelog\n## Upgrade steps\n- `old`\n"})
	tree := writeTree(t, map[string]string{
		"CHANGELOG.md": "# Changelog\n`before`\n## Upgrade steps\n- `gdask\n  top`\n### Go\n- `old`\n- `new`\n## Features\n`after`\n",
	})

	if got, want := upgradeSteps(t, baseline, tree), "- `gdask top` ### Go - `new`"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestExemptions_NeedUpgradeStep(t *testing.T) {
	const steps = "- Ctrl-C interrupts running tasks. Set a key to let them finish."

	paths, err := parseExemptions([]string{"examples/taxi: Ctrl-C interrupts"}, steps)
	if err != nil || !slices.Equal(paths, []string{"examples/taxi"}) {
		t.Errorf("got %q, %v", paths, err)
	}

	for _, line := range []string{"examples/taxi", "examples/taxi: other words"} {
		if _, err := parseExemptions([]string{line}, steps); err == nil {
			t.Errorf("%q was accepted", line)
		}
	}
}

func TestReferencePages_Parse(t *testing.T) {
	for _, test := range []struct {
		parse func(string) names
		page  string
		want  []string
	}{
		{
			commandNames,
			"### gdask top\n- `-w`, `--watch`: replaces\n  `--other`\n### Select a cluster\n- `--timeout duration`: give up\n",
			[]string{"--timeout", "gdask top", "gdask top --watch", "gdask top -w"},
		},
		{
			keyNames,
			"- **`cluster.ip`**: use `cluster.host`\\\n  string · `--ip`\n",
			[]string{"cluster.ip"},
		},
		{
			pythonNames,
			"`gdask.Task(key, *, retries=0)`\n`key` is a string.\n- `attempt: int` from 1\n" +
				"**`Task.run(*args, assigned=None)`**: Call `f(x)`.\n**`Task.prefix`**: The prefix.\n",
			[]string{
				"gdask.Task", "gdask.Task(key)", "gdask.Task(retries)", "gdask.Task.attempt", "gdask.Task.prefix",
				"gdask.Task.run", "gdask.Task.run(assigned)",
			},
		},
	} {
		if got := slices.Sorted(maps.Keys(test.parse(test.page))); !slices.Equal(got, test.want) {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}

func TestProtoNames_Parse(t *testing.T) {
	got := names{}
	readProto(t, `syntax = "proto3"; // a { comment
		package a.v1;
		service S { rpc Do(M) returns (stream M); rpc Undo(M) returns (M) { option deprecated = true; } }
		message M {
			reserved 2, 3;
			map<string, int64> sizes = 1 [deprecated = true];
			oneof kind { string text = 4; }
			enum State { NONE = 0; }
		}`, got)

	want := names{
		"a.v1.M":            "message",
		"a.v1.M.State":      "enum",
		"a.v1.M.State.NONE": "= 0",
		"a.v1.M.kind":       "oneof",
		"a.v1.M.kind.text":  "string = 4",
		"a.v1.M.sizes":      "map<string, int64> = 1",
		"a.v1.S":            "service",
		"a.v1.S.Do":         "rpc (M) returns (stream M)",
		"a.v1.S.Undo":       "rpc (M) returns (M)",
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestGoAPI_Changes(t *testing.T) {
	before := writeTree(t, map[string]string{
		"limits/a.go": `package limits
			type Limit struct{ Bytes, Share int }
			type Settings struct{ Limit Limit }
			type Hidden struct{ Unlisted int }`,
		"sdk/a.go": `package sdk
			import "github.com/gdask/gdask/limits"
			type Limit = limits.Limit
			type base struct{ Promoted int }
			type Options struct { base; Settings limits.Settings; Hidden limits.Hidden }
			type Plugin interface { Name() string }
			type Moved[T any] struct { Value T }
			func (*Moved[T]) Close() error { return nil }
			func Use(Moved[int], Plugin) {}
			func Stop(name string) {}
			const Most = 7`,
	})
	after := writeTree(t, map[string]string{
		"other/a.go": `package other
			type Memory struct{ Bytes int }
			type Settings struct{ Limit Memory }
			type Renamed struct{}
			type Moved[V any] struct { Value V }
			func (Moved[V]) Close() error { return nil }`,
		"sdk/a.go": `package sdk
			import "github.com/gdask/gdask/other"
			type Limit = other.Memory
			type Settings = other.Settings
			type Options struct { Settings Settings; Hidden other.Renamed; More int }
			type Plugin interface { Name() string; Version() string }
			type Moved[T any] = other.Moved[T]
			func Use(m other.Moved[int], p Plugin) {}
			func Stop(names ...string) {}`,
	})
	was, is := goAPIs(t, before, after, []string{"sdk"})

	for steps, want := range map[string][]string{
		"`sdk`": {
			"`sdk.Limit.Share` was removed", "`sdk.Most` was removed", "`sdk.Options.Promoted` was removed",
			"`sdk.Plugin` has changed", "`sdk.Stop` has changed",
		},
		"`sdk.Limit`, `sdk.Most`, `sdk.Options.Promoted`, `sdk.Plugin`, `sdk.Stop`": nil,
	} {
		if got := firstLines(brokenNames(was.names, is.names, steps, goNamedInSteps)); !slices.Equal(got, want) {
			t.Errorf("with the steps %q: got %q, want %q", steps, got, want)
		}
	}
}

func TestGoAPI_NewUsesOfInternalTypes(t *testing.T) {
	tree := func(declarations string) string {
		return writeTree(t, map[string]string{
			"limits/a.go": "package limits; type Limit struct{}; type Shared[T any] struct{ Limit Limit }",
			"sdk/a.go": `package sdk
				import "github.com/gdask/gdask/limits"
				type Cluster struct{}
				type hidden struct{}
				func Released(limits.Limit, hidden) {}
				` + declarations,
		})
	}

	was, is := goAPIs(t, tree(""), tree(`
		func Unlisted(a, b limits.Limit) {}
		func (*Cluster) Method(...limits.Limit) {}
		type Options struct { Unexported map[string][]*hidden }

		type Shared[T any] = limits.Shared[T]
		func Importable(*Cluster, Shared[int]) error { return nil }`), []string{"sdk"})

	want := []string{
		"sdk.Cluster.Method uses limits.Limit, which users cannot import",
		"sdk.Options.Unexported uses sdk.hidden, which users cannot import",
		"sdk.Unlisted uses limits.Limit, which users cannot import",
	}
	if got := newInternalTypeUses(was, is); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// firstLines returns the first line of each message, sorted.
func firstLines(messages []string) []string {
	var lines []string
	for _, m := range messages {
		line, _, _ := strings.Cut(m, "\n")
		lines = append(lines, line)
	}
	slices.Sort(lines)
	return lines
}

// writeTree returns a new module with gdask's path and the given files.
func writeTree(t *testing.T, files map[string]string) string {
	t.Helper()

	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "go.mod"), "module "+modulePath+"\n\ngo 1.27\n")
	for name, text := range files {
		writeFile(t, filepath.Join(dir, name), text)
	}
	return dir
}
