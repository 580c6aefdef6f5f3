package compatibility_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// A private type in a public signature is frozen with all of its fields and methods, although users cannot import it.
func TestReleasedGoAPI_NewTypesAreImportable(t *testing.T) {
	if testing.Short() {
		t.Skip("skipping slow test in short mode")
	}
	if *released != "" {
		return // this test records no list
	}
	t.Parallel()

	h := releaseHistory(t)
	latest := h.commits[len(h.commits)-1]
	was := h.readList(t, latest, "api")
	today := goAPI(t, candidate(t), release{latest, was})

	if found := newPrivateTypeUses(t, was, today); len(found) > 0 {
		t.Errorf("%s\nKeep these out of the public API, or move the types to a package in core/tests/compatibility/testdata/public.txt\n"+
			"and export them.", strings.Join(found, "\n"))
	}
}

// newPrivateTypeUses returns a message for each use of a type that users cannot import,
// unless the released entry of the same name already used that type.
func newPrivateTypeUses(t *testing.T, released, today list) []string {
	t.Helper()

	private := privateTypes(t, today)
	var found []string
	for _, name := range slices.Sorted(maps.Keys(today)) {
		releasedTypes := typeName.FindAllString(released[name], -1)
		for _, typ := range typeName.FindAllString(today[name], -1) {
			if private[typ] && !slices.Contains(releasedTypes, typ) {
				found = append(found, fmt.Sprintf("%s uses %s, which users cannot import", name, typ))
			}
		}
	}

	slices.Sort(found)
	return slices.Compact(found)
}

// privateTypes returns the types in an API list that user code cannot refer to, either by name or through a public alias.
func privateTypes(t *testing.T, api list) map[string]bool {
	t.Helper()

	aliased := map[string]bool{}
	var declared []string
	for name, is := range api {
		if target, ok := strings.CutPrefix(is, "type = "); ok {
			withoutTypeArguments, _, _ := strings.Cut(target, "[")
			aliased[withoutTypeArguments] = true
		} else if strings.HasPrefix(is, "type ") {
			declared = append(declared, name)
		}
	}

	private := map[string]bool{}
	for _, name := range declared {
		private[name] = !aliased[name] && !nameable(t, name)
	}
	return private
}

func TestCompare_NewUsesOfPrivateTypes(t *testing.T) {
	tree := func(declarations string) string {
		return writeTree(t, map[string]string{
			"core/machine/a.go":        "package machine; type Limit struct{ Bytes int }",
			"core/internal/trial/a.go": "package trial; type Evidence struct{}; type Shared[T any] struct{}",
			"core/cluster/a.go": `package cluster
				import ("time"; "github.com/gdask/gdask/core/machine"; "github.com/gdask/gdask/core/internal/trial")
				type Cluster struct{}
				type hidden struct{}
				func Released(machine.Limit, trial.Evidence, hidden, time.Time) {}
				` + declarations,
		})
	}

	released := goAPI(t, tree(""), release{})
	today := goAPI(t, tree(`
		func Unlisted(a, b machine.Limit) {}
		func (*Cluster) Internal(...trial.Evidence) {}
		type Options struct { Unexported map[string][]*hidden }

		type Shared[T any] = trial.Shared[T]
		func Importable(*Cluster, Shared[int], time.Time) error { return nil }`), release{list: released})

	want := []string{
		"core/cluster.Cluster.Internal uses core/internal/trial.Evidence, which users cannot import",
		"core/cluster.Options.Unexported uses core/cluster.hidden, which users cannot import",
		"core/cluster.Unlisted uses core/machine.Limit, which users cannot import",
	}
	if found := newPrivateTypeUses(t, released, today); !slices.Equal(found, want) {
		t.Errorf("got %q, want %q", found, want)
	}
}
