package profile

import (
	"fmt"
	"strings"
	"testing"
)

func TestTree_SubtreeNamedByPrefix(t *testing.T) {
	stack := func(names ...string) (calls []Call) {
		for _, n := range names {
			calls = append(calls, Call{Function: "x." + n, File: n})
		}
		return calls
	}

	all, part := New(), New()
	all.add("", stack("inc", "call"), 5)
	all.add("", stack("dec", "call"), 3)
	part.add("", stack("inc", "call"), 6) // sampled slightly later
	all.Subtract(part)

	hidden := func(file string) bool { return file == "call" }
	named := part.Below("load", hidden)
	all.Add(named)

	var got []string
	for _, f := range all.Functions() {
		got = append(got, fmt.Sprint(f.Name, " ", f.Own, "/", f.Total))
	}
	if text := strings.Join(got, ", "); text != "inc 6/6, dec 3/3, load 0/6, call 0/3" || all.Count() != 9 ||
		len(part.Below("inc", hidden).Functions()) != 1 {
		t.Errorf("%d samples: %s", all.Count(), text)
	}
}

func TestFunctions_PrefixIsNotListedBesideItsFunction(t *testing.T) {
	call := Call{Function: "x.call", File: "dask.py"}
	tree := New()
	tree.add("", []Call{{Function: "x.load", File: "job.py"}, {Function: "x.decorator", File: "job.py"}, call}, 5)
	tree.add("", []Call{call}, 1)

	got := tree.Below("load", func(file string) bool { return file == call.File }).Functions()
	if want := "[{load job.py 6 6} {decorator job.py 0 5}]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestFunctions_WorkersShareGdasksOwn(t *testing.T) {
	tree := New()
	for _, worker := range []string{"a", "b"} {
		file := "/tmp/worker-" + worker + "/python/src/gdask_tasks/calls.py"
		tree.child(file, describe(file, "run", 1)).count++
	}

	if got := tree.Functions(); len(got) != 1 || got[0] != (Function{Name: "run", File: "gdask_tasks/calls.py", Own: 2, Total: 2}) {
		t.Errorf("got %+v", got)
	}
}
