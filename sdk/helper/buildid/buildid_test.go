package buildid

import (
	"maps"
	"runtime/debug"
	"strings"
	"testing"
	"testing/fstest"
)

func TestID_Comparisons(t *testing.T) {
	for _, tt := range []struct {
		a, b             ID
		sameEngine, same bool
	}{
		{"", "", false, false},
		{"unknown", "unknown", false, false},
		{"v1.0.0", "", false, false},
		{"v1.0.0/sdk-1", "v1.0.0", true, true},
		{"v1.0.0/sdk-1", "exe-1/sdk-1", true, true},
		{"v1.0.0/sdk-1", "v1.0.1/sdk-1", true, false},
		{"exe-1/sdk-1", "exe-2/sdk-2", false, false},
		{"exe-1", "exe-1", true, true},
	} {
		if tt.a.SameEngine(tt.b) != tt.sameEngine || tt.a.Same(tt.b) != tt.same {
			t.Errorf("%+v: got %v and %v", tt, tt.a.SameEngine(tt.b), tt.a.Same(tt.b))
		}
	}
}

func TestModuleVersion_OnlyIfItDeterminesSource(t *testing.T) {
	const pseudo = "v0.0.0-20261224112834-03d529e31e82"
	for m, want := range map[debug.Module]string{
		{Path: Module, Version: "v1.2.0"}:                           "v1.2.0",
		{Path: Module, Version: pseudo}:                             "03d529e31e82",
		{Path: Module, Version: pseudo + "+dirty"}:                  "",
		{Path: Module, Version: "(devel)"}:                          "",
		{Path: Module, Version: "v1.2.0", Replace: &debug.Module{}}: "",
		{Path: "example.com/plugin", Version: "v1.2.0"}:             "",
	} {
		for _, info := range []*debug.BuildInfo{{Main: m}, {Deps: []*debug.Module{&m}}} {
			if got := moduleVersion(info); got != want {
				t.Errorf("%+v: got %q, want %q", m, got, want)
			}
		}
	}
}

func TestRelease_IsTheTag(t *testing.T) {
	for version, want := range map[string]string{
		"v1.2.0": "1.2.0", "v1.2.0-rc.1": "1.2.0-rc.1", "v1.2.0+dirty": Untagged, "v1.2.1-0.20261224112834-03d529e31e82": Untagged,
	} {
		if got := releaseOf(&debug.BuildInfo{Main: debug.Module{Path: Module, Version: version}}); got != want {
			t.Errorf("%s: got %q, want %q", version, got, want)
		}
	}
}

func TestSelf_IdentifiesExecutable(t *testing.T) {
	if id := Self(); !strings.HasPrefix(string(id), executablePrefix) {
		t.Errorf("the build is %q", id)
	}
}

func TestLinkerFlag_CoversOnlyCompiledSource(t *testing.T) {
	// Lock files depend on this value.
	const want = "-X=github.com/gdask/gdask/sdk/helper/buildid.sourceDigest=sdk-3b0098e4ba"
	checkout := fstest.MapFS{"go.mod": {}, packageDir + "/buildid.go": {}}

	for name, counts := range map[string]bool{
		"go.mod":                             true,
		"sdk/worker/task_darwin.go":          true,
		"sdk/task/linkname.s":                true,
		"sdk/python/gdask_tasks/__init__.py": true,
		"sdk/worker/task_test.go":            false,
		"sdk/worker/._task.go":               false,
		"sdk/worker/testdata/main.go":        false,
		"sdk/python/venv/lib/site.py":        false,
		"sdk/python/gdask/__pycache__/a.pyc": false,
		"core/scheduler/scheduler.go":        false,
	} {
		edited := maps.Clone(checkout)
		edited[name] = &fstest.MapFile{Data: []byte("edited")}

		if got, err := LinkerFlag(edited); err != nil || (got != want) != counts {
			t.Errorf("after editing %s, got %q, %v", name, got, err)
		}
	}
}
