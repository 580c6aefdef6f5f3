package settings

import (
	"fmt"
	"strings"
	"testing"
)

func TestForPython_UnnamedFileLeavesPythonWorker(t *testing.T) {
	for file, want := range map[string]struct{ overrides, warning string }{
		"cluster: {n-workers: 2}":    {},
		`cluster: {adapt: "1:2"}`:    {},
		"cluster: {n-workers: 0}":    {"cluster.n-workers:1", "ignoring cluster.n-workers"},
		`cluster: {adapt: "0:2"}`:    {"cluster.adapt.minimum:1", "minimum of cluster.adapt"},
		"cluster: {runtimes: [go]}":  {"cluster.runtimes:[go python]", "adding python to cluster.runtimes"},
		"pools: {a: {runtimes: go}}": {"", "ignoring pools"},

		"{cluster: {send: code}, pools: {a: {runtimes: go}}}": {"pools.for-python:map[adapt:false n-workers:1 runtimes:python]", "adding a pool"},

		"pools: {a: {n-workers: 0}, b: {n-workers: 1}}":                       {},
		"{cluster: {n-workers: 0}, pools: {a: {n-workers: 1}}}":               {},
		"pools: {a: {n-workers: 1}, b: {n-workers: 0, worker-class: python}}": {"pools.b.n-workers:1", "pools.b.n-workers"},
		`{cluster: {adapt: "0:2"}, pools: {a: {runtimes: go}, b: {}}}`:        {"pools.b.adapt.minimum:1", "minimum of cluster.adapt"},
	} {
		s, err := configured(t, file)
		got := s.ForPython(t.Context(), nil, err)
		warnings := strings.Join(got.Ignored, "; ")
		if fmt.Sprint(got.Overrides) != "map["+want.overrides+"]" || got.Problem != "" || got.Keywords["n_workers"] == 0 {
			t.Errorf("%s: got %+v", file, got)
		}
		if !strings.Contains(warnings, want.warning) || (warnings == "") != (want.warning == "") {
			t.Errorf("%s: the warnings are %q", file, warnings)
		}

		s, err = configured(t, file)
		if named := s.ForPython(t.Context(), []string{"config"}, err); len(named.Overrides)+len(named.Ignored) > 0 {
			t.Errorf("%s: a file that the program names gives %+v", file, named)
		}
	}
}
