package catalog

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestPython_OnlyDottedOrUnknownNames(t *testing.T) {
	var requested []string
	c := Catalog{Kind: "worker", Builtins: []string{"threadpool"}, NotInstalled: map[string]string{"locked": "it is locked"}}
	c.FindInPython = func(name string) (Entry, error) {
		requested = append(requested, name)
		if name == "timd" {
			return Entry{}, &NotInPythonError{Names: []string{"timed"}, Searched: "python has no such entry point"}
		}
		return Entry{Name: name, Python: &PythonClass{}}, nil
	}

	for name, inPython := range map[string]bool{
		"threadpool": false,
		"locked":     false,
		"./a.b":      false,
		"timed":      true,
		"my.Class":   true,
	} {
		if e, _ := c.Resolve(name); (e.Python != nil) != inPython || slices.Contains(requested, name) != inPython {
			t.Errorf("%s is %+v, and Python was asked for %q", name, e, requested)
		}
	}

	_, err := c.Resolve("timd")
	if !errors.Is(err, ErrNotFound) || !strings.Contains(err.Error(), `did you mean "timed"`) ||
		!strings.HasSuffix(err.Error(), "no such entry point") {
		t.Errorf("a misspelled entry point gives %v", err)
	}
}

func TestResolve_LastResortGivesWayToLockedPlugin(t *testing.T) {
	c := Catalog{Kind: "worker", Builtins: []string{"wrap"}, LastResort: "wrap", NotInstalled: map[string]string{"wrap": "it is locked"}}
	if e, err := c.Resolve("wrap"); err == nil {
		t.Errorf("got %+v", e)
	}
}
