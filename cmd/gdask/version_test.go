package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func TestVersion_Printed(t *testing.T) {
	r := command(t, environ(t), "version")
	r.want(t, exitOK)

	first, rest, _ := strings.Cut(r.out, "\n")
	if !regexp.MustCompile(`^gdask \S+ \(sdk \d+\.\d+\.\d+, go\S+, \w+/\w+\)$`).MatchString(first) || r.err != "" {
		t.Errorf("printed %q and %q; scripts read the first line", r.out, r.err)
	}
	if !strings.Contains(rest, "commit: ") || !strings.Contains(rest, wire.OldestDask) {
		t.Errorf("%q lacks the commit or the oldest release of Dask", rest)
	}

	var got build
	j := command(t, environ(t), "version", "--json")
	j.want(t, exitOK)

	if err := json.Unmarshal([]byte(j.out), &got); err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(first, "gdask "+got.Version+" ") || got.OS != runtime.GOOS ||
		got.Go != runtime.Version() || got.Dask.Oldest != wire.OldestDask {
		t.Errorf("--json printed %+v", got)
	}
}

func TestVersion_IncludesCommit(t *testing.T) {
	const hash = "03d529e31e824699ce93e28eff8a082fa619277c"
	vcs := func(modified string) []debug.BuildSetting {
		return []debug.BuildSetting{
			{Key: "vcs.revision", Value: hash},
			{Key: "vcs.time", Value: "2026-12-24T11:28:34Z"},
			{Key: "vcs.modified", Value: modified},
		}
	}

	for name, c := range map[string]struct {
		version string // from the linker or the module
		info    *debug.BuildInfo
		want    string
	}{
		"a clone": {"v0.0.0-20261224112834-03d529e31e82", &debug.BuildInfo{Settings: vcs("false")}, hash + " from 2026-12-24 11:28:34 UTC"},
		"a clone with changes": {
			"03d529e3-dirty", &debug.BuildInfo{Settings: vcs("true")}, hash + " from 2026-12-24 11:28:34 UTC, with uncommitted changes",
		},
		"a module": {
			"v0.0.0-20261224112834-03d529e31e82",
			&debug.BuildInfo{Main: debug.Module{Version: "v0.0.0-20261224112834-03d529e31e82"}},
			"03d529e31e82 from 2026-12-24 11:28:34 UTC",
		},
		"a module after a tag": {
			"v1.2.4-0.20261224112834-03d529e31e82",
			&debug.BuildInfo{Main: debug.Module{Version: "v1.2.4-0.20261224112834-03d529e31e82"}},
			"03d529e31e82 from 2026-12-24 11:28:34 UTC",
		},
		"a module with a tag": {"v1.2.3", &debug.BuildInfo{Main: debug.Module{Version: "v1.2.3"}}, "tag v1.2.3"},
		"no Git":              {"devel", &debug.BuildInfo{Main: debug.Module{Version: "(devel)"}}, "unknown (built without Git information)"},
		"no information":      {"devel", nil, "unknown (built without Git information)"},
	} {
		if got := describeBuild(c.version, c.info).String(); !strings.Contains(got, "\ncommit: "+c.want+"\n") ||
			!strings.HasPrefix(got, "gdask "+c.version+" (") {
			t.Errorf("%s: printed %q, which lacks %q", name, got, c.want)
		}
	}
}

func TestVersion_SDKFollowsTheLinkersTag(t *testing.T) {
	if got := describeBuild("v1.2.3", nil).SDK; got != "1.2.3" {
		t.Errorf("got %q", got)
	}
}

func TestVersion_NewestTestedDask(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(checkout(t), "sdk", "python", "requirements.txt"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), "\ndistributed=="+newestTestedDask+"\n") {
		t.Errorf("the tests do not run with distributed %s; change newestTestedDask", newestTestedDask)
	}
}
